//! The messages that change how fetches are sized.

use actix::{Context, Handler, Message};

use super::BufferActor;
use crate::WaitingTopics;
use crate::messages::DivideBudget;

impl Handler<DivideBudget> for BufferActor {
    type Result = ();

    fn handle(&mut self, _: DivideBudget, _: &mut Context<Self>) {
        self.machine
            .sizes
            .divide_budget(WaitingTopics::new(|_| true));
    }
}

impl Message for WaitingTopics {
    type Result = ();
}

impl Handler<WaitingTopics> for BufferActor {
    type Result = ();

    fn handle(&mut self, topics: WaitingTopics, _: &mut Context<Self>) {
        self.machine.sizes.divide_budget(topics);
    }
}

#[cfg(test)]
mod tests {
    use actix::Actor;
    use actor_kit::testing::{Probe, run};
    use kafka_types::TopicPartition;

    use super::*;
    use crate::messages::{Assign, AssignmentChanged, Granted, Reserve};
    use crate::{Candidate, Lane, Memory, Neighbours, NodeId, SharedState, Start};

    /// The bytes that the first request allows each partition, with 64 MiB of memory and fetches of
    /// at most 1 MiB.
    async fn fetch_sizes(partitions: i32) -> Vec<i32> {
        let planner = Probe::default();
        let neighbours = Neighbours {
            granted: planner.recipient(),
            read_from: planner.recipient(),
            assignment: vec![planner.recipient()],
            look_up: planner.recipient(),
            look_up_committed: None,
            metadata_stale: planner.recipient(),
        };
        let config = crate::machine::tests::config();
        let (memory, shared) = (Memory::new(config.buffer_memory), SharedState::default());
        let buffer = BufferActor::new(config, 1, memory, shared, neighbours).start();
        buffer.send(DivideBudget::default()).await.unwrap();
        let wanted =
            (0..partitions).map(|index| (TopicPartition::new("t", index), Start::Offset(0)));
        buffer.send(Assign(wanted.collect())).await.unwrap();
        let added = planner.next::<AssignmentChanged>().await.added.into_iter();
        let candidates = added.map(|(partition, _)| Candidate {
            partition,
            leader_epoch: 0,
        });
        let offer = Reserve {
            node: NodeId(1),
            lane: Lane::Session,
            plan: 1,
            candidates: candidates.collect(),
            refused: false,
        };
        buffer.send(offer).await.unwrap();
        let grant = planner.next::<Granted>().await.grant;
        grant.asks.iter().map(|ask| ask.max_bytes).collect()
    }

    #[test]
    fn divided_budget_holds_four_fetches_of_each_partition_up_to_the_configured_size() {
        run(async {
            assert_eq!(fetch_sizes(64).await, [256 << 10; 64]);
            assert_eq!(fetch_sizes(2).await, [1 << 20; 2]);
        });
    }
}
