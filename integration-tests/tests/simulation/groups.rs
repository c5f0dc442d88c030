//! The members of one group join, leave, crash and are cut off while records are produced. No record may be lost, and
//! no committed record may be redelivered. See [`GroupChecker`].
//!
//! The group has up to six members. Commits never go back. With only joins and closes, there is also no duplicate, and
//! each partition has one owner.

mod churn;
mod member;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use actor_kit::{Sweep, sweep};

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

/// The session timeout, which is the shortest that brokers allow by default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// How long members join and leave, and records are produced.
const CHURN: Duration = Duration::from_secs(20);

/// Within this time after the last fault everything must have been read.
const LIMIT: Duration = Duration::from_secs(90);

/// The group protocol and assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Range,
    CooperativeSticky,
    /// The consumer protocol of KIP-848.
    Consumer,
}

/// The parameters of a run, which its seed determines.
#[derive(Clone, Copy, Debug)]
struct Setup {
    seed: u64,
    protocol: Protocol,
    /// Whether all changes are graceful: members close and commit on revocation, and none crashes or is cut off.
    is_graceful: bool,
    tick: Duration,
}

impl Setup {
    fn of(seed: u64, is_graceful: bool, tick: Duration) -> Self {
        let protocols = [
            Protocol::Range,
            Protocol::CooperativeSticky,
            Protocol::Consumer,
        ];
        let protocol = usize::try_from(seed % 3).map_or(Protocol::Range, |index| protocols[index]);
        Self {
            seed,
            protocol,
            is_graceful,
            tick,
        }
    }
}

/// The state that the members and the director share.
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

sweep!(b144_groups_lose_nothing_when_members_join_leave_crash_or_are_cut_off);
fn b144_groups_lose_nothing_when_members_join_leave_crash_or_are_cut_off(sweep: &Sweep) {
    seeds::each("b144_groups", sweep.size(1, 40), |seed| {
        // Every third seed of each protocol is graceful.
        let setup = Setup::of(seed, seed % 9 >= 6, TICK);
        let checker = GroupChecker::new(PARTITIONS as usize, setup.is_graceful);
        simulate(setup, checker, member::run, churn::direct)
    });
}
