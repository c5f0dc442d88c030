//! The cost of the buffer's decisions for a node that leads 1,000 partitions, in ns per partition.
//! The measured times are lower quartiles on an AMD EPYC under other load, and each budget is about
//! 1.5 times its measurement.
//!
//! | stage | work | measured | budget |
//! |---|---|---|---|
//! | reserve and grant | an idle lane is granted custody of all partitions, unchanged since its previous request | 0.13 | 0.2 |
//! | reply without data | custody returns after an empty long poll | 0.07 | 0.11 |
//! | reply with data of all | every fetch position advances and its data is queued | 33 | 50 |
//! | take of all | the reader leases one completed fetch of each partition | 10 | 16 |

use std::time::{Duration, Instant};

use buffer_actor::machine::{BufferMachine, Effects};
use buffer_actor::{
    Backoff, BufferConfig, Candidate, Candidates, Effect, Fetched, Flaw, Grant, Lane, NodeId,
    Outcome, PartitionId, PartitionReply, Policy, ResetPolicy, Start, TakeId, TakeRequest,
};
use record_batch::TopicPartition;
use stage_bench::Per;

const PARTITIONS: u64 = 1000;
const NODE: NodeId = NodeId(1);

/// The size of each partition's data in a response.
const BYTES: u32 = 1000;

fn config() -> BufferConfig {
    BufferConfig {
        buffer_memory: 64 << 20,
        fetch_min_bytes: 1,
        fetch_max_bytes: 50 << 20,
        max_partition_fetch_bytes: 1 << 20,
        retry: Backoff {
            base: Duration::from_millis(100),
            max: Duration::from_secs(1),
        },
        request_timeout: Duration::from_secs(30),
        metadata_max_age: Duration::from_secs(300),
        unasked_limit: Duration::from_secs(31),
        reset: ResetPolicy::Earliest,
        policy: Policy::ReadAhead,
    }
}

/// A buffer whose partitions are at offset 0, all led by one node.
struct World {
    machine: BufferMachine<()>,
    candidates: Candidates,
    now: Instant,
    effects: Effects<()>,
    takes: u64,
}

impl World {
    fn new() -> Self {
        let mut machine = BufferMachine::new(config(), 1);
        let mut effects = Vec::new();
        let wanted = (0..PARTITIONS as i32)
            .map(|index| (TopicPartition::new("orders", index), Start::Offset(0)));
        let now = now();
        machine.assign(now, wanted, &mut effects);
        let assigned: Vec<PartitionId> = machine.assignment().map(|(id, _)| id).collect();
        let candidate = |partition| Candidate {
            partition,
            leader_epoch: 5,
        };
        let mut world = Self {
            machine,
            candidates: assigned.into_iter().map(candidate).collect(),
            now,
            effects,
            takes: 0,
        };
        world.effects.clear();
        world
    }

    /// Offers the node's session lane, and returns the grant.
    fn reserve(&mut self) -> Grant {
        let candidates = Candidates::clone(&self.candidates);
        self.machine
            .reserve(NODE, Lane::Session, 1, candidates, false, &mut self.effects);
        self.effects.drain(..).find_map(granted).expect("a grant")
    }

    fn done(&mut self, grant: &Grant, replies: Vec<PartitionReply<()>>) -> usize {
        let received = replies.len() as u64 * u64::from(BYTES);
        self.machine.done(
            self.now,
            grant.ticket,
            Outcome::Reply(replies),
            received,
            &mut self.effects,
        );
        self.effects.drain(..).count()
    }

    /// Takes all buffered data, as a reader that has consumed its previous leases.
    fn take(&mut self) -> usize {
        self.takes += 1;
        let request = TakeRequest {
            id: TakeId(self.takes),
            received: u64::MAX,
            holding: Vec::new(),
            returned: Vec::new(),
            until: None,
        };
        self.machine.take(self.now, request, &mut self.effects);
        self.effects.drain(..).count()
    }
}

fn granted(effect: Effect<()>) -> Option<Grant> {
    match effect {
        Effect::Granted(grant) => Some(grant),
        _ => None,
    }
}

/// Builds responses with data for the first `count` partitions of `grant`.
fn replies(grant: &Grant, count: usize) -> Vec<PartitionReply<()>> {
    let requested = grant.asks.iter().take(count);
    let reply = requested.map(|ask| PartitionReply {
        partition: ask.partition,
        epoch: ask.epoch,
        error_code: 0,
        high_watermark: ask.offset + 10,
        last_stable_offset: ask.offset + 10,
        log_start_offset: 0,
        preferred_replica: None,
        diverging: None,
        fetched: Some(Fetched {
            bytes: BYTES,
            next_offset: ask.offset + 10,
            leader_epoch: Some(5),
            largest_batch: BYTES,
            flaw: Flaw::None,
            data: (),
        }),
    });
    reply.collect()
}

#[expect(
    clippy::disallowed_methods,
    reason = "the benchmark needs a start time"
)]
fn now() -> Instant {
    Instant::now()
}

fn main() {
    stage_bench::run("buffer-actor", |stages| {
        // The budget is 0.2 ns per partition.
        stages.add(
            "reserve and grant",
            Per::partition(PARTITIONS),
            || {
                // The node has already completed one empty long poll.
                let mut world = World::new();
                let grant = world.reserve();
                world.done(&grant, Vec::new());
                world
            },
            |world| world.reserve().asks.len(),
        );
        let in_flight = |data| {
            let mut world = World::new();
            let grant = world.reserve();
            let replies = replies(&grant, data);
            (world, grant, replies)
        };
        // The budget is 0.11 ns per partition.
        stages.add(
            "reply without data",
            Per::partition(PARTITIONS),
            || in_flight(0),
            |(world, grant, replies)| world.done(grant, std::mem::take(replies)),
        );
        // The budget is 50 ns per partition.
        stages.add(
            "reply with data of all",
            Per::partition(PARTITIONS),
            || in_flight(PARTITIONS as usize),
            |(world, grant, replies)| world.done(grant, std::mem::take(replies)),
        );
        let buffered = || {
            let (mut world, grant, replies) = in_flight(PARTITIONS as usize);
            world.done(&grant, replies);
            world
        };
        // The budget is 16 ns per partition.
        stages.add(
            "take of all",
            Per::partition(PARTITIONS),
            buffered,
            World::take,
        );
    });
}
