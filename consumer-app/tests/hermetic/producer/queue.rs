//! The limit on unacknowledged records, and the senders that wait for room.

use super::*;

const MAX_RECORDS: &str = "queue.buffering.max.messages";

#[test]
fn try_enqueue_is_full_at_the_limit_of_unacknowledged_records() {
    run(async {
        let broker = broker(2);
        broker.inject(Fault::delay(2 * SECOND).on(ApiKey::Produce));
        let producer = start(&broker, &[(MAX_RECORDS, "10")]);
        // Both an acknowledgement and a failure make room again.
        for is_denied in [false, true, false] {
            match is_denied {
                true => broker.deny_topic("t"),
                false => broker.allow_topic("t"),
            }
            let receipts = Vec::from_iter(
                (0..10).map(|number| enqueue(&producer, numbered(number).partition(number % 2))),
            );
            let error = producer.try_enqueue(numbered(10)).unwrap_err();
            assert!(error.to_string().contains(MAX_RECORDS), "{error}");
            assert_eq!(
                (error.kind(), error.into_output()),
                (SendErrorKind::Full, Some(numbered(10)))
            );
            if !is_denied {
                // A record in flight still counts.
                sleep(SECOND).await;
                assert_eq!(
                    failure(producer.try_enqueue(numbered(10))).0,
                    SendErrorKind::Full
                );
            }
            assert!(
                join_all(receipts)
                    .await
                    .iter()
                    .all(|result| result.is_err() == is_denied)
            );
            sleep(5 * SECOND).await;
        }
    });
}

/// franz-go #726.
#[test]
fn a_sender_that_waits_at_the_record_limit_ends_the_linger() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[(MAX_RECORDS, "5"), ("linger.ms", "10000")]);
        let began = Instant::now();
        for number in 0..11 {
            drop(producer.enqueue(numbered(number)).await.unwrap());
        }
        assert_eq!(
            (began.elapsed().as_secs(), numbers(&broker)),
            (0, Vec::from_iter(0..10))
        );
    });
}

/// franz-go #777.
#[test]
fn one_acknowledgement_admits_all_waiting_records_that_fit() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("buffer.memory", "1048576")]);
        producer.send(numbered(0)).await.unwrap();
        broker.inject(Fault::delay(SECOND).on(ApiKey::Produce));
        for size in [100_000, 1_000] {
            while producer.try_enqueue(sized(1, size)).is_ok() {}
        }
        let began = Instant::now();
        let waits = join_all((2..12).map(async |number| {
            drop(producer.enqueue(sized(number, 1_000)).await.unwrap());
            began.elapsed().as_secs()
        }));
        assert_eq!(waits.await, [1; 10]);
    });
}
