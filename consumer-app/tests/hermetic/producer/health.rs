//! The producer is not healthy while all its sends fail, even if each fails before the next begins.

use std::collections::BTreeSet;

use consumer_app::health::HealthStatus::{self, Degraded, Healthy};

use super::*;

/// The statuses from the 10th to the 40th second, while `attempt` fails again and again.
async fn statuses_while_failing(
    producer: &Producer,
    attempt: impl AsyncFn() -> bool,
) -> BTreeSet<HealthStatus> {
    let fail = async {
        loop {
            assert!(!attempt().await);
            sleep(SECOND / 4).await;
        }
    };
    let probe = async {
        let mut seen = BTreeSet::new();
        sleep(10 * SECOND).await;
        for _ in 0..100 {
            seen.insert(producer.health().await.status);
            sleep(SECOND * 3 / 10).await;
        }
        seen
    };
    tokio::select! { biased; seen = probe => seen, never = fail => never }
}

async fn statuses_while_sends_fail(producer: &Producer) -> BTreeSet<HealthStatus> {
    statuses_while_failing(producer, async || producer.send(numbered(1)).await.is_ok()).await
}

#[test]
fn a_denied_topic_degrades_the_health_until_a_write_succeeds() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        producer.send(numbered(0)).await.unwrap();
        broker.deny_topic("t");
        assert_eq!(
            statuses_while_sends_fail(&producer).await,
            [Degraded].into()
        );
        let health = producer.health().await.to_string();
        assert!(health.contains("TOPIC_AUTHORIZATION_FAILED"), "{health}");
        broker.allow_topic("t");
        sleep(2 * SECOND).await;
        producer.send(numbered(2)).await.unwrap();
        assert_eq!(producer.health().await.status, Healthy);
    });
}

#[test]
fn the_health_forgets_failed_sends_once_the_application_has_stopped_sending() {
    run(async {
        let broker = broker(1);
        broker.deny_topic("t");
        let producer = start(&broker, &[]);
        assert_eq!(
            statuses_while_sends_fail(&producer).await,
            [Degraded].into()
        );
        sleep(300 * SECOND).await;
        assert_eq!(producer.health().await.status, Healthy);
    });
}

#[test]
fn a_wrong_password_is_never_healthy() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 1)
            .sasl(["PLAIN"])
            .start_in_memory()
            .unwrap();
        broker.set_user("user", "secret");
        let producer = builder(&broker)
            .sasl_plain("user", "wrong")
            .set("security.protocol", "SASL_PLAINTEXT")
            .spawn_producer_local()
            .unwrap();
        let seen = statuses_while_sends_fail(&producer).await;
        assert!(!seen.contains(&Healthy), "{seen:?}");
    });
}

#[test]
fn a_stopped_broker_degrades_the_health_although_each_record_expires_within_seconds() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("delivery.timeout.ms", "3000")]);
        producer.send(numbered(0)).await.unwrap();
        broker.kill_node(1).await.unwrap();
        assert_eq!(
            statuses_while_sends_fail(&producer).await,
            [Degraded].into()
        );
    });
}

#[test]
fn a_broker_that_closes_every_connection_degrades_the_health_from_the_start() {
    run(async {
        let broker = broker(1);
        broker.inject(Fault::close());
        let producer = start(&broker, &[("message.timeout.ms", "5000")]);
        assert_eq!(
            statuses_while_sends_fail(&producer).await,
            [Degraded].into()
        );
    });
}

#[test]
fn a_producer_whose_transactions_all_fail_is_never_healthy() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("transactional.id", "id")]);
        let transact = async || {
            let Ok(transaction) = producer.begin().await else {
                return false;
            };
            // The commit reports the record's failure.
            drop(transaction.enqueue(numbered(0)).await);
            transaction.commit().await.is_ok()
        };
        assert!(transact().await);
        broker.deny_topic("t");
        let seen = statuses_while_failing(&producer, transact).await;
        assert!(!seen.contains(&Healthy), "{seen:?}");
    });
}
