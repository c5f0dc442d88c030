//! A dead-letter topic that is slow, missing or recreated.

use consumer_app::processor::{BadRecords, DeadLetter, DeadLetterSink, Permanent};
use test_broker::{ApiKey, Fault};

use super::*;
use crate::support::log::logged;
use crate::support::run;

async fn decline(_: Delivery) -> Handled {
    Err("declined".into())
}

#[test]
fn an_acknowledgement_after_the_api_timeout_causes_no_second_letter() {
    // The second case uses up most of the delivery timeout before the Produce request.
    for (metadata_delay, produce_delay) in [(0, 6), (20, 25)] {
        run(async {
            let broker = keyed(1, 3, 1);
            broker.create_topic("dead", 1).unwrap();
            let delay = |seconds| Fault::delay(SECOND * seconds).topic("dead");
            broker.inject(delay(metadata_delay).on(ApiKey::Metadata));
            broker.inject(delay(produce_delay).on(ApiKey::Produce).after_applying());
            let processor = member(&broker)
                .set("default.api.timeout.ms", "5000")
                .processor(["t"]);
            let _service = Service::start(processor.dead_letter_topic("dead"), decline);
            until(|| committed(&broker, 0) == 3).await;
            assert_eq!(letters(&broker), 3);
        });
    }
}

#[test]
fn a_missing_topic_is_logged_at_the_start_and_created_only_by_a_letter() {
    for (exists, is_down) in [(false, false), (false, true), (true, false)] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker(1);
                if exists {
                    broker.create_topic("dead", 1).unwrap();
                }
                if is_down {
                    broker.kill_node(1).await.unwrap();
                }
                let service = Service::start(processor(&broker).dead_letter_topic("dead"), decline);
                let started = timeout(SECOND / 100, service.handle.consumer()).await;
                assert!(started.unwrap().is_some());
                sleep(SECOND * 100).await;
                if is_down {
                    broker.restart_node(1).await.unwrap();
                    sleep(SECOND * 100).await;
                }
                assert_eq!(broker.offsets("dead", 0).is_ok(), exists);
                append(&broker, 0, [0], 1);
                until(|| committed(&broker, 0) == 1).await;
                assert_eq!(letters(&broker), 1);
            });
        });
        let warnings = log.matches("the dead-letter topic does not exist").count();
        assert_eq!(warnings, usize::from(!exists), "{log}");
    }
}

async fn reject(_: Delivery) -> Handled {
    Err(Permanent::new("malformed").into())
}

/// spring-kafka #1700, with the partition count changing at run time.
#[test]
fn letters_follow_a_dead_letter_topic_that_is_recreated_with_fewer_partitions() {
    run(async {
        let broker = keyed(4, 1, 1);
        broker.create_topic("dlq", 4).unwrap();
        let letters = |partition| broker.offsets("dlq", partition).unwrap().log_end_offset;
        let service = Service::start(processor(&broker).dead_letter_topic("dlq"), reject);
        until(|| (0..4).all(|partition| committed(&broker, partition) == 1)).await;
        assert_eq!([0, 1, 2, 3].map(letters), [1, 1, 1, 1]);
        broker.delete_topic("dlq").unwrap();
        broker.create_topic("dlq", 3).unwrap();
        (0..4).for_each(|partition| append(&broker, partition, [0], 1));
        until(|| (0..4).all(|partition| committed(&broker, partition) == 2)).await;
        service.stop().await;
        assert_eq!([0, 1, 2].map(letters), [2, 1, 1]);
    });
}

fn alive_tasks() -> usize {
    let runtime = tokio::runtime::Handle::current();
    runtime.metrics().num_alive_tasks()
}

/// A task takes ten times the memory of a small record, and no budget counts it.
#[test]
fn letters_that_wait_for_their_acknowledgements_have_no_tasks() {
    for (is_sink, keys) in [(false, 1_000), (true, 1_000), (true, 250)] {
        run(async {
            let broker = with_dead_letters(keyed(1, 1_000, keys));
            broker.inject(Fault::delay(SECOND * 10).on(ApiKey::Produce));
            let job = processor(&broker).dead_letter_topic("dead").until_end();
            let reject_all = async |records: Vec<Delivery>| {
                let name = |named: BadRecords, at| named.with(at, Permanent::new("malformed"));
                let named = (0..records.len()).fold(BadRecords::others_written(), name);
                named.into_result()
            };
            let job = match is_sink {
                true => spawn_local(job.run_sink(1_000, SECOND / 10, reject_all)),
                false => spawn_local(job.run(boxed(reject))),
            };
            sleep(SECOND * 5).await;
            assert!(alive_tasks() < 100, "{}", alive_tasks());
            job.await.unwrap().unwrap();
            assert_eq!((letters(&broker), committed(&broker, 0)), (1_000, 1_000));
        });
    }
}

#[test]
fn the_tasks_of_letters_that_wait_for_a_sink_count_against_the_memory() {
    struct Slow(Instant);
    impl DeadLetterSink for Slow {
        async fn write(&self, _: DeadLetter) -> Handled {
            tokio::time::sleep_until(self.0).await;
            Ok(())
        }
    }
    run(async {
        const RECORDS: i64 = 3_000;
        let broker = keyed(1, RECORDS, RECORDS);
        let builder = member(&broker).set("buffer.memory", "2000000");
        let job = builder
            .set("max.poll.records", "50")
            .processor(["t"])
            .local();
        let job = job.dead_letter_sink(Slow(Instant::now() + SECOND * 10));
        let job = spawn_local(job.until_end().run(boxed(reject)));
        sleep(SECOND * 5).await;
        // The processor has 1 MB, and each task takes about 2 KB.
        assert!(alive_tasks() < 500, "{}", alive_tasks());
        job.await.unwrap().unwrap();
        assert_eq!(committed(&broker, 0), RECORDS);
    });
}

#[test]
fn a_hanging_letter_does_not_hold_back_the_parts_of_a_batch_that_has_timed_out() {
    struct HangingTable;
    impl DeadLetterSink for HangingTable {
        async fn write(&self, _: DeadLetter) -> Handled {
            hang_if(true).await
        }
    }
    run(async {
        let broker = broker(2);
        append(&broker, 0, 0..2, 1);
        let processor = processor(&broker)
            .concurrency(2)
            .handler_timeout(SECOND * 10)
            .dead_letter_sink(HangingTable);
        let seen = Mutex::new(std::collections::BTreeSet::new());
        let _task = spawn_local(processor.run_batches(100, move |records: Vec<Delivery>| {
            let is_first_call = seen.lock().unwrap().insert(records[0].partition());
            let is_bad = records[0].partition() == 0 && records[0].offset() == 0;
            async move {
                hang_if(is_first_call).await?;
                if is_bad {
                    return Err(Permanent::new("bad").into());
                }
                Handled::Ok(())
            }
        }));
        sleep(SECOND * 30).await;
        append(&broker, 1, 0..50, 1);
        sleep(SECOND * 30).await;
        assert_eq!(committed(&broker, 1), 50);
    });
}
