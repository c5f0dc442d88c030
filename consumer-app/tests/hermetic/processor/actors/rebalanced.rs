//! An actor as the rebalance listener.

use std::collections::BTreeSet;

use consumer_app::testing::Probe;
use consumer_app::{Rebalanced, TopicPartition};

use super::*;
use crate::support::tp;

/// The partitions that an actor has opened.
type Locks = Arc<Mutex<BTreeSet<TopicPartition>>>;

/// Takes a while to open or close a partition, and rejects the records of a closed one.
struct Owner {
    journal: Journal,
    locks: Locks,
    open: BTreeSet<TopicPartition>,
}

impl Actor for Owner {
    type Context = Context<Self>;
}

impl Handler<Rebalanced> for Owner {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, change: Rebalanced, _: &mut Context<Self>) -> Self::Result {
        let (partitions, is_assigned) = match change {
            Rebalanced::Assigned(partitions) => (partitions, true),
            Rebalanced::Revoked(partitions) => (partitions, false),
            other => panic!("{other:?} in a graceful rebalance"),
        };
        if is_assigned {
            for partition in &partitions {
                assert!(self.locks.lock().unwrap().insert(partition.clone()));
            }
        }
        Box::pin(sleep(SECOND).into_actor(self).map(move |(), owner, _| {
            for partition in partitions {
                if is_assigned {
                    owner.open.insert(partition);
                } else {
                    owner.open.remove(&partition);
                    owner.locks.lock().unwrap().remove(&partition);
                }
            }
        }))
    }
}

impl Handler<Delivery> for Owner {
    type Result = Handled;

    fn handle(&mut self, record: Delivery, _: &mut Context<Self>) -> Handled {
        assert!(self.open.contains(record.topic_partition()), "{record:?}");
        self.journal.add(&record);
        Ok(())
    }
}

#[test]
fn records_and_handovers_wait_for_the_reply_to_rebalanced() {
    for (key, value) in PROTOCOLS {
        run(async {
            let (broker, journal, locks) = (keyed(2, 200, 5), Journal::default(), Locks::default());
            let serve = async |from: usize, to: usize| {
                until(|| journal.len() >= from).await;
                let owner = Owner {
                    journal: journal.clone(),
                    locks: Arc::clone(&locks),
                    open: BTreeSet::new(),
                }
                .start();
                let processor = member(&broker)
                    .set(key, value)
                    .rebalance_listener(owner.clone().recipient::<Rebalanced>())
                    .processor(["t"])
                    .local()
                    .rate_limit(10, SECOND)
                    .shutdown_on(until(|| journal.len() >= to));
                let handle = processor.handle();
                processor.run_actor(owner.recipient()).await.unwrap();
                assert!(handle.metrics().succeeded > 0, "{value}");
            };
            tokio::join!(serve(0, 400), serve(20, 300));
            journal.assert_once_and_in_key_order(2, 200, 5);
            assert!(locks.lock().unwrap().is_empty(), "{value}");
        });
    }
}

#[test]
fn a_removal_from_the_group_arrives_as_lost() {
    run(async {
        let (broker, probe) = (keyed(1, 1, 1), Probe::default());
        let builder = member(&broker).rebalance_listener(probe.recipient::<Rebalanced>());
        let _service = Service::start(builder.processor(["t"]), succeed);
        assert_eq!(
            probe.next::<Rebalanced>().await,
            Rebalanced::Assigned(vec![tp(0)])
        );
        assert!(broker.expel_member("g", &broker.group("g").unwrap().members[0].member_id));
        assert_eq!(
            probe.next::<Rebalanced>().await,
            Rebalanced::Lost(vec![tp(0)])
        );
    });
}
