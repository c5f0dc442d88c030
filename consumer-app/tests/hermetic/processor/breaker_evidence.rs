//! Calls that a circuit breaker must not take for evidence.

use consumer_app::processor::Permanent;

use super::*;
use crate::support::run;

/// Offset 0 succeeds after 20 s. Each odd offset is excluded from the breaker, and the others fail
/// during `outage`.
fn start(broker: &TestBroker, outage: std::ops::Range<Instant>) -> Service {
    let processor = processor(broker)
        .circuit_breaker()
        .dead_letter_topic("dead");
    Service::start(processor, move |record| {
        let is_down = outage.contains(&Instant::now());
        async move {
            sleep(SECOND / 100).await;
            match record.offset() {
                0 => sleep(SECOND * 20).await,
                offset if offset % 2 == 1 => record.exclude_from_breaker(),
                _ if record.key() == Some(b"-1") => return Err(Permanent::new("malformed").into()),
                _ => return fail_if(is_down).await,
            }
            Ok(())
        }
    })
}

/// Appends five new keys per second.
async fn traffic(broker: &TestBroker, seconds: u32) {
    for _ in 0..seconds * 5 {
        append(
            broker,
            0,
            [broker.offsets("t", 0).unwrap().high_watermark],
            1,
        );
        sleep(SECOND / 5).await;
    }
}

fn is_open(service: &Service) -> bool {
    service.handle.metrics().is_breaker_open
}

async fn until_all_are_committed(broker: &TestBroker) {
    until(|| committed(broker, 0) == broker.offsets("t", 0).unwrap().high_watermark).await;
}

/// vertx-circuit-breaker#53 and Polly#217.
#[test]
fn neither_excluded_successes_nor_one_from_before_the_outage_close_the_breaker() {
    run(async {
        let (broker, now) = (with_dead_letters(broker(1)), Instant::now());
        let service = start(&broker, now + SECOND * 10..now + SECOND * 1000);
        traffic(&broker, 15).await;
        for _ in 0..30 {
            assert!(is_open(&service));
            traffic(&broker, 1).await;
        }
        assert!(committed(&broker, 0) > 0);
        assert_eq!(letters(&broker), 0);
    });
}

/// resilience4j#568 and auth0/disyuntor#6.
#[test]
fn excluded_calls_do_not_use_up_the_probes_and_the_recovery_is_complete() {
    run(async {
        let (broker, now) = (with_dead_letters(broker(1)), Instant::now());
        let service = start(&broker, now + SECOND * 30..now + SECOND * 90);
        traffic(&broker, 80).await;
        assert!(is_open(&service));
        traffic(&broker, 50).await;
        assert!(!is_open(&service));
        until_all_are_committed(&broker).await;
        assert_eq!(letters(&broker), 0);
    });
}

/// smallrye-fault-tolerance#320.
#[test]
fn a_permanent_error_of_a_probe_gives_its_record_up_and_leaves_the_breaker_open() {
    run(async {
        let (broker, now) = (with_dead_letters(broker(1)), Instant::now());
        let service = start(&broker, now..now + SECOND * 200);
        traffic(&broker, 30).await;
        append(&broker, 0, [-1], 1);
        until(|| letters(&broker) == 1).await;
        assert!(is_open(&service) && Instant::now() < now + SECOND * 200);
        until_all_are_committed(&broker).await;
        assert_eq!(letters(&broker), 1);
    });
}

/// A large record keeps its allocation between its calls, and a small one does not.
#[test]
fn an_exclusion_ends_with_its_failed_call() {
    for size in [1, 10_000] {
        run(async {
            let broker = with_dead_letters(broker(1));
            append(&broker, 0, 0..3, size);
            let processor = processor(&broker).circuit_breaker();
            let recovery = Instant::now() + SECOND * 10;
            let service = Service::start(processor.dead_letter_topic("dead"), move |record| {
                let is_down = Instant::now() < recovery;
                if is_down {
                    record.exclude_from_breaker();
                }
                fail_if(is_down || record.offset() == 3)
            });
            until(|| is_open(&service)).await;
            until(|| service.journal.len() == 3).await;
            // An open breaker would keep this record from being given up.
            append(&broker, 0, [3], size);
            until(|| letters(&broker) == 1).await;
        });
    }
}

#[test]
fn excluded_successes_permit_no_retries_in_an_outage_without_a_breaker() {
    run(async {
        let broker = keyed(1, 2000, 2000);
        let service = Service::start(processor(&broker), async |record| {
            sleep(SECOND / 100).await;
            if record.offset() % 2 == 1 {
                record.exclude_from_breaker();
            }
            down_if(record.offset() % 2 == 0).await
        });
        until(|| service.journal.len() > 0).await;
        sleep(SECOND * 10).await;
        // Each of the 1,000 failing records has a first attempt, and ten probes follow per second.
        let failed = service.handle.metrics().retries;
        assert!(failed < 1200, "{failed}");
    });
}
