//! Builds the input of an assignor.

use std::sync::Arc;

use consumer_app::assign::{
    Assignor, CooperativeSticky, Member, PartitionMetadata, Subscription, TopicsMetadata,
};

use super::workload::{Group, Rebalance, topic};

pub(crate) fn input(group: Group) -> (TopicsMetadata, Vec<Member>) {
    let topics = Vec::from_iter((0..group.topics).map(|index| Arc::from(topic(index))));
    let replicas = match group.rebalance {
        Rebalance::FirstWithRacks => 2,
        Rebalance::RollingDeployment => 0,
    };
    let mut metadata = TopicsMetadata::default();
    for (first, topic) in topics.iter().enumerate() {
        let partition = |leader| PartitionMetadata::on_racks((leader..leader + replicas).map(rack));
        let partitions = (first..first + group.partitions).map(partition);
        metadata.insert(Arc::clone(topic), partitions.collect());
    }
    let members = match group.rebalance {
        Rebalance::FirstWithRacks => in_racks(group.members, &topics),
        Rebalance::RollingDeployment => in_deployment(group.members, &topics, &metadata),
    };
    (metadata, members)
}

fn in_racks(count: usize, topics: &[Arc<str>]) -> Vec<Member> {
    let in_rack = |index| {
        let mut member = member(index, topics);
        member.subscription.rack_id = Some(rack(index));
        member
    };
    (0..count).map(in_rack).collect()
}

fn in_deployment(count: usize, topics: &[Arc<str>], metadata: &TopicsMetadata) -> Vec<Member> {
    let old_topics = &topics[..topics.len() - 1];
    let before = Vec::from_iter((0..count - 1).map(|index| member(index, old_topics)));
    let deployed = |index| member(index, [topics, old_topics][index % 2]);
    let mut members = Vec::from_iter((0..count).map(deployed));
    let owned = CooperativeSticky.assign(metadata, &before);
    for (member, owned) in members.iter_mut().zip(owned) {
        member.subscription.user_data = CooperativeSticky.user_data(&owned, 1, &[]);
        member.subscription.owned_partitions = owned;
        member.subscription.generation_id = Some(1);
    }
    members
}

fn member(index: usize, topics: &[Arc<str>]) -> Member {
    let subscription = Subscription::new(topics.iter().cloned());
    Member::new(format!("m{index:05}"), subscription)
}

fn rack(index: usize) -> String {
    format!("r{}", index % 3)
}
