//! How many partitions each member of a share group is assigned. Kafka's choice of partitions
//! depends on hashes, so the cases compare only counts.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use kafka_protocol::messages::ShareGroupHeartbeatRequest;

use super::group::Group;
use crate::engine::{Pair, Side};
use crate::requests::share::heartbeat;

const TOPIC: &str = "share-assignment";
const OTHER: &str = "share-assignment-other";

type Partition = (uuid::Uuid, i32);

#[derive(Default)]
struct Member {
    epoch: i32,
    assigned: BTreeSet<Partition>,
}

/// The members of the group on one of the brokers.
#[derive(Default)]
struct Members(BTreeMap<&'static str, Member>);

#[derive(Clone, Copy, Debug)]
enum Change {
    /// A member joins, or changes its subscription.
    Subscribe(&'static str, &'static [&'static str]),
    Leave(&'static str),
}

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    use Change::{Leave, Subscribe};

    let group = Group::configure(pair, "assignment", &[]).await?;
    let (pair, id) = (group.pair, group.id);
    pair.create(TOPIC, &[&[1][..]; 4]).await?;
    pair.create(OTHER, &[&[1][..]; 2]).await?;
    // Kafka assigns a partition only once it has initialized its state.
    let join = heartbeat(&id, "a", 0, Some(&[TOPIC, OTHER]));
    pair.real
        .wait_until(1, &join, 1, |response| {
            let assignment = response.assignment.as_ref();
            assignment.is_some_and(|all| all.topic_partitions.len() == 2)
        })
        .await?;
    let changes = [
        Subscribe("a", &[TOPIC, OTHER]),
        Subscribe("b", &[TOPIC, OTHER]),
        Subscribe("a", &[TOPIC]),
        Subscribe("b", &[TOPIC]),
        Subscribe("c", &[TOPIC]),
        Subscribe("d", &[TOPIC]),
        Subscribe("d", &[]),
        Subscribe("c", &[]),
        Leave("b"),
        Leave("c"),
        Leave("d"),
        Subscribe("a", &[OTHER]),
        Subscribe("b", &[OTHER]),
        Subscribe("c", &[OTHER]),
        Subscribe("d", &[OTHER]),
    ];
    let (mut real, mut ours) = (Members::default(), Members::default());
    for (step, change) in changes.into_iter().enumerate() {
        real.apply(&mut pair.real, &id, change).await?;
        ours.apply(&mut pair.ours, &id, change).await?;
        let case = format!("step {step}, {change:?}");
        pair.compare_fact::<ShareGroupHeartbeatRequest>(&case, 1, real.counts(), ours.counts());
    }
    Ok(())
}

impl Members {
    /// Makes a change, and lets every member fetch its new assignment.
    async fn apply(&mut self, side: &mut Side, group: &str, change: Change) -> Result<()> {
        match change {
            Change::Subscribe(id, topics) => {
                let member = self.0.entry(id).or_default();
                let request = heartbeat(group, id, member.epoch, Some(topics));
                member.send(side, &request).await?;
            }
            Change::Leave(id) => {
                let mut member = self.0.remove(id).unwrap_or_default();
                member.send(side, &heartbeat(group, id, -1, None)).await?;
            }
        }
        for (id, member) in &mut self.0 {
            let request = heartbeat(group, id, member.epoch, None);
            member.send(side, &request).await?;
        }
        Ok(())
    }

    fn counts(&self) -> String {
        let mut partitions: Vec<_> = self.0.values().map(|it| it.assigned.len()).collect();
        partitions.sort_unstable();
        let mut members = BTreeMap::<Partition, usize>::new();
        for partition in self.0.values().flat_map(|member| &member.assigned) {
            *members.entry(*partition).or_default() += 1;
        }
        let mut members: Vec<_> = members.into_values().collect();
        members.sort_unstable();
        let idle = self.0.iter().filter(|(_, it)| it.assigned.is_empty());
        let idle: Vec<_> = idle.map(|(id, _)| id).collect();
        format!(
            "partitions per member {partitions:?}, members per partition {members:?}, idle {idle:?}"
        )
    }
}

impl Member {
    async fn send(&mut self, side: &mut Side, request: &ShareGroupHeartbeatRequest) -> Result<()> {
        let received = side.call(1, request, 1).await?;
        let response = received.response.map_err(anyhow::Error::msg)?;
        ensure!(response.error_code == 0, "{response:?}");
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assigned.clear();
            for topic in assignment.topic_partitions {
                let partitions = topic.partitions.iter();
                self.assigned
                    .extend(partitions.map(|index| (topic.topic_id, *index)));
            }
        }
        Ok(())
    }
}
