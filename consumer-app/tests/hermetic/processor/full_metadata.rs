//! A clean restart while more records are unfinished than the commit metadata can list.

use consumer_app::processor::{FullMetadata, Outage, Output, with_state};
use test_broker::{ApiKey, Compression, Fault};

use super::*;
use crate::support::log::logged;
use crate::support::run;

/// One batch of records with distinct keys.
fn cluster(metadata_bytes: usize, records: i64, codec: Compression) -> TestBroker {
    let builder = TestBroker::builder().offset_metadata_max_bytes(metadata_bytes);
    let broker = builder.topic("t", 1).start_in_memory().unwrap();
    let records = (0..records).map(|key| ProducerRecord::new("v").key(key.to_string()));
    broker.produce_compressed("t", 0, codec, records).unwrap();
    broker
}

fn in_partial_outage(processor: Processor) -> Service {
    let patient = processor.retry_backoff(SECOND * 100, SECOND * 100);
    Service::start(patient.drain_timeout(SECOND), |record| {
        down_if(record.offset() % 2 == 1)
    })
}

#[test]
fn a_partition_that_waits_repeats_nothing_and_the_health_names_the_effect() {
    for (action, codec, effect) in [
        (FullMetadata::Continue, Compression::None, "would repeat"),
        (FullMetadata::Wait, Compression::None, "later records wait"),
        (FullMetadata::Wait, Compression::Lz4, "later records wait"),
    ] {
        run(async {
            let broker = cluster(200, 400, codec);
            let settings = || {
                processor(&broker)
                    .max_commit_metadata(200)
                    .on_full_commit_metadata(action)
            };
            let service = in_partial_outage(settings());
            sleep(SECOND * 40).await;
            let health = service.handle.consumer().await.unwrap().health().await;
            assert!(health.to_string().contains(effect), "{health}");
            let journal = service.stop().await;
            assert!(journal.len() >= 50);
            let _successor = Service::sharing(&journal, settings(), succeed);
            until(|| committed(&broker, 0) == 400).await;
            assert_eq!(journal.len() == 400, action == FullMetadata::Wait);
        });
    }
}

#[test]
fn a_stop_logs_how_many_records_it_will_repeat_and_the_remedy() {
    let (log, repeated) = logged(|| {
        run(async {
            let broker = cluster(200, 400, Compression::None);
            let service = in_partial_outage(processor(&broker).max_commit_metadata(200));
            sleep(SECOND * 40).await;
            let finished = service.stop().await.len();
            finished + finish(&broker, 400).await.len() - 400
        })
    });
    let expected = format!("up to {repeated} will be handled again; wait_when_full()");
    assert!(repeated > 0 && log.contains(&expected), "{repeated}: {log}");
}

#[test]
fn without_any_metadata_a_partition_that_waits_takes_single_records() {
    run(async {
        let broker = cluster(0, 20, Compression::None);
        let settings = processor(&broker).max_commit_metadata(0).wait_when_full();
        let service = Service::start(settings, |record| down_if(record.offset() == 5));
        sleep(SECOND * 10).await;
        assert_eq!(service.stop().await.offsets(0), [0, 1, 2, 3, 4]);
    });
}

#[test]
fn a_successor_with_the_defaults_reads_longer_metadata() {
    run(async {
        let broker = cluster(8_000, 3_400, Compression::None);
        let service = in_partial_outage(processor(&broker).max_commit_metadata(8_000));
        until(|| service.journal.len() == 1_700).await;
        service.stop().await;
        assert!(broker.committed("g", "t", 0).unwrap().metadata.len() > 4_096);
        assert_eq!(
            finish(&broker, 3_400).await,
            Vec::from_iter((1..3_400).step_by(2))
        );
    });
}

#[test]
fn a_length_beyond_the_protocol_is_refused() {
    run(async {
        let broker = broker(1);
        let service = Service::start(processor(&broker).max_commit_metadata(32_768), succeed);
        assert!(service.error().await.to_string().contains("32767"));
    });
}

#[test]
fn transactions_use_longer_metadata_too() {
    run(async {
        let broker =
            pipeline::cluster(TestBroker::builder().offset_metadata_max_bytes(8_000), 1, 0);
        append(&broker, 0, 0..3_400, 1);
        let settings = processor(&broker)
            .exactly_once()
            .max_commit_metadata(8_000)
            .retry_backoff(SECOND * 100, SECOND * 100);
        let service = pipeline::start(settings, |record| down_if(record.offset() % 2 == 1));
        until(|| service.handle.metrics().succeeded == 1_700).await;
        assert!(broker.committed("g", "t", 0).unwrap().metadata.len() > 4_096);
    });
}

/// parallel-consumer#647: the offset map outgrew the commit metadata, which risked replays.
#[test]
fn waiting_at_full_metadata_repeats_nothing_after_a_restart() {
    run(async move {
        let broker = TestBroker::builder()
            .topic("t", 1)
            .offset_metadata_max_bytes(256)
            .start_in_memory()
            .unwrap();
        append(&broker, 0, 0..4000, 1);
        let done = Arc::new(Mutex::new(Vec::new()));
        for outage in [true, false] {
            let processor = builder(&broker)
                .group_id("g")
                .processor(["t"])
                .max_commit_metadata(256)
                .wait_when_full()
                .local()
                .shutdown_on(sleep(SECOND * 50));
            let handle = processor.handle();
            let work = processor.run(with_state(
                (Arc::clone(&done), outage),
                async |(done, outage): (Arc<Mutex<Vec<i64>>>, bool), r: Delivery| {
                    if outage && r.offset().pow(3) % 4001 % 8 == 0 {
                        return Err(Outage::new("a tenant is down").into());
                    }
                    done.lock().unwrap().push(r.offset());
                    Ok::<_, BoxError>(())
                },
            ));
            let (result, health) = tokio::join!(work, async {
                sleep(SECOND * 45).await;
                format!("{:?}", handle.consumer().await.unwrap().health().await)
            });
            result.unwrap();
            assert_eq!(health.contains("CommitMetadataFull"), outage, "{health}");
            assert!(broker.committed("g", "t", 0).unwrap().metadata.len() <= 256);
        }
        let mut done = done.lock().unwrap();
        done.sort_unstable();
        assert!(done.iter().copied().eq(0..4000), "{} calls", done.len());
    });
}

/// The commit cannot list the last record, so the drain keeps starting those of the slow key before
/// it.
#[test]
fn a_drain_starts_no_call_whose_outputs_would_be_acknowledged_too_late() {
    run(async {
        let builder = TestBroker::builder().offset_metadata_max_bytes(0);
        let broker = pipeline::cluster(builder, 1, 0);
        append(&broker, 0, [0; 400].into_iter().chain([1]), 1);
        broker.inject(Fault::delay(SECOND / 2).on(ApiKey::Produce));
        let service = pipeline::start_with(processor(&broker), async |_| {
            sleep(SECOND / 10).await;
            Ok(vec![Output::to("out").value("done")])
        });
        until(|| committed(&broker, 0) >= 20).await;
        let calls = service.stop().await.len();
        assert!(calls > 100, "the drain has ended after {calls} calls");
        assert_eq!(committed(&broker, 0) + 1, calls as i64);
    });
}

#[test]
fn one_slow_write_does_not_keep_a_drain_from_starting_calls() {
    run(async {
        let builder = TestBroker::builder().offset_metadata_max_bytes(0);
        let broker = pipeline::cluster(builder, 1, 0);
        append(&broker, 0, [0; 100].into_iter().chain([1]), 1);
        broker.inject(Fault::delay(SECOND * 9).on(ApiKey::Produce).times(1));
        let recovery = Instant::now() + SECOND * 12;
        let processor = processor(&broker).retry_backoff(SECOND, SECOND);
        let service = pipeline::start_with(processor, move |record| async move {
            sleep(SECOND / 10).await;
            down_if(record.offset() == 0 && Instant::now() < recovery).await?;
            Ok(vec![Output::to("out").value("done")])
        });
        tokio::time::sleep_until(recovery - SECOND / 10).await;
        service.stop().await;
        assert_eq!(committed(&broker, 0), 101);
    });
}

#[test]
fn a_drain_starts_no_call_whose_letter_would_be_acknowledged_too_late() {
    run(async {
        let builder = TestBroker::builder().offset_metadata_max_bytes(0);
        let broker = pipeline::cluster(builder, 1, 0);
        append(&broker, 0, [0; 400].into_iter().chain([1]), 1);
        broker.inject(Fault::delay(SECOND / 2).on(ApiKey::Produce));
        let processor = processor(&broker).max_attempts(1).dead_letter_topic("dead");
        let service = Service::start(processor, async |record| {
            sleep(SECOND / 10).await;
            fail_if(record.offset() % 2 == 1).await
        });
        until(|| committed(&broker, 0) >= 20).await;
        service.stop().await;
        sleep(SECOND * 10).await;
        assert!(committed(&broker, 0) > 100);
        assert_eq!(letters(&broker), committed(&broker, 0) / 2);
    });
}
