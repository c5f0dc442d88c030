//! Handlers that return at once. On the paused clock their calls take no time, so turns are long
//! and deliveries are reused.

use super::*;
use crate::support::run;

const RECORDS: i64 = 5_000;

#[test]
fn all_slots_fill_at_once_when_short_calls_begin_to_wait() {
    run(async {
        let (broker, starts) = (keyed(1, RECORDS, RECORDS), Arc::new(Mutex::new(Vec::new())));
        let started = Arc::clone(&starts);
        let service = Service::start(processor(&broker).concurrency(50), move |record| {
            let waits = (3_100..3_150).contains(&record.offset());
            if waits {
                started.lock().unwrap().push(Instant::now());
            }
            async move {
                if waits {
                    sleep(SECOND).await;
                }
                Ok(())
            }
        });
        until(|| committed(&broker, 0) == RECORDS).await;
        let starts = starts.lock().unwrap().clone();
        assert_eq!(starts, [starts[0]; 50]);
        service
            .stop()
            .await
            .assert_once_and_in_key_order(1, RECORDS, RECORDS);
    });
}

#[test]
fn a_delivery_that_the_application_keeps_is_not_reused() {
    run(async {
        let (broker, kept) = (keyed(2, RECORDS, RECORDS), Arc::new(Mutex::new(Vec::new())));
        let keeper = Arc::clone(&kept);
        let service = Service::start(processor(&broker), move |record| {
            let id = (record.partition(), record.offset());
            assert_eq!(record.key_str().unwrap(), Some(&*id.1.to_string()));
            if id.1 % 7 == 0 {
                keeper.lock().unwrap().push((id, record.clone()));
            }
            succeed(record)
        });
        until(|| committed(&broker, 0) + committed(&broker, 1) == 2 * RECORDS).await;
        service
            .stop()
            .await
            .assert_once_and_in_key_order(2, RECORDS, RECORDS);
        for (id, record) in kept.lock().unwrap().iter() {
            assert_eq!((record.partition(), record.offset()), *id);
            assert_eq!(record.key_str().unwrap(), Some(&*id.1.to_string()));
        }
    });
}

#[test]
fn a_handler_that_yields_lets_other_tasks_run() {
    run(async {
        let (broker, overtaken) = (keyed(1, 10, 10), Counter::default());
        let counter = overtaken.clone();
        let service = Service::start(processor(&broker).concurrency(1), move |_| {
            let counter = counter.clone();
            async move {
                let other = tokio::spawn(async {});
                tokio::task::yield_now().await;
                counter.count_if(other.is_finished());
                Ok(())
            }
        });
        until(|| committed(&broker, 0) == 10).await;
        service.stop().await;
        assert_eq!(overtaken.get(), 10);
    });
}
