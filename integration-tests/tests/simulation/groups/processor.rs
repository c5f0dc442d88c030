//! A group of processors, while operators and brokers change the cluster under it. See [`ProcessorChecker`] for what must hold at
//! all times, and [`director`] for the phases of a run.

mod broker;
mod controls;
mod director;
mod handle;
mod handler;
mod letters;
mod listener;
mod member;
mod operator;
mod workload;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::TopicPartition;
use consumer_app::processor::ProcessorHandle;

use self::controls::Controls;
pub(super) use self::controls::SITUATIONS;
pub(super) use self::member::{RESTART_DELAY, is_caused_by_outage, shutdown_limit};
use self::workload::Sizes;
use super::{Setup, millis};
use crate::checker::log::Reset;
use crate::checker::processor::ProcessorChecker;
use crate::seeds::Outcome;

type Group = super::Group<ProcessorChecker>;

/// The processed topics and their partition counts.
const TOPICS: [(&str, i32); 2] = [("t", 6), ("u", 2)];
/// The processor's dead-letter topic, and that of the second route.
const DEAD_LETTERS: [&str; 2] = ["dead", "dead-u"];

/// Most of a run's CPU time is spent per tick.
pub(super) const TICK: Duration = Duration::from_millis(10);

/// The level of faults in a run. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    /// Handlers are slow or fail, and nothing else.
    None,
    /// Members join and close, leaders move, quotas apply, and whatever the [`Plan`] adds.
    Graceful,
    /// Members crash and are cut off, and requests fail.
    Faults,
}

/// The scenario that a seed selects.
#[derive(Clone, Copy, Debug)]
struct Plan {
    trouble: Trouble,
    reset: Reset,
    controls: Controls,
    sizes: Sizes,
    /// An operator deletes records, and resets or removes the offsets of the empty group.
    changes_offsets: bool,
    deletes_topics: bool,
    /// The brokers support OffsetCommit v10, which names topics by id.
    commits_by_id: bool,
    listeners_seek: bool,
    has_stuck_partitions: bool,
}

impl Plan {
    fn of(seed: u64) -> Self {
        // Twelve consecutive seeds combine each level with each protocol.
        let trouble = match seed / 3 % 4 {
            0 | 1 => Trouble::Faults,
            2 => Trouble::Graceful,
            _ => Trouble::None,
        };
        let sometimes = |percent| trouble > Trouble::None && fastrand::u8(..100) < percent;
        let controls = Controls::of(seed, trouble);
        Self {
            trouble,
            reset: if fastrand::u8(..3) == 0 {
                Reset::Latest
            } else {
                Reset::Earliest
            },
            controls,
            sizes: Sizes::random(),
            changes_offsets: sometimes(50),
            deletes_topics: sometimes(40),
            commits_by_id: fastrand::bool(),
            listeners_seek: sometimes(40),
            // A sink has one destination, so an outage concerns all of its partitions.
            has_stuck_partitions: sometimes(50) && !controls.is_sink(),
        }
    }
}

/// The part of a run in which a processor starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Service,
    /// A sink has limits that it never reaches, and no other control.
    Flush,
    /// The processor runs `until_end`, and is not restarted.
    Job,
}

/// The service that the handlers call, and what else the director shares with the members.
#[derive(Default)]
struct Dependency {
    outages: BTreeMap<TopicPartition, Keys>,
    /// All calls fail until this time.
    down_until: Duration,
    /// No call is slow, or fails except by an outage or by its record.
    is_fast: bool,
    phase: Phase,
    /// Of the processor that has started last.
    handle: Option<ProcessorHandle>,
}

/// The keys of a partition that an outage affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Keys {
    All,
    One(i64),
}

impl Dependency {
    fn is_down(&self, partition: &TopicPartition, key: i64) -> bool {
        let keys = self.outages.get(partition);
        keys.is_some_and(|keys| [Keys::All, Keys::One(key)].contains(keys))
    }
}

pub(super) fn simulate(seed: u64) -> Outcome {
    let plan = Plan::of(seed);
    let setup = Setup::of(seed, plan.trouble < Trouble::Faults, TICK);
    let checker = ProcessorChecker::new(&partitions(), plan.reset, setup.is_graceful);
    let dependency = Arc::<Mutex<Dependency>>::default();
    let called = Arc::clone(&dependency);
    super::simulate(
        setup,
        checker,
        async move |group: &Group, slot: usize, name: &str| {
            member::run(group, plan, &called, slot, name).await
        },
        async move |group, net| director::direct(group, net, plan, dependency).await,
    )
}

fn partitions() -> Vec<TopicPartition> {
    let of_topic = |(topic, count)| (0..count).map(move |index| TopicPartition::new(topic, index));
    TOPICS.into_iter().flat_map(of_topic).collect()
}

/// Between one and all partitions.
fn some_partitions() -> Vec<TopicPartition> {
    let mut partitions = partitions();
    fastrand::shuffle(&mut partitions);
    partitions.truncate(fastrand::usize(1..=partitions.len()));
    partitions
}
