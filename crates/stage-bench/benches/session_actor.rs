//! The cost of building requests and handling responses in a fetch session (KIP-227) of 1,000
//! partitions, in ns per partition. The measured times are lower quartiles on an AMD EPYC under
//! other load, and each budget is about 1.5 times its measurement.
//!
//! | stage | work | measured | budget |
//! |---|---|---|---|
//! | full request | the session's first request, which lists all partitions | 49 | 77 |
//! | diff of 10 moved | an incremental request after ten partitions returned data | 0.21 | 0.32 |
//! | diff of none moved | an incremental request after an empty long poll | 0.05 | 0.08 |
//! | diff of 10 moved, not known which | an incremental request after an unused grant or a metadata change | 4.8 | 7.2 |
//! | answer of 10 | a response that lists ten partitions | 0.035 | 0.06 |

use std::sync::Arc;
use std::time::Instant;

use buffer_actor::{
    Ask, Changes, Derived, FetchEpoch, Grant, Lane, MaxWait, NodeId, PartitionId, TicketId,
};
use session_actor::fetch_session::{AnswerHead, FetchSession, Plan, Verdict};
use session_actor::{Located, PartitionTable, Topic};
use stage_bench::Per;
use uuid::Uuid;

const PARTITIONS: u64 = 1000;

/// The number of partitions that returned data since the previous request.
const MOVED: usize = 10;

/// A fetch session and the grant from which it builds requests.
struct World {
    session: FetchSession,
    table: Arc<PartitionTable>,
    grant: Grant,
    now: Instant,
}

impl World {
    /// Creates 10 topics of 100 partitions at offset 0, before the session is established.
    fn new() -> Self {
        let mut table = PartitionTable::default();
        let mut asks = Vec::new();
        for slot in 0..PARTITIONS as u32 {
            let (topic, index) = (slot / 100, slot % 100);
            let partition = PartitionId::new(slot, 1);
            table.insert(Located {
                partition,
                topic: Arc::new(Topic {
                    name: format!("topic {topic}").into(),
                    id: Uuid::from_u128(u128::from(topic) + 1),
                }),
                index: index as i32,
            });
            asks.push(Ask {
                partition,
                epoch: FetchEpoch(1),
                offset: 0,
                leader_epoch: 5,
                max_bytes: 1 << 20,
                parked: false,
                served: 0,
            });
        }
        Self {
            session: FetchSession::incremental(),
            table: Arc::new(table),
            grant: Grant {
                ticket: TicketId(1),
                node: NodeId(1),
                lane: Lane::Session,
                plan: 1,
                max_wait: MaxWait::Full,
                max_bytes: 50 << 20,
                reserved: 51 << 20,
                asks: Arc::new(asks),
                changes: Derived(None),
            },
            now: now(),
        }
    }

    /// Creates an established session that contains all partitions.
    fn live() -> Self {
        let mut world = Self::new();
        world.build();
        world.receive(PARTITIONS as usize);
        world
    }

    fn build(&mut self) -> Plan {
        self.session.build(self.now, &self.grant, &self.table, true)
    }

    /// Handles a response that lists the first `mentioned` partitions.
    fn receive(&mut self, mentioned: usize) {
        let head = AnswerHead {
            error_code: 0,
            session_id: 7,
            throttled: false,
        };
        let partitions = self
            .grant
            .asks
            .iter()
            .take(mentioned)
            .map(|ask| Some(ask.partition));
        let verdict = self.session.receive(self.now, head, partitions);
        assert_eq!(verdict, Verdict::Accepted);
    }

    /// Issues the next grant, in which the first `moved` partitions have advanced.
    fn advance(&mut self, moved: usize) {
        let asks = Arc::make_mut(&mut self.grant.asks);
        for ask in asks.iter_mut().take(moved) {
            ask.offset += 1;
        }
        self.grant.changes = Derived(Some(Changes {
            since: self.grant.ticket,
            asks: asks[..moved].to_vec(),
            gone: Vec::new(),
        }));
        self.grant.ticket.0 += 1;
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the benchmark needs a start time"
)]
fn now() -> Instant {
    Instant::now()
}

fn main() {
    stage_bench::run("session-actor", |stages| {
        let per = Per::partition(PARTITIONS);
        // The budget is 77 ns per partition.
        stages.add("full request", per, World::new, World::build);
        let live = |moved| {
            let mut world = World::live();
            world.advance(moved);
            world
        };
        let moved = move || live(MOVED);
        let plan = |world: &mut World| {
            let plan = world.build();
            assert_eq!(plan.named.len(), MOVED);
            plan
        };
        // The budget is 0.32 ns per partition.
        stages.add("diff of 10 moved", per, moved, plan);
        // The budget is 0.08 ns per partition.
        stages.add("diff of none moved", per, move || live(0), World::build);
        let unknown = move || {
            let mut world = moved();
            world.grant.changes = Derived(None);
            world
        };
        // The budget is 7.2 ns per partition.
        stages.add("diff of 10 moved, not known which", per, unknown, plan);
        let in_flight = || {
            let mut world = moved();
            world.build();
            world
        };
        // The budget is 0.06 ns per partition.
        stages.add("answer of 10", per, in_flight, |world| world.receive(MOVED));
    });
}
