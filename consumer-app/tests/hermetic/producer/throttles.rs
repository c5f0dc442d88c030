//! A broker's throttle delays the producer's requests, and fails none of them (KIP-219).

use super::tally::Tally;
use super::*;

#[test]
fn a_throttle_does_not_count_against_the_request_timeout() {
    run(async {
        let broker = broker(1);
        broker.set_link(Link::default().round_trip(SECOND / 100));
        let producer = start(&broker, &[("batch.size", "10000")]);
        let tally = Tally::of(&producer, (0..200).map(|number| sized(number, 1_000)));
        // From the second request on, others are in flight behind the throttled one.
        broker
            .wait_for_requests(|requests| {
                requests
                    .iter()
                    .filter(|request| request.api_key == ApiKey::Produce)
                    .count()
                    >= 3
            })
            .await;
        let throttle = broker.inject(next_write(Fault::throttle(40 * SECOND)));
        assert_eq!(tally.await, Tally::new(200, 0));
        assert_eq!(
            (
                broker.fault_hits(throttle),
                producer.metrics().await.unwrap().record_retry_total
            ),
            (1, 0)
        );
    });
}

/// librdkafka #5592.
#[test]
fn a_record_that_expires_during_a_throttle_was_never_transmitted() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("delivery.timeout.ms", "5000")]);
        broker.inject(next_write(Fault::throttle(8 * SECOND)));
        producer.send(numbered(0)).await.unwrap();
        assert_eq!(
            failure(producer.send(numbered(1)).await),
            (SendErrorKind::TimedOut, Outcome::NotWritten)
        );
        producer.send(numbered(2)).await.unwrap();
        assert_eq!(numbers(&broker), [0, 2]);
    });
}
