//! Members of one group that come and go, crash and are cut off, while records are produced: no record is lost, and none comes
//! twice that was committed. See [`GroupChecker`] for poll loops, and [`processor`] for processors.

mod churn;
mod member;
mod processor;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use self::member::{Members, State};
use crate::checker::Checker;
use crate::checker::group::GroupChecker;
use crate::network::Cuts;
use crate::seeds::{self, Outcome};
use crate::world::{Net, TICK, World};

const NODES: i32 = 2;
const PARTITIONS: i32 = 8;
const GROUP: &str = "g";
const TOPIC: &str = "t";

/// The most members at a time.
const MEMBERS: usize = 6;

/// A member that was not heard of for so long is out: the shortest that brokers allow by default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// How long members come and go, and records are produced.
const CHURN: Duration = Duration::from_secs(20);

/// Within this time after the last fault everything must have been read.
const LIMIT: Duration = Duration::from_secs(90);

/// How a group divides its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Range,
    CooperativeSticky,
    /// KIP-848.
    Consumer,
}

/// What is simulated; the seed says it.
#[derive(Clone, Copy, Debug)]
struct Setup {
    seed: u64,
    protocol: Protocol,
    /// Members close, and commit what they give back; nobody crashes and nobody is cut off.
    in_order: bool,
    tick: Duration,
}

impl Setup {
    fn of(seed: u64, in_order: bool, tick: Duration) -> Self {
        let protocols = [
            Protocol::Range,
            Protocol::CooperativeSticky,
            Protocol::Consumer,
        ];
        let protocol = usize::try_from(seed % 3).map_or(Protocol::Range, |index| protocols[index]);
        Self {
            seed,
            protocol,
            in_order,
            tick,
        }
    }
}

/// What members and director share.
struct Group<C = GroupChecker> {
    setup: Setup,
    cuts: Cuts,
    members: Rc<RefCell<Members>>,
    checker: Arc<Mutex<C>>,
}

impl<C> Clone for Group<C> {
    fn clone(&self) -> Self {
        Self {
            setup: self.setup,
            cuts: self.cuts.clone(),
            members: Rc::clone(&self.members),
            checker: Arc::clone(&self.checker),
        }
    }
}

impl<C> Group<C> {
    fn checker(&self) -> MutexGuard<'_, C> {
        lock(&self.checker)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `director`, and `member` with its slot and name whenever the director starts one.
fn simulate<C: Checker + 'static>(
    setup: Setup,
    checker: C,
    member: impl AsyncFn(&Group<C>, usize, &str) -> turmoil::Result + Clone + 'static,
    director: impl AsyncFnOnce(Group<C>, Net) -> turmoil::Result + 'static,
) -> Outcome {
    let mut world = World::new(setup.seed, NODES, setup.tick);
    let net = world.net();
    let group = Group {
        setup,
        cuts: net.cuts.clone(),
        members: Rc::default(),
        checker: Arc::new(Mutex::new(checker)),
    };
    for slot in 0..MEMBERS {
        let (group, member) = (group.clone(), member.clone());
        world.host(&member::host_of(slot), move || {
            let (group, member) = (group.clone(), member.clone());
            async move {
                let name = group.members.borrow_mut().start(slot);
                if let Some(name) = name {
                    member(&group, slot, &name).await?;
                    group.members.borrow_mut().states[slot] = State::Free;
                }
                Ok(())
            }
        });
    }
    let directed = group.clone();
    let ran = world.run(async move { director(directed, net).await });
    let mut journal = std::mem::take(group.checker().journal());
    if let Err(error) = ran {
        journal.violation(format_args!("{setup:?}: {error}"));
    }
    journal.into_outcome()
}

#[test]
fn b144_groups_lose_nothing_whoever_comes_goes_crashes_or_is_cut_off() {
    seeds::each("b144_groups", 120, |seed| {
        // Every third seed of each protocol is in order.
        let setup = Setup::of(seed, seed % 9 >= 6, TICK);
        let checker = GroupChecker::new(PARTITIONS as usize, setup.in_order);
        simulate(setup, checker, member::run, churn::direct)
    });
}

#[test]
fn processors_lose_reorder_and_starve_nothing() {
    seeds::each("processors", 12, processor::simulate);
}
