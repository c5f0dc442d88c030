//! A partition that becomes fetchable during its node's long poll is not part of that request. The
//! second fetch connection (lane 2) serves it, so it does not wait for the long poll to end.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::Consumer;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::sleep;

use super::{delay_of_a_lone_record, warm_up};
use crate::support::traffic::{fetches, session_fetches};
use crate::support::{broker, consumer, partitions, reader_of, run, tp};

/// The longest delay on lane 2, whose polls last 50 ms.
const SHORT_POLL: Duration = Duration::from_millis(52);

#[derive(Debug, Clone, Copy)]
enum Event {
    Resumed,
    Sought,
    Assigned,
    InErrorBefore,
}

/// Returns a consumer with a pending long poll for partition 0, and with partition 1 prepared for
/// `event`.
async fn world(event: Event) -> (TestBroker, Consumer) {
    let broker = broker(2);
    let mut consumer = consumer(&broker);
    let first = match event {
        Event::Assigned => 1,
        Event::Resumed | Event::Sought | Event::InErrorBefore => 2,
    };
    consumer.assign(partitions(first)).await.unwrap();
    if let Event::Resumed = event {
        consumer.pause(&[tp(1)]).await.unwrap();
    }
    warm_up(&broker, &mut consumer, &[0]).await;
    (broker, consumer)
}

async fn happen(event: Event, broker: &TestBroker, consumer: &mut Consumer) {
    match event {
        Event::Resumed => consumer.resume(&[tp(1)]).await.unwrap(),
        Event::Sought => consumer.seek(&tp(1), 0).await.unwrap(),
        Event::Assigned => consumer.assign(partitions(2)).await.unwrap(),
        Event::InErrorBefore => {
            let error = Fault::error(ResponseError::NotLeaderOrFollower);
            broker.inject(error.on(ApiKey::Fetch).partition("t", 1).times(1));
            delay_of_a_lone_record(broker, consumer, 0).await;
            // The sleep outlasts the partition's retry backoff.
            sleep(Duration::from_millis(130)).await;
        }
    }
}

/// Returns the sorted delivery delays for many timings of the event and the record relative to the
/// long poll.
fn delays(sweep: &Sweep, event: Event) -> Vec<Duration> {
    let mut delays = Vec::new();
    for happens_after in (10..500).step_by(70) {
        for produced_after in sweep.one_in(7, (1..700).step_by(33)) {
            delays.push(run(async {
                let (broker, mut consumer) = world(event).await;
                sleep(Duration::from_millis(happens_after)).await;
                happen(event, &broker, &mut consumer).await;
                sleep(Duration::from_millis(produced_after)).await;
                delay_of_a_lone_record(&broker, &mut consumer, 1).await
            }));
        }
    }
    delays.sort_unstable();
    delays
}

sweep!(a_partition_that_becomes_fetchable_does_not_wait_for_the_long_poll);
fn a_partition_that_becomes_fetchable_does_not_wait_for_the_long_poll(sweep: &Sweep) {
    for event in [
        Event::Resumed,
        Event::Sought,
        Event::Assigned,
        Event::InErrorBefore,
    ] {
        let delays = delays(sweep, event);
        let longest = delays[delays.len() - 1];
        assert!(longest <= SHORT_POLL, "{event:?}: {delays:?}");
        let at_once = delays.iter().filter(|delay| **delay <= super::AT_ONCE);
        assert!(
            at_once.count() * 10 > delays.len() * 9,
            "{event:?}: {delays:?}"
        );
    }
}

/// Lane 2 is only temporary: its partition is back in the fetch session within two long polls.
#[test]
fn a_partition_on_the_second_connection_soon_returns_to_the_session() {
    for event in [Event::Resumed, Event::Sought, Event::Assigned] {
        run(async {
            let (broker, mut consumer) = world(event).await;
            sleep(Duration::from_millis(100)).await;
            broker.clear_requests();
            happen(event, &broker, &mut consumer).await;
            sleep(Duration::from_secs(1)).await;
            let bridge = fetches(&broker).len();
            assert!(bridge <= 20, "{event:?}: {bridge} requests");
            broker.clear_requests();
            sleep(Duration::from_secs(10)).await;
            let (all, session) = (fetches(&broker), session_fetches(&broker));
            assert!(all.len() <= 21, "{event:?}: {} requests", all.len());
            assert_eq!(all.len(), session.len(), "{event:?}: lane 2 is in use");
        });
    }
}

/// While the two partitions are fetched on different connections, neither delays the other's
/// records.
#[test]
fn records_are_not_delayed_while_a_resumed_partition_rejoins_the_session() {
    run(async {
        let (broker, mut consumer) = world(Event::Resumed).await;
        for round in 0..20u64 {
            consumer.pause(&[tp(1)]).await.unwrap();
            sleep(Duration::from_millis(37 * round)).await;
            consumer.resume(&[tp(1)]).await.unwrap();
            for _ in 0..30 {
                let delay = delay_of_a_lone_record(&broker, &mut consumer, 0).await;
                assert!(delay <= super::AT_ONCE, "partition 0, {delay:?}");
                let delay = delay_of_a_lone_record(&broker, &mut consumer, 1).await;
                assert!(delay <= SHORT_POLL, "partition 1, {delay:?}");
                sleep(Duration::from_millis(10)).await;
            }
        }
    });
}

/// With a large `fetch.min.bytes`, a record waits for at most `fetch.max.wait.ms`.
#[test]
fn fetch_min_bytes_delays_a_record_by_fetch_max_wait_at_most() {
    run(async {
        let broker = broker(2);
        let settings = [("fetch.min.bytes", "1048576"), ("fetch.max.wait.ms", "500")];
        let mut consumer = reader_of(&broker, 2, &settings).await;
        warm_up(&broker, &mut consumer, &[0]).await;
        broker.clear_requests();
        let begun = tokio::time::Instant::now();
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..100 {
            sleep(Duration::from_millis(random.u64(0..700))).await;
            let delay = delay_of_a_lone_record(&broker, &mut consumer, random.i32(0..2)).await;
            assert!(delay <= Duration::from_millis(502), "{delay:?}");
        }
        let polls = (begun.elapsed().as_millis() / 500) as usize;
        let requests = fetches(&broker).len();
        assert!(
            requests <= polls + 2,
            "{requests} requests in {polls} polls"
        );
    });
}

#[test]
fn one_active_partition_among_a_thousand_has_no_delay_or_overhead() {
    run(async {
        let broker = broker(1_000);
        let mut consumer = reader_of(&broker, 1_000, &[]).await;
        warm_up(&broker, &mut consumer, &[617]).await;
        sleep(Duration::from_secs(2)).await;
        broker.clear_requests();
        let longest = super::longest_delay(&broker, &mut consumer, &[617], 100).await;
        assert!(longest <= super::AT_ONCE, "{longest:?}");
        let all = fetches(&broker);
        assert!(all.len() <= 103, "{} requests", all.len());
        let named: usize = all.iter().map(|(_, fetch)| fetch.partitions.len()).sum();
        assert!(named <= 101, "{named} partitions are named");
    });
}
