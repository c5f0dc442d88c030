//! A property test of a shortcut for building incremental Fetch requests. Comparing only the
//! partitions that changed since the previous grant must produce the same request as comparing all
//! partitions with the session.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const PARTITIONS: i32 = 4;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The next grant fetches the partition at this offset.
    Ask(i32, i64),
    /// The next grant fetches the partition under a new fetch epoch.
    Renew(i32),
    /// The next grant parks the partition.
    Park(i32),
    /// The next grant omits the partition.
    Leave(i32),
    /// The partition's topic is recreated.
    Recreate(i32),
    /// A request is built, and its response reports this high watermark for the partition.
    Fetch(i32, i64),
    /// The buffer issues a grant from which no request is built. The next grant then lists its
    /// differences from a grant that the session never saw.
    Abandon,
    /// A touch keeps the session alive between two grants.
    Touch,
    /// A response is lost.
    Lose,
}

fn step() -> impl Strategy<Value = Step> {
    let partition = || 0..PARTITIONS;
    prop_oneof![
        4 => (partition(), 0..20_i64).prop_map(|(partition, offset)| Step::Ask(partition, offset)),
        1 => partition().prop_map(Step::Renew),
        2 => partition().prop_map(Step::Park),
        1 => partition().prop_map(Step::Leave),
        1 => partition().prop_map(Step::Recreate),
        6 => (partition(), 0..20_i64).prop_map(|(partition, high)| Step::Fetch(partition, high)),
        1 => Just(Step::Abandon),
        1 => Just(Step::Touch),
        1 => Just(Step::Lose),
    ]
}

/// A model of the buffer. It holds the partitions of the next grant, and tracks which of them may
/// have changed since the previous grant.
struct Buffer {
    asks: BTreeMap<i32, Ask>,
    visited: BTreeSet<i32>,
    since: Option<TicketId>,
    epoch: u64,
}

impl Buffer {
    fn ask(&mut self, partition: i32) -> &mut Ask {
        self.visited.insert(partition);
        let ask = self.asks.entry(partition);
        ask.or_insert_with(|| super::ask(partition, 0))
    }

    fn grant(&mut self, world: &mut World) -> Grant {
        let visited = std::mem::take(&mut self.visited);
        let asks: Vec<Ask> = self.asks.values().copied().collect();
        let (named, gone): (Vec<i32>, Vec<i32>) = visited
            .into_iter()
            .partition(|partition| self.asks.contains_key(partition));
        let changes = self.since.map(|since| Changes {
            since,
            asks: named.iter().map(|partition| self.asks[partition]).collect(),
            gone: gone.into_iter().map(id).collect(),
        });
        let grant = world.grant(&asks, changes);
        self.since = Some(grant.ticket);
        grant
    }
}

/// Returns the contents of a request in a form that compares equal regardless of the order of its
/// partitions.
fn contents(plan: &Plan) -> impl PartialEq + std::fmt::Debug + use<> {
    let named = plan.named.iter();
    let named: BTreeMap<_, _> = named
        .map(|named| ((named.topic.id, named.index), named.sent))
        .collect();
    let forgotten: BTreeSet<_> = plan
        .forgotten
        .iter()
        .map(|gone| (gone.topic.id, gone.index))
        .collect();
    (session(plan), plan.topic_ids, named, forgotten)
}

proptest! {
    #[test]
    fn building_a_fetch_request_from_only_the_changed_partitions_gives_the_same_result_as_a_full_scan(
        steps in proptest::collection::vec(step(), 1..60)
    ) {
        let mut world = World::new(FetchSession::incremental());
        for partition in 0..PARTITIONS {
            world.locate(id(partition), T[0], partition);
        }
        let mut oracle = FetchSession::incremental();
        let mut buffer = Buffer {
            asks: (0..PARTITIONS).map(|partition| (partition, ask(partition, 0))).collect(),
            visited: BTreeSet::new(),
            since: None,
            epoch: 1,
        };
        for step in steps {
            match step {
                Step::Ask(partition, offset) => {
                    let ask = buffer.ask(partition);
                    (ask.offset, ask.parked) = (offset, false);
                }
                Step::Renew(partition) => {
                    buffer.epoch += 1;
                    buffer.ask(partition).epoch = FetchEpoch(buffer.epoch);
                }
                Step::Park(partition) => buffer.ask(partition).parked = true,
                Step::Leave(partition) => {
                    buffer.visited.insert(partition);
                    buffer.asks.remove(&partition);
                }
                Step::Recreate(partition) => {
                    world.locate(id(partition), T[0] + buffer.epoch as u8, partition);
                }
                Step::Fetch(partition, high) => {
                    let grant = buffer.grant(&mut world);
                    let plan = world.session.build(world.now, &grant, &world.table, true);
                    let whole = Grant { changes: Derived(None), ..grant };
                    let expected = oracle.build(world.now, &whole, &world.table, true);
                    prop_assert_eq!(contents(&plan), contents(&expected));
                    let all: Vec<_> = plan.named.iter().map(|named| Some(id(named.index))).collect();
                    for session in [&mut world.session, &mut oracle] {
                        session.receive(world.now, head(123), all.clone());
                        session.observe(id(partition), watermarks(high));
                    }
                    prop_assert_eq!(world.session.untold(), oracle.untold());
                    prop_assert_eq!(world.session.len(), oracle.len());
                }
                Step::Abandon => {
                    buffer.grant(&mut world);
                }
                Step::Touch => {
                    let plans = [world.session.touch(), oracle.touch()];
                    prop_assert_eq!(&plans[0], &plans[1]);
                    if plans[0].is_some() {
                        for session in [&mut world.session, &mut oracle] {
                            session.receive(world.now, head(123), []);
                        }
                    }
                }
                Step::Lose => {
                    world.session.lost();
                    oracle.lost();
                }
            }
        }
    }
}
