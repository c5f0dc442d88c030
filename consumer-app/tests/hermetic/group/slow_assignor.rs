//! A leader whose assignor takes longer than the session timeout.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use consumer_app::TopicPartition;
use consumer_app::assign::{Assignor, Member, Range, TopicsMetadata};
use test_broker::TestBroker;
use tokio::sync::Notify;

use super::support::{Protocol, joins, manual, members, owns};
use crate::support::run;

/// An assignor that blocks its thread until the sender of `gate` is dropped.
#[derive(Debug)]
struct Slow {
    started: Arc<Notify>,
    gate: Mutex<mpsc::Receiver<()>>,
}

impl Assignor for Slow {
    fn name(&self) -> &str {
        "slow"
    }

    fn assign(&self, cluster: &TopicsMetadata, group: &[Member]) -> Vec<Vec<TopicPartition>> {
        self.started.notify_one();
        let gate = self.gate.lock().unwrap();
        let opened = gate.recv_timeout(Duration::from_secs(120));
        assert_eq!(opened, Err(mpsc::RecvTimeoutError::Disconnected));
        Range.assign(cluster, group)
    }
}

#[test]
fn the_leader_stays_in_the_group_while_its_assignor_blocks() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 2)
            .start_in_memory()
            .unwrap();
        let started = Arc::new(Notify::new());
        let (open, gate) = mpsc::channel();
        let slow: Arc<dyn Assignor> = Arc::new(Slow {
            started: Arc::clone(&started),
            gate: Mutex::new(gate),
        });
        let builder = manual(&broker, Protocol::Eager).assignors([slow]);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        started.notified().await;
        let joined = joins(&broker);

        // The paused clock does not advance by itself while the assignor runs. More than the
        // session of 45 s passes.
        for _ in 0..550 {
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        assert_eq!(members(&broker), 1);

        drop(open);
        owns(&mut consumer, 2).await;
        assert_eq!(joins(&broker), joined);
    });
}
