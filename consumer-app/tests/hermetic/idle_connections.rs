//! Idle connections, which the consumer closes itself or a middlebox drops silently.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::connect::{Connect, ConnectFuture};
use test_broker::TestBroker;
use tokio::time::Instant;

use crate::support::pipes::{Operation, Pipe, cuttable};
use crate::support::traffic::sessions;
use crate::support::{broker, builder, produce, read, run, tp};

/// A middlebox that silently drops a connection on which the client has written nothing for
/// `limit`.
struct Middlebox {
    broker: TestBroker,
    limit: Duration,
}

impl Connect for Middlebox {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let inner = Pipe::new(&self.broker).connect(host, port).await?;
            let (limit, mut written, mut is_cut) = (self.limit, Instant::now(), false);
            Ok(cuttable(inner, move |operation| {
                if operation == Operation::Write {
                    is_cut |= written.elapsed() > limit;
                    written = Instant::now();
                }
                is_cut
            }))
        })
    }
}

#[test]
fn idle_connections_are_closed_before_a_middlebox_drops_them() {
    run(async {
        let broker = broker(1);
        let mut consumer = builder(&broker)
            .set("connections.max.idle.ms", "5000")
            // The lookups for a paused partition would keep opening a connection.
            .set("lag.refresh.interval.ms", "-1")
            .connector(Arc::new(Middlebox {
                broker: broker.clone(),
                limit: Duration::from_secs(6),
            }))
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        for round in 1..=10 {
            consumer.pause([&tp(0)]).await.unwrap();
            tokio::time::sleep(Duration::from_secs(20)).await;
            assert_eq!(broker.counters().connections_open, 0, "{round}");
            produce(&broker, 0, 1);
            consumer.resume([&tp(0)]).await.unwrap();
            let begun = Instant::now();
            assert_eq!(read(&mut consumer, 1).await, [round]);
            assert!(begun.elapsed() <= Duration::from_millis(5));
        }
        assert_eq!(sessions(&broker)[&1].ids.len(), 1);
    });
}

/// If `connections.max.idle.ms` exceeds the middlebox's limit, only the first request after an idle
/// period is lost.
#[test]
fn a_silently_dropped_connection_costs_one_request_timeout() {
    run(async {
        let broker = broker(1);
        let mut consumer = builder(&broker)
            .set("request.timeout.ms", "3000")
            .connector(Arc::new(Middlebox {
                broker: broker.clone(),
                limit: Duration::from_secs(5),
            }))
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        for round in 1..=10 {
            consumer.pause([&tp(0)]).await.unwrap();
            tokio::time::sleep(Duration::from_secs(20)).await;
            produce(&broker, 0, 1);
            consumer.resume([&tp(0)]).await.unwrap();
            let begun = Instant::now();
            // The consumer recovers without returning an error.
            assert_eq!(read(&mut consumer, 1).await, [round]);
            assert!(
                begun.elapsed() <= Duration::from_millis(3200),
                "{:?}",
                begun.elapsed()
            );
        }
    });
}
