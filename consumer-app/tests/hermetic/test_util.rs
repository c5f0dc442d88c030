//! The helpers for a handler's tests, compared with what a processor receives.

use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use actix::{Actor, Arbiter, Context, Supervised, SystemService};
use consumer_app::processor::{Delivery, Output};
use consumer_app::producer::ProducerBuilder;
use consumer_app::testing;
use test_broker::{BatchBuilder, Compression, Error, ProducerRecord};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::support::log::logged;
use crate::support::{broker, builder, poll, produce, reader_of, run, settle, tp};

#[test]
fn a_built_delivery_equals_a_received_one() {
    run(async {
        let records = [
            ProducerRecord::new("v")
                .key("k")
                .header("h", "1")
                .null_header("h"),
            ProducerRecord::tombstone(""),
        ];
        let records = records.map(|record| record.timestamp(1_700_000_000_000));
        let broker = broker(2);
        broker.produce("t", 1, records.clone()).unwrap();
        let (sender, mut received) = mpsc::unbounded_channel();
        let processor = builder(&broker).group_id("g").processor(["t"]).local();
        tokio::task::spawn_local(processor.concurrency(1).run(move |record| {
            sender.send(record).unwrap();
            std::future::ready(Ok::<_, Infallible>(()))
        }));
        let fields = |record: &Delivery| {
            let headers: Vec<_> = record
                .headers()
                .iter()
                .map(|h| (h.key(), h.value()))
                .collect();
            let time = (record.timestamp(), record.timestamp_type());
            format!(
                "{record:?} {:?} {:?} {headers:?} {time:?}",
                record.key(),
                record.value()
            )
        };
        for (offset, record) in (0..).zip(records) {
            let built = Delivery::builder("t", record)
                .partition(1)
                .offset(offset)
                .build();
            assert_eq!(fields(&built), fields(&received.recv().await.unwrap()));
            assert!(!built.is_cancelled());
        }
    });
}

#[test]
fn a_delivery_takes_any_valid_position_and_rejects_the_others() {
    let builder = || Delivery::builder("t", "v");
    let last = builder().offset(i64::MAX - 1).attempt(u32::MAX).build();
    assert_eq!((last.offset(), last.attempt()), (i64::MAX - 1, u32::MAX));
    for invalid in [
        builder().attempt(0),
        builder().partition(-1),
        builder().offset(-1),
        builder().offset(i64::MAX),
    ] {
        assert!(catch_unwind(AssertUnwindSafe(|| invalid.build())).is_err());
    }
}

#[test]
fn the_brokers_records_are_those_of_a_read_committed_consumer() {
    run(async {
        let broker = broker(2);
        produce(&broker, 0, 3);
        broker.delete_records("t", 0, 1).unwrap();
        broker
            .produce_compressed("t", 1, Compression::Lz4, [("k", "zipped")])
            .unwrap();
        let transactional = |id| BatchBuilder::new().producer(id, 0, 0).transactional();
        let batches = [
            transactional(1).record("aborted"),
            transactional(2).record("committed"),
            BatchBuilder::end_transaction(1, 0, false),
            BatchBuilder::end_transaction(2, 0, true),
            transactional(3).record("open"),
        ];
        for (offset, batch) in (1..).zip(batches) {
            let batch = batch.base_offset(offset).build();
            broker.append_raw("t", 1, &batch).unwrap();
        }
        let mut consumer = reader_of(&broker, 2, &[("isolation.level", "read_committed")]).await;
        let mut expected = [Vec::new(), Vec::new()];
        for _ in 0..3 {
            for record in &poll(&mut consumer).await {
                expected[record.partition() as usize].push(record.to_owned());
            }
        }
        assert_eq!(expected.each_ref().map(Vec::len), [2, 2]);
        assert_eq!(broker.partition_records("t", 1).unwrap(), expected[1]);
        assert_eq!(broker.records("t").unwrap(), expected.concat());

        assert!(matches!(
            broker.records("typo"),
            Err(Error::UnknownTopic { .. })
        ));
        let corrupt = BatchBuilder::new()
            .base_offset(3)
            .record("v")
            .record_count(2);
        broker.append_raw("t", 0, &corrupt.build()).unwrap();
        assert!(matches!(broker.records("t"), Err(Error::Unreadable { .. })));
    });
}

#[test]
fn each_run_has_an_actix_system_with_its_own_services() {
    #[derive(Default)]
    struct Registered;

    impl Actor for Registered {
        type Context = Context<Self>;
    }
    impl Supervised for Registered {}
    impl SystemService for Registered {}

    for _ in 0..2 {
        let service = run(async {
            let service = Registered::from_registry();
            settle().await;
            assert!(service.connected());
            service
        });
        assert!(!service.connected());
    }
}

/// A client on another thread would miss this, because the paused clock does not wait for it.
async fn in_time<T>(call: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(30), call).await.unwrap()
}

#[test]
fn every_ending_of_a_tests_builder_shares_the_paused_clock() {
    run(async {
        let broker = broker(1);
        let arbiter = Arbiter::new();
        let builder = || builder(&broker);
        for producer in [
            builder().build_producer().await,
            builder().spawn_producer_in(&arbiter.handle()).await,
            ProducerBuilder::from(builder()).build_blocking(),
        ] {
            in_time(producer.unwrap().send(Output::to("t")))
                .await
                .unwrap();
        }
        for consumer in [
            builder().build().await,
            builder().spawn_in(&arbiter.handle()).await,
            builder().build_blocking(),
        ] {
            let mut consumer = consumer.unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            assert_eq!(in_time(consumer.recv()).await.unwrap().offset(), 0);
        }
        let member = testing::share_builder(&broker, "s").build_share().await;
        let mut member = member.unwrap();
        member.subscribe(["t"]).await.unwrap();
        let records = member.poll(Duration::from_secs(30)).await.unwrap();
        assert!(!records.is_empty());
        let admin = builder().build_admin().unwrap();
        assert_eq!(in_time(admin.list_topics()).await.unwrap().len(), 1);
        arbiter.stop();
    });
}

#[test]
fn without_a_local_set_a_client_gets_its_thread_and_a_processor_fails() {
    let test = async {
        let broker = broker(1);
        let producer = builder(&broker).build_producer().await.unwrap();
        producer.close(Duration::ZERO).await.unwrap();
        let processor = builder(&broker).group_id("g").processor(["t"]);
        let succeed = async |_: Delivery| anyhow::Ok(());
        processor.run(succeed).await.unwrap_err()
    };
    let (log, error) = logged(|| testing::paused_runtime().block_on(test));
    assert!(log.contains("run the test with testing::run"), "{log}");
    assert!(error.to_string().contains("testing::run"), "{error}");
}

#[test]
fn an_output_a_producer_record_and_the_builders_calls_describe_the_same_record() {
    let record = ProducerRecord::new("v").key("k").header("h", "1");
    let expected = Delivery::builder("t", record.clone()).build().to_owned();
    let built = Delivery::builder("t", "v").key("k").header("h", "1");
    assert_eq!(built.build().to_owned(), expected);

    let output = Output::to("t").value("v").key("k").header("h", "1");
    assert_eq!(
        ProducerRecord::from(output.null_header("n").timestamp(7)),
        record.null_header("n").timestamp(7)
    );
    run(async {
        let broker = broker(1);
        broker.produce("t", 0, [Output::to("t")]).unwrap();
        let records = broker.records("t").unwrap();
        assert_eq!((records[0].key(), records[0].value()), (None, None));
    });
}

#[test]
fn cancelling_a_built_delivery_wakes_the_task_that_waits_for_it() {
    run(async {
        let (delivery, cancel) = Delivery::builder("t", "v").build_cancellable();
        let waiting = tokio::task::spawn_local(async move { delivery.cancelled().await });
        settle().await;
        assert!(!waiting.is_finished());
        cancel();
        in_time(waiting).await.unwrap();
    });
}

#[test]
fn the_planner_starts_a_fetch_for_the_grant_of_its_harness() {
    use testing::messages::{AssignmentChanged, LaneJob, PartitionId, StartJob};

    run(async {
        let broker = broker(2);
        let fetch = testing::Harness::fetch(builder(&broker));
        let added = vec![
            (PartitionId::new(0, 1), tp(0)),
            (PartitionId::new(1, 1), tp(1)),
        ];
        let removed = Vec::new();
        fetch.send(AssignmentChanged { added, removed }).await;
        fetch.send(testing::snapshot(&broker).await).await;
        fetch.grant(fetch.sent.next().await, 7);
        let LaneJob::Fetch { grant, .. } = fetch.sent.next::<StartJob>().await.job else {
            panic!("expected a fetch")
        };
        assert_eq!(
            Vec::from_iter(grant.asks.iter().map(|ask| ask.offset)),
            [7, 7]
        );
    });
}
