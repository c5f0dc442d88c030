//! `give_up_when_full` keeps a partition running while some of its keys fail, and waits in a full
//! outage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use consumer_app::processor::{Outage, Output, RetryAfter};

use super::*;
use crate::support::run;

/// Has room for about 140 unfinished records in a partition.
fn patient(broker: &TestBroker) -> Processor {
    (processor(broker).retry_for(SECOND * 3600))
        .max_commit_metadata(400)
        .dead_letter_topic("dead")
}

fn giving_up(broker: &TestBroker) -> Processor {
    patient(broker).give_up_when_full()
}

fn is_bad(record: &Delivery) -> bool {
    record.offset() % 5 == 0
}

async fn bad_release(record: Delivery) -> Handled {
    sleep(SECOND / 100).await;
    fail_if(is_bad(&record)).await
}

fn headers(broker: &TestBroker, name: &str) -> Vec<String> {
    let name = format!("__dlq.errors.{name}");
    let letters = broker.records("dead").unwrap();
    let all = letters.iter().flat_map(|letter| letter.headers().iter());
    let named = all.filter(|header| header.key() == name.as_bytes());
    Vec::from_iter(
        named.map(|header| String::from_utf8_lossy(header.value().unwrap()).into_owned()),
    )
}

fn offsets_of_letters(broker: &TestBroker) -> Vec<i64> {
    Vec::from_iter((headers(broker, "offset").iter()).map(|offset| offset.parse().unwrap()))
}

#[test]
fn good_records_pass_the_failing_keys_and_a_restart_repeats_nothing() {
    // Each number of keys makes a fifth of them bad.
    for keys in [5, 100, 1000] {
        run(async {
            let broker = with_dead_letters(keyed(1, 1000, keys));
            let service = Service::start(giving_up(&broker), bad_release);
            until(|| service.journal.len() == 800).await;
            let journal = service.stop().await;
            let given_up = offsets_of_letters(&broker);
            assert!(given_up.iter().all(|offset| offset % 5 == 0));
            // The newest failures keep their deadline.
            assert!((50..=150).contains(&given_up.len()), "{}", given_up.len());
            assert!(given_up.iter().all(|offset| *offset < 900));

            let _successor = Service::sharing(&journal, giving_up(&broker), succeed);
            until(|| committed(&broker, 0) == 1000).await;
            let all = Vec::from_iter(journal.offsets(0).into_iter().chain(given_up));
            assert_eq!((all.len(), BTreeSet::from_iter(&all).len()), (1000, 1000));
        });
    }
}

#[test]
fn the_letter_and_the_health_say_why() {
    run(async {
        let broker = with_dead_letters(keyed(1, 1000, 1000));
        let service = Service::start(giving_up(&broker), bad_release);
        until(|| service.journal.len() == 800).await;
        sleep(SECOND * 5).await;
        let health = service.handle.consumer().await.unwrap().health().await;
        assert!(health.to_string().contains("give_up_when_full"), "{health}");
        assert_eq!(
            headers(&broker, "message")[0],
            "given up early because failed records have filled the partition; last error: declined"
        );
    });
}

#[test]
fn large_records_are_given_up_when_they_fill_the_memory() {
    run(async {
        let broker = with_dead_letters(broker(1));
        (0..500).for_each(|key| append(&broker, 0, [key], 30_000));
        let member = member(&broker).set("buffer.memory", "4194304");
        let processor = (member.processor(["t"]).retry_for(SECOND * 3600)).skip_failed();
        let service = Service::start(processor.give_up_when_full(), bad_release);
        until(|| service.journal.len() == 400).await;
        assert!(service.handle.metrics().skipped >= 30);
    });
}

#[test]
fn exactly_once_commits_the_outputs_of_the_good_records() {
    for keys in [5, 1000] {
        for guarantee in [Processor::exactly_once, Processor::exactly_once_in_order] {
            run(async {
                let broker = with_dead_letters(broker(1));
                (0..10).for_each(|it| {
                    append(&broker, 0, (0..100).map(|n| (it * 100 + n) % keys), 4000)
                });
                broker.create_topic("out", 1).unwrap();
                let member = member(&broker).set("buffer.memory", "4194304");
                let processor = (member.processor(["t"]).local().retry_for(SECOND * 3600))
                    .max_commit_metadata(400)
                    .dead_letter_topic("dead")
                    .give_up_when_full();
                let handle = processor.handle();
                spawn_local(guarantee(processor).run_transform(async |record| {
                    bad_release(record).await?;
                    Ok::<_, BoxError>([Output::to("out").value("done")])
                }));
                until(|| handle.metrics().succeeded >= 500).await;
                assert!(offsets_of_letters(&broker).iter().all(|it| it % 5 == 0));
            });
        }
    }
}

/// Every second record is filtered, and succeeds at once throughout.
#[test]
fn a_full_outage_costs_no_more_than_the_latest_successes() {
    run(async {
        let broker = with_dead_letters(keyed(2, 100, 100));
        let is_down = Arc::new(AtomicBool::new(false));
        let state = Arc::clone(&is_down);
        let service = Service::start(giving_up(&broker), move |record| {
            let is_down = state.load(Ordering::SeqCst);
            async move {
                if record.offset() % 2 == 1 {
                    return Ok(());
                }
                sleep(SECOND / 100).await;
                fail_if(is_down).await
            }
        });
        until(|| service.journal.len() == 200).await;
        is_down.store(true, Ordering::SeqCst);
        (0..2).for_each(|partition| append(&broker, partition, 100..500, 1));
        sleep(SECOND * 9).await;
        assert_eq!(letters(&broker), 0);
        sleep(SECOND * 11).await;
        assert_eq!(letters(&broker), 32);
        is_down.store(false, Ordering::SeqCst);
        until(|| committed(&broker, 0) + committed(&broker, 1) == 1000).await;
        assert_eq!(letters(&broker), 32);
    });
}

/// One of two replicas stops a second before the other, and returns a second after it.
#[test]
fn an_outage_below_ten_seconds_costs_no_record() {
    run(async {
        let broker = with_dead_letters(keyed(1, 3000, 3000));
        let began = Arc::new(OnceLock::new());
        let service = Service::start(giving_up(&broker), move |_| {
            let began = *began.get_or_init(Instant::now);
            async move {
                sleep(SECOND / 100).await;
                let is_down = match began.elapsed().as_millis() {
                    200..1200 | 9000..10_000 => fastrand::bool(),
                    1200..9000 => true,
                    _ => false,
                };
                fail_if(is_down).await
            }
        });
        until(|| committed(&broker, 0) == 3000).await;
        assert_eq!((service.journal.len(), letters(&broker)), (3000, 0));
    });
}

/// Runs a bad release in which `is_late` selects the records that fail for their first `time`.
fn with_late_records(
    processor: Processor,
    is_bad: fn(&Delivery) -> bool,
    is_late: fn(&Delivery) -> bool,
    time: Duration,
) -> Service {
    let first_calls = std::sync::Mutex::new(BTreeMap::new());
    Service::start(processor, move |record| {
        let mut first_calls = first_calls.lock().unwrap();
        let first_call = first_calls.entry((record.partition(), record.offset()));
        let age = first_call.or_insert_with(Instant::now).elapsed();
        async move {
            sleep(SECOND / 100).await;
            fail_if(is_bad(&record) || (is_late(&record) && age < time)).await
        }
    })
}

#[test]
fn a_young_failure_is_kept_while_the_older_ones_are_running() {
    run(async {
        let broker = with_dead_letters(keyed(1, 2000, 10));
        let is_late = |record: &Delivery| record.offset() % 400 == 1;
        let service = with_late_records(giving_up(&broker), is_bad, is_late, SECOND * 3);
        until(|| service.journal.len() == 1600 || letters(&broker) > 400).await;
        assert!(offsets_of_letters(&broker).iter().all(|it| it % 5 == 0));
    });
}

/// Each record is about as large as its partition's share of the memory.
#[test]
fn a_failed_record_is_kept_while_the_memory_has_room() {
    run(async {
        let broker = with_dead_letters(broker(20));
        append(&broker, 0, [0], 45_000);
        for partition in 1..20 {
            (0..10).for_each(|key| append(&broker, partition, [key], 45_000));
        }
        let member = member(&broker).set("buffer.memory", "4194304");
        let processor = member.processor(["t"]).local().retry_for(SECOND * 3600);
        let processor = processor.dead_letter_topic("dead").give_up_when_full();
        let is_late = |record: &Delivery| record.partition() == 0;
        // The other partitions keep their shares full, because their calls are slow.
        let processor = processor.rate_limit(5, SECOND);
        let service = with_late_records(processor, |_| false, is_late, SECOND * 30);
        until(|| service.journal.len() == 191 || letters(&broker) > 0).await;
        assert_eq!(letters(&broker), 0);
    });
}

/// Drops the bad deliveries, as a task does that panics.
async fn drop_bad_deliveries(processor: Processor) -> Result<(), ProcessorError> {
    let mut deliveries = processor.stream().await?;
    while let Some(delivery) = futures_util::StreamExt::next(&mut deliveries).await {
        let delivery = delivery?;
        if !is_bad(&delivery) {
            delivery.ack();
        }
    }
    Ok(())
}

#[test]
fn dropped_deliveries_become_dead_letters_to_make_room() {
    run(async {
        let broker = with_dead_letters(keyed(1, 1000, 1000));
        let processor = giving_up(&broker);
        let handle = processor.handle();
        spawn_local(drop_bad_deliveries(processor));
        until(|| handle.metrics().succeeded == 800).await;
        assert!(offsets_of_letters(&broker).iter().all(|it| it % 5 == 0));
    });
}

/// A dropped delivery is never skipped, so giving it up would stop the processor.
#[test]
fn dropped_deliveries_keep_their_deadline_without_dead_letters() {
    run(async {
        let broker = keyed(1, 1000, 1000);
        let processor = processor(&broker).retry_for(SECOND * 3600).skip_failed();
        let processor = processor.max_commit_metadata(400).give_up_when_full();
        let handle = processor.handle();
        let task = spawn_local(drop_bad_deliveries(processor));
        sleep(SECOND * 30).await;
        assert!(!task.is_finished());
        assert_eq!(handle.metrics().skipped, 0);
    });
}

#[test]
fn bad_keys_that_open_the_breaker_are_still_given_up() {
    run(async {
        let broker = with_dead_letters(keyed(1, 1500, 30));
        let service = Service::start(giving_up(&broker).circuit_breaker(), bad_release);
        until(|| service.journal.len() == 1200).await;
    });
}

#[test]
fn an_open_breaker_gives_nothing_up_in_a_full_outage() {
    run(async {
        let broker = with_dead_letters(keyed(1, 400, 10));
        let service = Service::start(giving_up(&broker).circuit_breaker(), async |record| {
            sleep(SECOND / 100).await;
            fail_if(record.offset() >= 100).await
        });
        sleep(SECOND * 30).await;
        assert_eq!((service.journal.len(), letters(&broker)), (100, 0));
    });
}

#[test]
fn a_member_has_room_for_the_failed_records_of_another() {
    run(async {
        let broker = broker(2);
        let join = || {
            let member = member(&broker).set("buffer.memory", "4194304");
            let processor = (member.processor(["t"]).retry_for(SECOND * 3600)).skip_failed();
            Service::start(processor.give_up_when_full(), bad_release)
        };
        let write = |keys: std::ops::Range<i64>| {
            keys.for_each(|key| (0..2).for_each(|it| append(&broker, it, [key], 20_000)))
        };
        let (first, second) = (join(), join());
        sleep(SECOND * 10).await;
        write(0..500);
        until(|| (first.journal.len(), second.journal.len()) == (400, 400)).await;
        second.stop().await;
        write(500..600);
        until(|| first.journal.len() == 400 + 160).await;
    });
}

/// The previous owner has finished the records between those of a slow key.
#[test]
fn a_member_that_starts_in_a_full_outage_gives_nothing_up() {
    run(async {
        let broker = broker(1);
        let start = |memory, is_down| {
            let member = member(&broker).set("buffer.memory", memory);
            let processor = (member.processor(["t"]).retry_for(SECOND * 3600)).skip_failed();
            let processor = processor.drain_timeout(SECOND).give_up_when_full();
            Service::start(processor, move |record| async move {
                fail_if(is_down).await?;
                hang_if(record.offset() % 2 == 0).await
            })
        };
        (0..200).for_each(|offset| append(&broker, 0, [offset % 2], 30_000));
        let first = start("16777216", false);
        until(|| first.journal.len() == 100).await;
        first.stop().await;
        let second = start("2097152", true);
        sleep(SECOND * 20).await;
        assert_eq!(second.handle.metrics().skipped, 0);
    });
}

#[test]
fn records_that_report_an_outage_are_kept() {
    run(async {
        let broker = with_dead_letters(keyed(1, 1000, 1000));
        let service = Service::start(giving_up(&broker), async |record| {
            sleep(SECOND / 100).await;
            match record.offset() % 100 {
                1 => Err(Outage::new("down").into()),
                _ => fail_if(is_bad(&record)).await,
            }
        });
        until(|| service.journal.len() == 790).await;
        assert!(offsets_of_letters(&broker).iter().all(|it| it % 5 == 0));
    });
}

#[test]
fn an_error_that_passes_is_retried_although_its_key_fills_the_partition() {
    run(async {
        let broker = with_dead_letters(keyed(1, 500, 1));
        let service = Service::start(giving_up(&broker), |record| {
            fail_if(record.offset() % 100 == 99 && record.attempt() <= 3)
        });
        until(|| committed(&broker, 0) == 500).await;
        assert_eq!((service.journal.len(), letters(&broker)), (500, 0));
    });
}

#[test]
fn records_with_a_delay_that_the_handler_has_chosen_are_kept() {
    run(async {
        let broker = with_dead_letters(keyed(1, 1000, 1000));
        let _service = Service::start(giving_up(&broker), async |record| match is_bad(&record) {
            true => Err(RetryAfter::new("locked", SECOND * 20).into()),
            false => Ok(()),
        });
        sleep(SECOND * 45).await;
        assert_eq!(letters(&broker), 0);
    });
}

#[test]
fn a_partition_that_has_stopped_uses_the_successes_of_another() {
    run(async {
        let broker = with_dead_letters(broker(2));
        append(&broker, 0, 0..400, 1);
        let service = Service::start(giving_up(&broker), |record| {
            fail_if(record.partition() == 0 && record.offset() < 300)
        });
        sleep(SECOND * 20).await;
        assert_eq!(letters(&broker), 0);
        for _ in 0..20 {
            append(&broker, 1, 0..20, 1);
            sleep(SECOND).await;
        }
        assert_eq!(service.journal.offsets(0).len(), 100);
    });
}

#[test]
fn batches_and_sinks_give_their_bad_records_up() {
    for is_sink in [false, true] {
        run(async {
            let broker = with_dead_letters(keyed(1, 1000, 1000));
            let (processor, handler) = (giving_up(&broker), async |records: Vec<Delivery>| {
                sleep(SECOND / 1000).await;
                fail_if(records.iter().any(is_bad)).await
            });
            let handle = processor.handle();
            match is_sink {
                true => spawn_local(processor.run_sink(8, SECOND / 10, handler)),
                false => spawn_local(processor.run_batches(8, handler)),
            };
            until(|| handle.metrics().succeeded == 800).await;
            assert!(offsets_of_letters(&broker).iter().all(|it| it % 5 == 0));
        });
    }
}

#[test]
fn the_setting_is_refused_where_nothing_can_be_given_up_early() {
    run(async {
        let broker = broker(1);
        let skipping = || processor(&broker).skip_failed();
        for (processor, rule) in [
            (processor(&broker), "or skip_failed"),
            (skipping().max_attempts(1), "more than one attempt"),
            (skipping().share_group(), "needs a consumer group"),
        ] {
            let service = Service::start(processor.give_up_when_full(), succeed);
            let error = service.error().await.to_string();
            assert!(error.contains(rule), "{error}");
        }
    });
}
