//! Retries neither starve new records nor exceed a limit, and their budget neither runs dry nor
//! grows without end.

use std::collections::BTreeSet;

use consumer_app::processor::with_state;

use super::*;
use crate::support::run;

/// astubbs/parallel-consumer#487: records that fail for good filled the intake, and all successes
/// stopped within a minute.
#[test]
fn records_that_always_fail_do_not_stop_the_intake() {
    run(async {
        let broker = broker(20);
        let processor = processor(&broker).concurrency(14).max_attempts(u32::MAX);
        let service = Service::start(processor, async |record| {
            sleep(SECOND / 10).await;
            fail_if(record.offset() % 2 == 0).await
        });
        for round in 1..=6 {
            let keys = round * 20..round * 20 + 20;
            (0..20).for_each(|partition| append(&broker, partition, keys.clone(), 1));
            sleep(SECOND * 8).await;
            assert_eq!(service.journal.len() as i64, round * 200);
        }
    });
}

/// confluentinc/parallel-consumer#582: one failing key of five stopped the others after 504
/// records.
#[test]
fn one_failing_key_of_five_does_not_stop_the_others() {
    run(async {
        let broker = keyed(3, 1000, 5);
        let processor = processor(&broker).concurrency(12).max_attempts(u32::MAX);
        let service = Service::start(processor, |record| fail_if(record.offset() % 5 == 0));
        until(|| service.journal.len() == 2400).await;
    });
}

/// SGrondin/bottleneck#170: retries bypassed the rate limit.
#[test]
fn retries_obey_the_rate_limit() {
    run(async {
        let (broker, starts) = (keyed(1, 10, 10), Arc::new(Mutex::new(Vec::new())));
        let (processor, log) = (
            processor(&broker).rate_limit(1, SECOND),
            Arc::clone(&starts),
        );
        let service = Service::start(processor, move |record| {
            log.lock().unwrap().push(Instant::now());
            fail_if(record.offset() % 2 == 0 && record.attempt() == 1)
        });
        until(|| service.journal.len() == 10).await;
        let starts = starts.lock().unwrap();
        assert_eq!(starts.len(), 15);
        assert!(starts.windows(2).all(|pair| pair[1] - pair[0] >= SECOND));
    });
}

/// aws/aws-sdk-java-v2#5345 and linkedin/venice#1498: the budget stayed empty after it had run out,
/// and after a time without traffic.
#[test]
fn the_budget_recovers_after_each_outage_and_each_rest() {
    run(async {
        let (broker, end) = (broker(1), Arc::new(Mutex::new(Instant::now())));
        let outage_end = Arc::clone(&end);
        let service = Service::start(processor(&broker), move |_| {
            down_if(Instant::now() < *outage_end.lock().unwrap())
        });
        for round in 1..=3 {
            *end.lock().unwrap() = Instant::now() + SECOND * 40;
            append(&broker, 0, 0..100, 1);
            sleep(SECOND * (40 + 31)).await;
            assert_eq!(service.journal.len(), round * 100);
            sleep(SECOND * 60).await;
        }
    });
}

/// grpc/proposal#27: the successes of a long healthy time would pay for the retries of the next
/// outage.
#[test]
fn earlier_successes_do_not_pay_for_an_outage() {
    run(async {
        let (broker, failed) = (keyed(1, 8000, 8000), Counter::default());
        let counter = failed.clone();
        let service = Service::start(processor(&broker), move |record| {
            down_if(counter.count_if(record.offset() >= 5000))
        });
        sleep(SECOND * 60).await;
        assert_eq!(service.journal.len(), 5000);
        assert!(failed.get() <= 10 * 60, "{}", failed.get());
    });
}

/// astubbs/parallel-consumer#119: records that always failed piled up until intake stopped.
#[test]
fn records_that_keep_failing_do_not_stop_the_intake() {
    run(async {
        let broker = broker(1);
        append(&broker, 0, 0..3000, 1);
        let done = Arc::new(Mutex::new(BTreeSet::new()));
        builder(&broker)
            .group_id("g")
            .processor(["t"])
            .retry_for(SECOND * 3600)
            .local()
            .shutdown_on(sleep(SECOND * 10))
            .run(with_state(
                Arc::clone(&done),
                async |done: Arc<Mutex<BTreeSet<i64>>>, r: Delivery| {
                    sleep(Duration::from_millis(10)).await;
                    if r.offset() % 5 == 0 {
                        return Err("always fails".into());
                    }
                    done.lock().unwrap().insert(r.offset());
                    Ok::<_, BoxError>(())
                },
            ))
            .await
            .unwrap();
        assert_eq!(done.lock().unwrap().len(), 2400);
        assert_eq!(committed(&broker, 0).max(0), 0);
    });
}

#[test]
fn a_first_retry_passes_the_retries_of_keys_that_hang() {
    run(async {
        let (broker, longest) = (keyed(4, 50, 50), Arc::new(Mutex::new(Duration::ZERO)));
        let processor = processor(&broker).concurrency(64).retry_for(SECOND * 3600);
        let (waits, failed_at) = (Arc::clone(&longest), Arc::new(Mutex::new(Instant::now())));
        let service = Service::start(processor.handler_timeout(SECOND * 10), move |record| {
            let (waits, failed_at) = (Arc::clone(&waits), Arc::clone(&failed_at));
            async move {
                hang_if(record.offset() < 50).await?;
                sleep(SECOND / 50).await;
                let previous = std::mem::replace(&mut *failed_at.lock().unwrap(), Instant::now());
                fail_if(record.attempt() == 1).await?;
                let mut longest = waits.lock().unwrap();
                *longest = previous.elapsed().max(*longest);
                Ok(())
            }
        });
        sleep(SECOND * 100).await;
        for partition in 0..4 {
            append(&broker, partition, [1000], 1);
            until(|| service.journal.offsets(partition) == [50]).await;
        }
        // The 200 keys that hang need two minutes for one retry each.
        let longest = *longest.lock().unwrap();
        assert!(longest < SECOND, "{longest:?}");
    });
}

/// A twelfth of the slots would pay for the retries of only a fraction of these records.
#[test]
fn the_retries_that_end_bad_records_keep_up_with_a_backlog() {
    for deadline in [None, Some(SECOND)] {
        run(async {
            let broker = keyed(1, 2000, 2000);
            let mut processor = processor(&broker).concurrency(4).skip_failed();
            if let Some(deadline) = deadline {
                processor = processor.retry_for(deadline);
            }
            let service = Service::start(processor.max_commit_metadata(400), async |record| {
                sleep(SECOND / 50).await;
                fail_if(record.offset() % 4 == 0).await
            });
            until(|| service.journal.len() >= 1200).await;
            // The metadata can list 140 of the 400 bad records.
            let skipped = service.handle.metrics().skipped;
            assert!(skipped >= 400 - 140, "{deadline:?}: {skipped}");
        });
    }
}

#[test]
fn the_last_attempts_of_keys_that_hang_leave_slots_to_the_others() {
    run(async {
        let broker = keyed(1, 400, 20);
        let processor = processor(&broker).skip_failed().max_commit_metadata(400);
        let service = Service::start(processor.handler_timeout(SECOND), |record| {
            hang_if(record.offset() < 400)
        });
        // The 20 keys have records for 80 s, and could take all 16 slots.
        for key in 100..180 {
            append(&broker, 0, [key], 1);
            sleep(SECOND / 4).await;
        }
        assert!(service.journal.len() >= 70, "{}", service.journal.len());
    });
}

#[test]
fn a_partition_that_a_rebalance_returns_keeps_the_deadlines_of_all_its_records() {
    run(async {
        let broker = keyed(2, 5, 5);
        let join = || {
            let processor = processor(&broker).retry_for(SECOND * 60);
            Service::start(processor.skip_failed(), |_| fail_if(true))
        };
        let first = join();
        sleep(SECOND * 30).await;
        let second = join();
        sleep(SECOND * 40).await;
        // The partition that has moved keeps only the deadline of its lowest record.
        let skipped = |service: &Service| service.handle.metrics().skipped;
        assert_eq!((skipped(&first), skipped(&second)), (5, 1));
    });
}
