//! A group of consumers, and the steps and checks that its scenarios share.

use anyhow::{Context, Result, bail, ensure};
use integration_tests::kafka::{GroupDescription, Production};

use crate::clients::Tool;
use crate::consumer_ledger::{ConsumerLedger, Protocol};
use crate::members::Members;
use crate::run::{Bounce, LONG_SESSION_MS, ROUND, Run, SHORT_SESSION_MS, Shutdown};

pub(crate) const MEMBERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    Dynamic,
    Static,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commits {
    /// After each poll, with an event.
    Manual,
    Automatic,
}

/// The settings of a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) protocol: Protocol,
    pub(crate) membership: Membership,
    pub(crate) commits: Commits,
    /// The Java class under the classic protocol, and else the broker's assignor.
    pub(crate) assignor: &'static str,
    /// Whether the session timeout is short. Otherwise it outlasts any restart.
    pub(crate) expires_quickly: bool,
}

impl Setup {
    pub(crate) const fn new(protocol: Protocol) -> Self {
        Self {
            protocol,
            membership: Membership::Dynamic,
            commits: Commits::Manual,
            assignor: match protocol {
                Protocol::Classic => "RangeAssignor",
                Protocol::Consumer => "range",
            },
            expires_quickly: false,
        }
    }

    /// Prepares [`MEMBERS`] members.
    pub(crate) fn group(self, run: &Run) -> Result<Consumers> {
        self.members(run, "member", MEMBERS)
    }

    /// Prepares `count` members. Their client ids and instance ids sort by index, so the classic
    /// range assignor prefers the first member.
    pub(crate) fn members(self, run: &Run, prefix: &str, count: usize) -> Result<Consumers> {
        let class = format!("org.apache.kafka.clients.consumer.{}", self.assignor);
        let mut options = vec!["--reset-policy", "earliest"];
        let mut properties = "max.poll.records=100\n".to_owned();
        let session = if self.expires_quickly {
            SHORT_SESSION_MS
        } else {
            LONG_SESSION_MS
        };
        if self.protocol == Protocol::Classic {
            options.extend(["--assignment-strategy", &class]);
            properties += "heartbeat.interval.ms=500\n";
            options.extend(["--session-timeout", session]);
        } else {
            options.extend(["--group-protocol", "consumer"]);
            options.extend(["--group-remote-assignor", self.assignor]);
            let session = ("consumer.session.timeout.ms", Some(session));
            run.kafka().alter_group_configs(&run.name, &[session])?;
        }
        options.extend((self.commits == Commits::Automatic).then_some("--enable-autocommit"));
        let mut members = Members::new(ConsumerLedger::new(self.protocol, count));
        for index in 0..count {
            let instance_id = format!("instance-{index}");
            let mut options = options.clone();
            if self.membership == Membership::Static {
                options.extend(["--group-instance-id", &instance_id]);
            }
            let name = format!("{prefix}-{index}");
            members.add(run, Tool::Consumer, &name, &options, &properties)?;
        }
        Ok(members)
    }
}

pub(crate) type Consumers = Members<ConsumerLedger>;

/// The coordinator's view of the group; `None` before the first member has contacted it.
pub(crate) fn describe(run: &Run) -> Result<Option<GroupDescription>> {
    match run.kafka().describe_group(&run.name) {
        Err(error) if error.to_string().contains("GroupIdNotFoundException") => Ok(None),
        description => Ok(Some(description?)),
    }
}

impl Consumers {
    pub(crate) fn await_joined(&mut self, count: usize) -> Result<()> {
        self.wait(format_args!("{count} joined members"), |group| {
            Ok(group.ledger.joined() == count)
        })
    }

    /// Waits until `count` more records are consumed.
    pub(crate) fn await_records(&mut self, count: i64) -> Result<()> {
        self.refresh()?;
        let target = self.ledger.consumed + count;
        self.wait(format_args!("{count} more records"), |group| {
            Ok(group.ledger.consumed >= target)
        })
    }

    /// Waits until the group has consumed `count` records that are produced from now on, which a
    /// backlog cannot satisfy.
    pub(crate) fn await_new_records(&mut self, producer: &Production, count: u64) -> Result<()> {
        let target = i64::try_from(producer.records() + ROUND + count)?;
        self.wait(format_args!("the position {target}"), |group| {
            Ok(group.ledger.positions.get(&0) >= Some(&target))
        })
    }

    /// Starts the member that follows the running ones, and waits until all have printed the result
    /// of its rebalance.
    pub(crate) fn grow(&mut self, run: &Run, index: usize, partitions: i32) -> Result<()> {
        let before = self.ledger.members.clone();
        self.start(index)?;
        self.await_joined(index + 1)?;
        self.wait("a stable group", |_| {
            let group = describe(run)?;
            Ok(group
                .is_some_and(|group| group.state == "Stable" && group.members.len() == index + 1))
        })?;
        // A KIP-848 member calls its listener before the group is stable, and a classic one in
        // every generation.
        let is_classic = self.ledger.protocol == Protocol::Classic;
        self.wait("a valid assignment", |group| {
            let ledger = &group.ledger;
            if let Some(partition) = ledger.first_overlap {
                bail!("partition {partition} had two owners");
            }
            let mut members = ledger.members.iter().zip(&before).take(index);
            let is_current =
                !is_classic || members.all(|(now, old)| now.assignments > old.assignments);
            Ok(
                is_current
                    && ledger.joined() == index + 1
                    && ledger.is_assignment_valid(partitions),
            )
        })
    }

    /// Starts all members on a topic of one partition, and waits until no rebalance is pending.
    pub(crate) fn start_stable(&mut self, run: &Run) -> Result<()> {
        (0..MEMBERS).try_for_each(|index| self.grow(run, index, 1))
    }

    /// Restarts the members from `first` on. After each step, all must join and the group must
    /// consume.
    pub(crate) fn bounce(
        &mut self,
        first: usize,
        bounce: Bounce,
        shutdown: Shutdown,
    ) -> Result<()> {
        let members = Vec::from_iter(first..MEMBERS);
        let step = match bounce {
            Bounce::Rolling => 1,
            Bounce::All => members.len(),
        };
        for members in members.chunks(step) {
            members
                .iter()
                .try_for_each(|index| self.stop(*index, shutdown))?;
            members.iter().try_for_each(|index| self.start(*index))?;
            self.await_joined(MEMBERS)?;
            self.await_records(1)?;
        }
        Ok(())
    }

    /// Restarts each broker. After each one, all members must be joined and the group must consume.
    pub(crate) fn bounce_brokers(&mut self, run: &Run, producer: &Production) -> Result<()> {
        for node in run.brokers.nodes() {
            run.restart_broker(node, Shutdown::Clean)?;
            self.await_joined(MEMBERS)?;
            self.await_new_records(producer, ROUND)?;
        }
        Ok(())
    }

    /// Checks that no member has received an assignment since there were `before`.
    pub(crate) fn ensure_no_rebalance(&self, before: u32) -> Result<()> {
        let new = self.ledger.assignments() - before;
        ensure!(new == 0, "an unexpected rebalance caused {new} assignments");
        Ok(())
    }

    /// Checks that no record was lost, and that none was repeated unless members were killed.
    pub(crate) fn ensure_delivery(&self, members_ended: Shutdown) -> Result<()> {
        self.ledger.ensure_no_gap()?;
        let (consumed, position) = (self.ledger.consumed, self.position()?);
        ensure!(
            consumed >= position,
            "records were lost: {consumed} were consumed up to offset {position}"
        );
        ensure!(
            consumed == position || members_ended == Shutdown::Hard,
            "records were repeated: {consumed} were consumed up to offset {position}"
        );
        Ok(())
    }

    /// Checks that the last commit is the final position. Automatic commits print no event.
    pub(crate) fn ensure_committed(&self, commits: Commits) -> Result<()> {
        let (commit, position) = (self.ledger.commits.get(&0), self.position()?);
        ensure!(
            commit == Some(&position) || commits == Commits::Automatic,
            "the last commit is {commit:?}, but the position is {position}"
        );
        Ok(())
    }

    fn position(&self) -> Result<i64> {
        self.ledger
            .positions
            .get(&0)
            .copied()
            .context("no record was consumed")
    }
}
