//! The requests of a producer whose partitions cannot be written.

use super::*;
use crate::support::log::logged;

const PARTITIONS: i32 = 90;

/// Makes the partitions unwritable, gives each a record at a different time, and clears the
/// broker's requests once they back off fully.
async fn with_waiting_records(fail: impl AsyncFnOnce(&TestBroker)) -> (TestBroker, Producer) {
    let builder = TestBroker::builder().nodes(3).replication_factor(1);
    let builder = builder.auto_create_topics(false).topic("t", PARTITIONS);
    let broker = builder.start_in_memory().unwrap();
    broker.set_link(Link::default().round_trip(SECOND / 500));
    let producer = start(&broker, &[]);
    producer.send(numbered(0)).await.unwrap();
    fail(&broker).await;
    for partition in 0..PARTITIONS {
        drop(enqueue(&producer, numbered(1).partition(partition)));
        sleep(SECOND / 40).await;
    }
    sleep(5 * SECOND).await;
    broker.clear_requests();
    (broker, producer)
}

/// Java sends one request per `retry.backoff.max.ms`, less its jitter.
async fn assert_one_backoff(broker: &TestBroker, api: ApiKey) {
    sleep(10 * SECOND).await;
    let requests = broker.requests_of(api).len();
    assert!((8..=13).contains(&requests), "{requests} {api:?} requests");
}

#[test]
fn partitions_without_a_leader_share_their_lookups() {
    run(async {
        let (broker, producer) =
            with_waiting_records(async |broker| broker.kill_node(3).await.unwrap()).await;
        assert_one_backoff(&broker, ApiKey::Metadata).await;
        broker.restart_node(3).await.unwrap();
        let restarted = Instant::now();
        producer.flush().await.unwrap();
        assert!(restarted.elapsed() < 2 * SECOND);
    });
}

#[test]
fn partitions_whose_leader_rejects_connections_share_their_attempts() {
    run(async {
        let refuse = async |broker: &TestBroker| {
            broker.inject(Fault::close().node(3));
        };
        let (broker, _producer) = with_waiting_records(refuse).await;
        sleep(10 * SECOND).await;
        let requests = broker.requests_of(ApiKey::ApiVersions).len();
        assert!(requests <= 26, "{requests} connections");
    });
}

#[test]
fn missing_topics_share_their_lookups_and_delay_no_new_topic() {
    run(async {
        let (broker, producer) = with_waiting_records(async |_| {}).await;
        for number in 0..30 {
            drop(enqueue(&producer, Output::to(format!("missing-{number}"))));
            sleep(SECOND / 13).await;
        }
        sleep(5 * SECOND).await;
        broker.clear_requests();
        assert_one_backoff(&broker, ApiKey::Metadata).await;

        broker.create_topic("new", 1).unwrap();
        let began = Instant::now();
        producer.send(Output::to("new")).await.unwrap();
        assert!(began.elapsed() < SECOND / 20, "{:?}", began.elapsed());
    });
}

#[test]
fn a_topic_that_the_broker_creates_causes_no_warning() {
    let (log, ()) = logged(|| {
        run(async {
            let builder = TestBroker::builder().auto_create_topics(true);
            let broker = builder.start_in_memory().unwrap();
            // A new leader can reject its first write.
            broker.inject(next_write(Fault::error(ResponseError::NotLeaderOrFollower)));
            start(&broker, &[]).send(Output::to("new")).await.unwrap();
        });
    });
    assert_eq!(log, "");
}

#[test]
fn a_topic_that_stays_missing_causes_one_warning_within_seconds() {
    for seconds in [4, 30] {
        let (log, ()) = logged(|| {
            run(async {
                let builder = TestBroker::builder().auto_create_topics(false);
                let broker = builder.start_in_memory().unwrap();
                let producer = start(&broker, &[]);
                let _receipt = enqueue(&producer, Output::to("missing"));
                sleep(seconds * SECOND).await;
            });
        });
        assert_eq!(log.matches("create the topic").count(), 1, "{log}");
    }
}
