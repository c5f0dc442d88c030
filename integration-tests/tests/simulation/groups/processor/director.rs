//! The phases of a run.
//!
//! 1. Two rounds of records and [`Trouble`]. After each, the group may be emptied so that an operator can change its offsets.
//! 2. The group must settle while the outages last, which shows that stuck partitions starve no other.
//! 3. All members stop, every partition receives records, and new members start. This reveals positions that were not committed.
//! 4. The outages end, and the group must settle on all partitions.
//! 5. Depending on the [controls](super::controls): a sink must flush, a job must reach the end, and the dead letters are redriven.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use test_broker::{ApiKey, GroupDescription, GroupState, TestBroker};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::broker::disturb;
use super::letters::{self, LETTER_PARTITIONS};
use super::operator::Operator;
use super::workload::{KEYS, Workload};
use super::{
    DEAD_LETTERS, Dependency, Group, Keys, Phase, Plan, TOPICS, Trouble, millis, partitions,
    some_partitions,
};
use crate::checker::journal::now;
use crate::checker::log::Log;
use crate::groups::churn::{churn, start_broker, start_members, stop_members, within_limit};
use crate::groups::member::{State, host_of};
use crate::groups::{CHURN, GROUP, LIMIT, MEMBERS, NODES, lock};
use crate::world::Net;

const ROUNDS: u32 = 2;

struct Director<'a> {
    group: &'a Group,
    net: &'a Net,
    broker: &'a TestBroker,
    workload: &'a Workload,
    operator: Operator<'a>,
    dependency: &'a Mutex<Dependency>,
    plan: Plan,
}

pub(super) async fn direct(
    group: Group,
    net: Net,
    plan: Plan,
    dependency: Arc<Mutex<Dependency>>,
) -> turmoil::Result {
    group
        .checker()
        .journal
        .note(format_args!("{:?}, {plan:?}", group.setup));
    let builder = if plan.commits_by_id {
        TestBroker::builder()
    } else {
        TestBroker::builder().api_versions(ApiKey::OffsetCommit, 2..=9)
    };
    let broker = start_broker(builder, group.setup.seed, &net)?;
    for (topic, count) in TOPICS
        .into_iter()
        .chain(DEAD_LETTERS.map(|topic| (topic, LETTER_PARTITIONS)))
    {
        broker.create_topic(topic, count)?;
    }
    for partition in partitions() {
        broker.set_committed(GROUP, partition.topic(), partition.partition(), 0)?;
    }
    spawn_local(watch_commits(group.clone(), broker.clone()));
    let workload = Workload::new(group.clone(), broker.clone(), plan.sizes);
    let director = Director {
        group: &group,
        net: &net,
        broker: &broker,
        workload: &workload,
        operator: Operator::new(&group, &broker, &workload, plan),
        dependency: &dependency,
        plan,
    };
    let result = director.run().await;
    group.checker().journal.requests(&broker);
    result
}

async fn watch_commits(group: Group, broker: TestBroker) {
    // The broker evaluates the condition after each change of the group.
    let observe = |_: &GroupDescription| {
        for (partition, committed) in broker.committed_offsets(GROUP) {
            group.checker().committed(&partition, committed.offset);
        }
        false
    };
    broker.wait_for_group(GROUP, observe).await;
}

impl Director<'_> {
    async fn run(&self) -> turmoil::Result {
        if fastrand::u8(..4) == 0 {
            some_partitions()
                .iter()
                .for_each(|partition| self.operator.expire_offset(partition));
        }
        self.start().await;
        if self.plan.trouble == Trouble::None {
            self.measure_fetches().await?;
        } else {
            for _ in 0..ROUNDS {
                self.round().await?;
            }
            // The healthy partitions need records that arrive after the stuck ones have filled their room.
            if self.plan.has_stuck_partitions {
                self.settle().await;
                self.workload.trickle_everywhere()?;
            }
            self.settle().await;
        }
        self.stop().await?;
        lock(self.dependency).down_until = Duration::ZERO;
        self.operator.recreate_topics()?;
        self.workload.trickle_everywhere()?;
        self.start().await;
        if self.plan.has_stuck_partitions {
            self.settle().await;
            self.note("the outages end");
            lock(self.dependency).outages.clear();
        }
        self.settle().await;
        self.stop().await?;
        if self.plan.controls.is_sink() {
            self.flush().await?;
        }
        if self.plan.controls.runs_jobs {
            self.job().await?;
        }
        letters::verify(self.group, self.broker, self.plan).await
    }

    /// A sink collects records without writing one. A second member or the shutdown must then make it write and commit all.
    async fn flush(&self) -> turmoil::Result {
        let produced = || {
            self.group
                .checker()
                .logs()
                .iter()
                .map(Log::end)
                .sum::<i64>()
        };
        let before = produced();
        self.workload.trickle_everywhere()?;
        let records = usize::try_from(produced() - before)?;
        lock(self.dependency).phase = Phase::Flush;
        start_members(self.group, self.net, 1).await;
        let waiting = || {
            let handle = lock(self.dependency).handle.clone();
            handle.map(|handle| handle.metrics().waiting)
        };
        if !within_limit(|| waiting() == Some(records) && self.is_stable()).await {
            return Err(format!("the sink has {:?} of {records} records", waiting()).into());
        }
        self.group.checker().expects_flush = true;
        if fastrand::bool() {
            start_members(self.group, self.net, 1).await;
            if !within_limit(|| self.is_stable()).await {
                return Err("the second sink has not joined".into());
            }
            self.group.checker().journal.reach("a flush at a rebalance");
        } else {
            self.group.checker().journal.reach("a flush at a shutdown");
        }
        self.stop().await?;
        self.group.checker().expects_flush = false;
        self.ensure_no_arrears("the flush")
    }

    /// One processor must finish all partitions with `until_end`, wherever their committed offsets are, and return.
    async fn job(&self) -> turmoil::Result {
        self.workload.flood(&some_partitions())?;
        if self.plan.changes_offsets {
            self.operator.change_offsets()?;
        }
        lock(self.dependency).phase = Phase::Job;
        start_members(self.group, self.net, 1).await;
        if !within_limit(|| self.group.members.borrow().are(State::Free).len() == MEMBERS).await {
            self.ensure_no_arrears("the time limit of the job")?;
            return Err("the job has not returned".into());
        }
        self.group.checker().journal.reach("a whole job");
        self.ensure_no_arrears("the job")
    }

    fn ensure_no_arrears(&self, after: &str) -> turmoil::Result {
        let arrears = Vec::from_iter(self.group.checker().arrears(&partitions(), false));
        if !arrears.is_empty() {
            return Err(format!("after {after}: {arrears:?}").into());
        }
        Ok(())
    }

    /// A stable group without faults fetches at most 1.5 times the bytes that it delivers.
    async fn measure_fetches(&self) -> turmoil::Result {
        self.settle().await;
        // The broker cuts a response's last batch at the size limit, which can double the bytes of a large one for any client. The
        // sample must be large enough that a few such batches do not decide the ratio.
        for _ in 0..2 {
            lock(self.dependency).is_fast = false;
            self.workload.run(Instant::now() + CHURN / ROUNDS).await?;
            self.settle().await;
        }
        let (fetched, delivered) = (
            self.broker.counters().record_bytes_sent,
            self.workload.bytes(),
        );
        let line = format_args!("fetched {fetched} bytes to deliver {delivered}");
        if 2 * fetched > 3 * delivered {
            self.group.checker().journal.violation(line);
        } else {
            self.group.checker().journal.note(line);
        }
        Ok(())
    }

    async fn round(&self) -> turmoil::Result {
        lock(self.dependency).is_fast = false;
        if self.plan.has_stuck_partitions {
            self.begin_outages()?;
        }
        let end = Instant::now() + CHURN / ROUNDS;
        let mut random = fastrand::Rng::with_seed(fastrand::u64(..));
        let ((), (), produced, operated, disturbed) = tokio::join!(
            self.take_dependency_down(),
            churn(self.group, self.net, &mut random, end),
            self.workload.run(end),
            self.operator.run(end),
            disturb(self.group.clone(), self.broker.clone(), end),
        );
        produced.and(operated).and(disturbed)?;
        if self.plan.changes_offsets && fastrand::u8(..4) > 0 {
            self.empty_group_and_change_offsets().await?;
        }
        Ok(())
    }

    /// The outage may outlast the round, and the 10 s after which a circuit breaker treats it as a long one.
    async fn take_dependency_down(&self) {
        if self.plan.controls.has_full_outages && fastrand::u8(..4) > 0 {
            sleep(millis(0..9_000)).await;
            let until = now() + millis(500..14_000);
            self.note(&format!("the dependency is down until {until:?}"));
            lock(self.dependency).down_until = until;
        }
    }

    /// Replaces the outages. At least one partition stays healthy.
    fn begin_outages(&self) -> turmoil::Result {
        let mut stuck = some_partitions();
        stuck.truncate(partitions().len() - 1);
        let keys = || {
            if fastrand::bool() {
                Keys::All
            } else {
                Keys::One(fastrand::i64(0..KEYS))
            }
        };
        let outages = stuck
            .iter()
            .map(|partition| (partition.clone(), keys()))
            .collect();
        self.note(&format!("outages: {outages:?}"));
        lock(self.dependency).outages = outages;
        self.workload.flood(&stuck)
    }

    /// The members either stop, or are cut off until their sessions expire and then return to the changed group.
    async fn empty_group_and_change_offsets(&self) -> turmoil::Result {
        let is_cut_off = self.plan.trouble == Trouble::Faults && fastrand::u8(..3) == 0;
        let links =
            || (0..MEMBERS).flat_map(|slot| (1..=NODES).map(move |node| (host_of(slot), node)));
        if is_cut_off {
            sleep(millis(10..500)).await;
            self.note("all members are cut off");
            links().for_each(|(host, node)| self.net.cuts.cut(&host, node));
        } else {
            self.stop().await?;
        }
        let is_empty = || {
            self.broker
                .group(GROUP)
                .is_none_or(|group| group.state == GroupState::Empty)
        };
        if !within_limit(is_empty).await {
            return Err(format!("the group is not empty: {:?}", self.broker.group(GROUP)).into());
        }
        self.workload.trickle_everywhere()?;
        self.operator.change_offsets()?;
        if is_cut_off {
            links().for_each(|(host, node)| self.net.cuts.heal(&host, node));
        } else {
            self.start().await;
        }
        Ok(())
    }

    async fn start(&self) {
        start_members(self.group, self.net, fastrand::usize(1..=3)).await;
    }

    async fn stop(&self) -> turmoil::Result {
        stop_members(self.group).await
    }

    /// Waits until the group is stable and has caught up with a plain consumer on every partition without an outage.
    async fn settle(&self) {
        let mut healthy = partitions();
        {
            let mut dependency = lock(self.dependency);
            dependency.is_fast = true;
            healthy.retain(|partition| !dependency.outages.contains_key(partition));
        }
        let has_settled = within_limit(|| {
            self.group
                .checker()
                .arrears(&healthy, true)
                .next()
                .is_none()
                && self.is_stable()
        })
        .await;
        let mut checker = self.group.checker();
        if has_settled {
            checker.journal.note("the group has settled");
        } else {
            let arrears: Vec<_> = checker.arrears(&healthy, true).collect();
            let stuck = partitions().len() - healthy.len();
            checker.journal.violation(format_args!(
                "not settled within {LIMIT:?}, beside {stuck} stuck partitions: {arrears:?}; stable: {}",
                self.is_stable()
            ));
        }
        checker.settled(&healthy);
    }

    /// Whether the broker's group consists of the running members, and no rebalance is under way.
    fn is_stable(&self) -> bool {
        let members = self.group.members.borrow();
        let running = members.are(State::Running).len();
        running + members.are(State::Free).len() == MEMBERS
            && self.broker.group(GROUP).is_some_and(|group| {
                group.state == GroupState::Stable && group.members.len() == running
            })
    }

    fn note(&self, line: &str) {
        self.group.checker().journal.note(line);
    }
}
