//! The cost of the group leader's assignment for 200 members and 1,000 partitions, in ns per
//! partition. The measured times are lower quartiles on an AMD EPYC under other load, and each
//! budget is about 1.5 times its measurement.
//!
//! | assignor | new group: measured | budget | one member replaced: measured | budget |
//! |---|---|---|---|---|
//! | range | 67 | 100 | 72 | 108 |
//! | roundrobin | 46 | 70 | 51 | 77 |
//! | sticky | 120 | 180 | 220 | 330 |
//! | cooperative-sticky | 120 | 180 | 205 | 310 |

use coordinator_actor::assign::{
    Assignor, CooperativeSticky, Member, PartitionMetadata, Range, RoundRobin, Sticky,
    Subscription, TopicsMetadata,
};
use record_batch::TopicPartition;
use stage_bench::{Per, Stages};

const MEMBERS: usize = 200;
const TOPICS: usize = 10;
const PARTITIONS: usize = 1000;

fn topics() -> impl Iterator<Item = String> {
    (0..TOPICS).map(|n| format!("topic {n}"))
}

fn cluster() -> TopicsMetadata {
    let mut cluster = TopicsMetadata::default();
    for topic in topics() {
        cluster.insert(
            topic.as_str(),
            vec![PartitionMetadata::default(); PARTITIONS / TOPICS],
        );
    }
    cluster
}

/// A member of an eager group, whose subscription lists the partitions that it `owned`.
fn member(n: usize, assignor: &dyn Assignor, owned: &[TopicPartition]) -> Member {
    let topics: Vec<String> = topics().collect();
    let mut subscription = Subscription::new(topics.iter().map(String::as_str));
    subscription.user_data = assignor.user_data(owned, 1, &[]);
    subscription.owned_partitions = owned.to_vec();
    subscription.generation_id = Some(1);
    Member::new(format!("member {n:03}"), subscription)
}

/// A group without a previous assignment.
fn new_group(assignor: &dyn Assignor) -> Vec<Member> {
    (0..MEMBERS).map(|n| member(n, assignor, &[])).collect()
}

/// An assigned group in which a new member has replaced an old one.
fn changed_group(assignor: &dyn Assignor) -> Vec<Member> {
    let assigned = assignor.assign(&cluster(), &new_group(assignor));
    let owners = assigned.iter().enumerate();
    let mut group: Vec<Member> = owners
        .map(|(n, owned)| member(n, assignor, owned))
        .collect();
    group[0] = member(MEMBERS, assignor, &[]);
    group
}

fn bench(stages: &mut Stages, assignor: &dyn Assignor) {
    let cluster = cluster();
    let name = assignor.name();
    let per = Per::partition(PARTITIONS as u64);
    stages.add(
        &format!("{name}, new group"),
        per,
        || new_group(assignor),
        |group| assignor.assign(&cluster, group),
    );
    stages.add(
        &format!("{name}, one member replaced"),
        per,
        || changed_group(assignor),
        |group| assignor.assign(&cluster, group),
    );
}

fn main() {
    stage_bench::run("coordinator-actor", |stages| {
        // The budgets are 100 and 108 ns per partition.
        bench(stages, &Range);
        // The budgets are 70 and 77 ns per partition.
        bench(stages, &RoundRobin);
        // The budgets are 180 and 330 ns per partition.
        bench(stages, &Sticky);
        // The budgets are 180 and 310 ns per partition.
        bench(stages, &CooperativeSticky);
    });
}
