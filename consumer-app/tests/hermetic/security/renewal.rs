//! Re-authentication, for brokers that limit the lifetime of a SASL session
//! (`connections.max.reauth.ms`, KIP-368).

use actor_kit::{Sweep, sweep};

use super::*;
use crate::support::delivered::Delivered;
use crate::support::poll;
use crate::support::traffic::count;

const LIFETIME: Duration = Duration::from_secs(60);

fn with_reauthentication(settings: test_broker::Builder) -> test_broker::Builder {
    settings.connections_max_reauth(LIFETIME)
}

fn handshakes(broker: &TestBroker) -> usize {
    broker.requests_of(ApiKey::SaslHandshake).len()
}

/// Returns the number of connections that have been closed.
fn closed(broker: &TestBroker) -> u64 {
    let counters = broker.counters();
    counters.connections_accepted - counters.connections_open
}

/// Returns a subscribed member that never closes idle connections.
async fn member(broker: &TestBroker, mechanism: &str) -> Consumer {
    let consumer = alice(broker, "SASL_SSL", mechanism)
        .group_id("g")
        .set("connections.max.idle.ms", "-1")
        .spawn_local()
        .unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

sweep!(reauthentication_keeps_the_connections_and_loses_nothing);
fn reauthentication_keeps_the_connections_and_loses_nothing(sweep: &Sweep) {
    for mechanism in sweep.one_of(MECHANISMS) {
        run(async {
            let broker = sasl_broker(true, with_reauthentication);
            let mut consumer = member(&broker, mechanism).await;
            let mut delivered = Delivered::default();
            let mut closed_before = None;
            for round in 1..=900 {
                produce(&broker, round % 2, 1);
                while delivered.records < usize::try_from(round).unwrap() {
                    delivered.take(&poll(&mut consumer).await);
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
                if round == 30 {
                    closed_before = Some(closed(&broker));
                    broker.clear_requests();
                }
            }
            // No connection was closed, so no request was lost.
            assert_eq!(Some(closed(&broker)), closed_before, "{mechanism}");
            // Over 870 s, each busy connection re-authenticates every 51 to 57 s. The coordinator
            // connection and one fetch connection per node are always busy, and the others only at
            // times.
            let handshakes = handshakes(&broker);
            assert!(
                (3 * 14..=6 * 18).contains(&handshakes),
                "{mechanism}: {handshakes}"
            );
            assert_eq!(
                count(&broker, 1, ApiKey::JoinGroup) + count(&broker, 2, ApiKey::JoinGroup),
                0
            );
        });
    }
}

/// A broker closes a connection with an expired session only when a request arrives, so the client
/// can re-authenticate first.
#[test]
fn a_connection_whose_sasl_session_expired_while_idle_is_reused() {
    run(async {
        let broker = sasl_broker(false, with_reauthentication);
        let mut consumer = alice(&broker, "SASL_PLAINTEXT", "SCRAM-SHA-256")
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        consumer.pause([&tp(0)]).await.unwrap();
        settle().await;
        tokio::time::sleep(LIFETIME * 3).await;
        let accepted = broker.counters().connections_accepted;
        produce(&broker, 0, 1);
        consumer.resume([&tp(0)]).await.unwrap();
        let begun = Instant::now();
        assert_eq!(read(&mut consumer, 1).await, [1]);
        assert!(
            begun.elapsed() < Duration::from_millis(5),
            "{:?}",
            begun.elapsed()
        );
        assert_eq!(broker.counters().connections_accepted, accepted);
    });
}

#[test]
fn a_changed_password_is_reported_and_reading_resumes_once_restored() {
    run(async {
        let broker = sasl_broker(false, with_reauthentication);
        let mut consumer = alice(&broker, "SASL_PLAINTEXT", "PLAIN")
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [0]);
        broker.set_user("alice", "another");
        let error = loop {
            if let Err(error) = consumer.poll(Duration::from_secs(5)).await {
                break error;
            }
        };
        let rejected = matches!(
            &error,
            Error::Unreachable {
                source: WireError::Authentication { .. }
            }
        );
        assert!(rejected, "{error}");
        broker.set_user("alice", PASSWORD);
        produce(&broker, 0, 1);
        let records = loop {
            match consumer.poll(Duration::from_secs(5)).await {
                Ok(records) if !records.is_empty() => break records,
                _ => {}
            }
        };
        assert_eq!(offsets(&records), [1]);
    });
}

#[test]
fn reauthentication_uses_a_fresh_token_and_outlasts_a_provider_outage() {
    run(async {
        let broker = sasl_broker(false, with_reauthentication);
        let tokens = Tokens::new("token-1");
        let mut consumer = alice(&broker, "SASL_PLAINTEXT", "OAUTHBEARER")
            .token_source(tokens.clone())
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [0]);
        // The token is rotated, and the broker rejects the old one.
        broker.refuse_token("token-1");
        broker.accept_token("token-2");
        tokens.set(Ok("token-2"));
        tokio::time::sleep(LIFETIME * 2).await;
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [1]);
        tokens.set(Err("the provider is away"));
        tokio::time::sleep(LIFETIME * 2).await;
        produce(&broker, 0, 1);
        let error = poll_error(&mut consumer).await;
        assert!(
            error.is_retriable() && error.to_string().contains("the provider is away"),
            "{error}"
        );
        tokens.set(Ok("token-2"));
        assert_eq!(read(&mut consumer, 1).await, [2]);
    });
}

/// Heartbeats continue while the application is busy, so tokens must be obtained without a poll.
#[test]
fn a_member_reauthenticates_while_its_application_is_busy() {
    run(async {
        let broker = sasl_broker(true, with_reauthentication);
        let mut consumer = member(&broker, "OAUTHBEARER").await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        // This opens the connection for metadata, which the start has not needed.
        consumer
            .end_offsets([&crate::support::tp(0)])
            .await
            .unwrap();
        settle().await;
        broker.clear_requests();
        let accepted = broker.counters().connections_accepted;
        // The sleep is shorter than `max.poll.interval.ms`.
        tokio::time::sleep(LIFETIME * 4).await;
        assert!(handshakes(&broker) >= 4, "{}", handshakes(&broker));
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [1]);
        assert_eq!(broker.counters().connections_accepted, accepted);
        assert!(broker.requests_of(ApiKey::JoinGroup).is_empty());
    });
}
