//! A member that runs a poll loop with a random commit strategy, until the director makes it leave.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::{
    Consumer, ConsumerBuilder, Error, RebalanceContext, RebalanceListener, TopicPartition,
};
use tokio::time::sleep;

use super::{GROUP, Group, MEMBERS, NODES, Protocol, SESSION_TIMEOUT, TOPIC};
use crate::checker::Checker;
use crate::network::{Dial, PORT, host_of as node_of};

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the host name of a slot. A slot runs one member at a time.
pub(super) fn host_of(slot: usize) -> String {
    format!("member-{slot}")
}

/// The state of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Free,
    /// A member will join as soon as the host starts.
    Wanted,
    Running,
    /// The member will leave as soon as it sees this state.
    Leaving,
}

/// The state of all members, indexed by slot.
#[derive(Default)]
pub(super) struct Members {
    pub(super) states: [State; MEMBERS],
    /// The number of members that each slot has started.
    pub(super) counts: [u64; MEMBERS],
    /// Whether each slot is cut off from the brokers.
    pub(super) cut: [bool; MEMBERS],
    /// Whether each slot has been cut off since its member began to leave.
    pub(super) was_cut: [bool; MEMBERS],
    /// Set after the last fault, so that members skip their processing time.
    pub(super) hurry: bool,
}

impl Members {
    /// The name of the slot's next member, if one is wanted.
    pub(super) fn start(&mut self, slot: usize) -> Option<String> {
        (self.states[slot] == State::Wanted).then(|| {
            self.states[slot] = State::Running;
            self.counts[slot] += 1;
            format!("{slot}.{}", self.counts[slot])
        })
    }

    pub(super) fn cut(&mut self, slot: usize) {
        self.cut[slot] = true;
        self.was_cut[slot] = true;
    }

    /// Returns the slots that are in `state`.
    pub(super) fn are(&self, state: State) -> Vec<usize> {
        (0..MEMBERS)
            .filter(|slot| self.states[*slot] == state)
            .collect()
    }
}

/// How a member commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Commits {
    /// The member uses `enable.auto.commit` with this interval.
    Automatically(Duration),
    /// The member commits after each poll, and waits for the result.
    EachPoll,
    /// The member commits once in this many polls.
    Seldom(u32),
}

/// The randomly chosen behaviour of a member.
#[derive(Clone, Copy, Debug)]
struct Behaviour {
    commits: Commits,
    on_revoke: bool,
    /// The timeout of each poll.
    poll_timeout: Duration,
    /// The time that the member takes to process a poll's records.
    work: Duration,
    max_poll_records: u32,
}

impl Behaviour {
    fn drawn(random: &mut fastrand::Rng, is_graceful: bool) -> Self {
        Self {
            commits: match random.u8(0..3) {
                0 => Commits::Automatically(Duration::from_millis(random.u64(50..2_000))),
                1 => Commits::EachPoll,
                _ => Commits::Seldom(random.u32(2..20)),
            },
            on_revoke: is_graceful || random.bool(),
            poll_timeout: Duration::from_millis(random.u64(10..300)),
            work: Duration::from_millis(match random.u8(0..3) {
                0 => random.u64(0..1_000),
                _ => random.u64(0..60),
            }),
            max_poll_records: random.u32(1..40),
        }
    }
}

/// Runs a poll loop until the member must leave.
pub(super) async fn run(group: &Group, slot: usize, name: &str) -> turmoil::Result {
    let number = group.members.borrow().counts[slot];
    let seed = group.setup.seed << 16 | (slot as u64) << 8 | number;
    let behaviour = Behaviour::drawn(&mut fastrand::Rng::with_seed(seed), group.setup.is_graceful);
    group
        .checker()
        .journal
        .note(format_args!("{name} starts, {behaviour:?}"));
    let mut consumer = builder(group, slot, name, behaviour).spawn_local()?;
    consumer.subscribe([TOPIC]).await?;
    let mut polls = 0;
    while group.members.borrow().states[slot] == State::Running {
        let polled = consumer.poll(behaviour.poll_timeout).await;
        group.checker().polled(name);
        match polled {
            Ok(records) => {
                group.checker().delivered(name, &records);
                if !group.members.borrow().hurry {
                    sleep(behaviour.work).await;
                }
                group.checker().processed(&records);
            }
            Err(error) => failed(group, name, "poll", &error),
        }
        polls += 1;
        let commits = match behaviour.commits {
            Commits::Automatically(_) => false,
            Commits::EachPoll => true,
            Commits::Seldom(every) => polls % every == 0,
        };
        if commits && let Err(error) = consumer.commit().await {
            failed(group, name, "commit", &error);
        }
    }
    {
        let mut members = group.members.borrow_mut();
        members.was_cut[slot] = members.cut[slot];
    }
    consumer.close(Duration::from_secs(5)).await?;
    // A member that was cut off may reach its close timeout before it has revoked its partitions.
    let is_graceful = !group.members.borrow().was_cut[slot];
    group.checker().ended(name, is_graceful);
    Ok(())
}

/// Records an error as a violation, unless it is retriable, or is a commit failure in a run where members are cut off.
fn failed(group: &Group, name: &str, what: &str, error: &Error) {
    let late = matches!(error, Error::Group(error) if matches!(**error, consumer_app::GroupError::CommitFailed { .. }));
    let mut checker = group.checker();
    let line = format_args!("{name} cannot {what}: {error}");
    if error.is_retriable() || late && !group.setup.is_graceful {
        checker.journal.note(line);
    } else {
        checker.journal.violation(line);
    }
}

fn builder(group: &Group, slot: usize, name: &str, behaviour: Behaviour) -> ConsumerBuilder {
    let builder = connected(group, slot, name)
        .set("auto.offset.reset", "earliest")
        .rebalance_listener(Listener {
            checker: Arc::clone(&group.checker),
            name: name.to_owned(),
            commits: behaviour.on_revoke,
        })
        .set("max.poll.records", &behaviour.max_poll_records.to_string());
    match behaviour.commits {
        Commits::Automatically(every) => {
            builder.set("auto.commit.interval.ms", &every.as_millis().to_string())
        }
        _ => builder.set("enable.auto.commit", "false"),
    }
}

/// The settings that poll loops and processors share.
pub(super) fn connected<C>(group: &Group<C>, slot: usize, name: &str) -> ConsumerBuilder {
    let servers: Vec<_> = (1..=NODES)
        .map(|node| format!("{}:{PORT}", node_of(node)))
        .collect();
    let builder = Consumer::builder()
        .bootstrap_servers(&servers.join(","))
        .group_id(GROUP)
        .client_id(name)
        .set(
            "request.timeout.ms",
            &REQUEST_TIMEOUT.as_millis().to_string(),
        )
        .set("default.api.timeout.ms", "8000")
        .set("socket.connection.setup.timeout.ms", "2000")
        .set("max.poll.interval.ms", "30000")
        .connector(Arc::new(Dial {
            client: host_of(slot),
            cuts: group.cuts.clone(),
        }));
    let classic = |strategy: &str| {
        [
            ("group.protocol", "classic".to_owned()),
            ("partition.assignment.strategy", strategy.to_owned()),
            (
                "session.timeout.ms",
                SESSION_TIMEOUT.as_millis().to_string(),
            ),
            ("heartbeat.interval.ms", "1000".to_owned()),
        ]
    };
    let settings = match group.setup.protocol {
        Protocol::Range => classic("range").to_vec(),
        Protocol::CooperativeSticky => classic("cooperative-sticky").to_vec(),
        Protocol::Consumer => vec![("group.protocol", "consumer".to_owned())],
    };
    settings
        .iter()
        .fold(builder, |builder, (key, value)| builder.set(key, value))
}

struct Listener {
    checker: Arc<std::sync::Mutex<crate::checker::group::GroupChecker>>,
    name: String,
    commits: bool,
}

impl Listener {
    async fn released(&self, how: &str, context: &RebalanceContext, partitions: &[TopicPartition]) {
        if self.commits {
            let committed = context.commit().await;
            if let Err(error) = committed {
                let line = format!("{}: not committed when {how}: {error}", self.name);
                self.checker.lock().unwrap().journal.note(line);
            }
        }
        self.checker
            .lock()
            .unwrap()
            .released(&self.name, how, partitions);
    }
}

impl RebalanceListener for Listener {
    async fn assigned(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        self.checker
            .lock()
            .unwrap()
            .assigned(&self.name, partitions);
    }

    async fn revoked(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        self.released("revoked", context, partitions).await;
    }

    async fn lost(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        self.released("lost", context, partitions).await;
    }
}
