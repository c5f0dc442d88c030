//! Faults that the processor's simulation has found.

use super::*;
use crate::support::run;

#[test]
fn records_at_one_offset_of_a_topic_and_its_successor_have_their_own_deadlines() {
    run(async {
        let (broker, calls) = (
            with_dead_letters(keyed(1, 1, 1)),
            Arc::new(Mutex::new(Vec::new())),
        );
        let processor = processor(&broker)
            .retry_for(SECOND * 60)
            .dead_letter_topic("dead");
        let noted = Arc::clone(&calls);
        let _service = Service::start(processor, move |record| {
            let is_old = record.key() == Some(b"0");
            noted.lock().unwrap().push((is_old, Instant::now()));
            fail_if(true)
        });
        sleep(SECOND * 10).await;
        broker.delete_topic("t").unwrap();
        broker.create_topic("t", 1).unwrap();
        sleep(SECOND * 40).await;
        append(&broker, 0, [1], 1);
        until(|| letters(&broker) == 2).await;

        let calls = calls.lock().unwrap();
        let retried_for = [true, false].map(|is_old| {
            let times = Vec::from_iter(calls.iter().filter(|call| call.0 == is_old));
            (times[times.len() - 1].1 - times[0].1).as_secs()
        });
        assert_eq!(retried_for, [60, 60]);
    });
}

#[test]
fn a_stuck_record_is_committed_after_a_reassignment_and_a_reset() {
    run(async {
        let broker = keyed(1, 10, 10);
        let start = || {
            let member = member(&broker).set("partition.assignment.strategy", "range");
            Service::start(member.processor(["t"]), |record| {
                down_if(record.offset() == 3)
            })
        };
        let service = start();
        until(|| committed(&broker, 0) == 3).await;
        let other = start();
        sleep(SECOND * 10).await;
        other.stop().await;
        sleep(SECOND * 10).await;

        append(&broker, 0, 0..10, 1);
        broker.delete_records("t", 0, 20).unwrap();
        sleep(SECOND * 10).await;
        service.stop().await;
        assert_eq!(committed(&broker, 0), 3);
    });
}
