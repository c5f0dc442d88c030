//! Takes a scenario through its phases.
//!
//! 1. The members start on a backlog, and every partition but the quiet one receives steady
//!    traffic.
//! 2. The troubles begin together, and last for [`TROUBLE`]. One that another has hidden so far
//!    lasts until the product has met it. Halfway through, a bystander receives a backlog.
//! 3. After one maximum backoff, a burst of records measures the recovery. A job is given time to
//!    end instead.
//! 4. The traffic stops, and the members finish and commit. With a short retention they then idle
//!    for longer than it, and restart.
//! 5. The members shut down.

use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use consumer_app::processor::ProcessorError;
use tokio::sync::{Mutex, SetOnce};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;

use super::axes::{Broker, Handler, Onset, Scenario};
use super::history::{End, History, Input, Record, Trouble};
use super::members::{Members, SLOTS};
use super::observer::Observer;
use super::promises::{BURST_TIME, is_owed};
use super::traffic::INTERVAL;
use super::trouble::{broker, member, operator, topic};
use super::twin;
use super::world::{
    DRAIN_TIMEOUT, MAX_BACKOFF, RETENTION, SECOND, SESSION_TIMEOUT, TROUBLED_OUTPUTS, World,
};

pub(super) const TROUBLE: Duration = Duration::from_secs(46);
const LATER: Duration = Duration::from_secs(8);
const OPEN_TRANSACTION: Duration = Duration::from_secs(20);

/// Once there is no trouble, a job must end and a service must finish its records with no longer
/// gap between two of them.
const PATIENCE: Duration = Duration::from_secs(90);

/// A job that keeps finishing later records hangs too.
const SETTLING: Duration = Duration::from_secs(600);

/// Selects the trouble of one axis.
type Which = fn(&mut History) -> &mut Trouble;

/// What the troubles of a run share.
pub(super) struct Stage {
    pub(super) world: Arc<World>,
    pub(super) members: Rc<Members>,
    observer: Mutex<Observer>,
    trigger: SetOnce<()>,
    has_traffic: Cell<bool>,
    /// The trouble outlasts an operator's call, which could otherwise succeed only because the
    /// trouble has ended.
    pub(super) is_operator_waiting: Cell<bool>,
}

impl Stage {
    pub(super) fn begin(&self, which: Which) {
        which(&mut self.world.history()).began = Some(self.world.now());
    }

    pub(super) fn strike(&self, which: Which) {
        which(&mut self.world.history()).strike(self.world.now());
    }

    pub(super) fn end(&self, which: Which) {
        which(&mut self.world.history()).ended = Some(self.world.now());
    }

    /// Whether the trouble has lasted long enough, or the job that it was meant for has ended.
    pub(super) fn is_over(&self, which: Which) -> bool {
        let (trouble, now) = (*which(&mut self.world.history()), self.world.now());
        let planned = trouble.began.unwrap_or(now) + TROUBLE;
        let end = trouble.struck.map_or(planned + 2 * TROUBLE, |struck| {
            planned.max(struck + 10 * SECOND)
        });
        now >= end && !self.is_operator_waiting.get() || self.members.are_gone()
    }

    pub(super) async fn last(&self, which: Which) {
        self.world
            .until(3 * TROUBLE, SECOND, || self.is_over(which))
            .await;
    }

    /// Waits for the moment of the troubles that are single events: the members have begun on the
    /// backlog, or could have.
    pub(super) async fn triggered(&self) {
        self.trigger.wait().await;
    }

    pub(super) async fn read_logs(&self) {
        self.observer.lock().await.read_logs(&self.world);
    }

    async fn sample(&self) {
        self.observer
            .lock()
            .await
            .sample(&self.world, &self.members)
            .await;
    }

    fn start_members(&self) {
        (0..self.world.scenario.first_members()).for_each(|slot| self.members.start(slot));
    }

    async fn members_gone(&self, limit: Duration) -> bool {
        self.world
            .until(limit, SECOND, || self.members.are_gone())
            .await
    }

    /// Waits for a condition for as long as records are being finished.
    async fn while_advancing(&self, condition: impl Fn() -> bool) {
        let (world, start) = (&self.world, self.world.now());
        let is_stalled = || {
            let latest = world
                .history()
                .records
                .iter()
                .filter_map(|record| Some(record.finish?.0))
                .max();
            world.now() > latest.unwrap_or(start).max(start) + PATIENCE
        };
        world
            .until(SETTLING, SECOND, || condition() || is_stalled())
            .await;
    }

    /// Returns as soon as each partition has had a position, which may not be durable yet.
    async fn start_at_end(&self) {
        self.world.write_earlier_records();
        self.start_members();
        let mut waiting =
            Vec::from_iter(Input::ALL.into_iter().filter(|input| *input != Input::Late));
        let have_positions = || {
            for process in self.members.working() {
                waiting.retain(|input| {
                    let name = consumer_app::TopicPartition::new(input.topic(), input.partition());
                    process
                        .consumer
                        .get()
                        .is_none_or(|consumer| consumer.position(&name).is_none())
                });
            }
            waiting.is_empty()
        };
        assert!(
            self.world
                .until(SESSION_TIMEOUT, SECOND / 100, have_positions)
                .await,
            "the group has not started"
        );
    }

    async fn direct(&self) {
        let (world, scenario) = (&self.world, self.world.scenario);
        world.write_first_records();
        self.start_members();
        if scenario.onset == Onset::Later {
            sleep(LATER).await;
        }
        self.restarting(self.troubles()).await;
        world.note("the trouble has ended");
        if scenario.life.is_job() {
            self.while_advancing(|| self.members.are_gone()).await;
        } else {
            self.recover().await;
        }
        self.has_traffic.set(false);
        if !scenario.life.is_job() {
            self.settle().await;
        }
        world.history().settled = world.now();
        self.sample().await;
        if scenario.broker == Broker::ShortRetention {
            self.outlast_retention().await;
        }
        (0..SLOTS).for_each(|slot| self.members.stop(slot));
        self.members_gone(4 * DRAIN_TIMEOUT).await;
        self.sample().await;
        self.count();
    }

    /// The members start only when this first waits, so a trouble at the start precedes their first
    /// request.
    async fn troubles(&self) {
        let world = &self.world;
        let mut open = None;
        let load = world.written_by(|| open = world.write_backlog());
        world.history().backlogs.load = load;
        let transaction = async {
            if let Some(open) = open {
                world
                    .until(OPEN_TRANSACTION, SECOND, || self.members.are_gone())
                    .await;
                world.end(&open, true);
            }
        };
        let handler = async {
            if world.scenario.handler != Handler::None {
                let which: Which = |history| &mut history.handler_trouble;
                self.begin(which);
                self.last(which).await;
                self.end(which);
            }
        };
        let trigger = async {
            let calls = world.history().calls.len();
            let has_begun = || {
                let history = world.history();
                (history.calls[calls..].iter().flat_map(|call| &call.records))
                    .any(|id| history.records[*id].input == Input::Troubled)
            };
            world.until(3 * SECOND, SECOND / 100, has_begun).await;
            // A job can end at once, whereas a service should have commits to lose. A new group has
            // its start to lose.
            if !world.scenario.life.is_job() && !world.scenario.start.is_at_end() {
                sleep(Duration::from_millis(fastrand::u64(100..2_000))).await;
            }
            drop(self.trigger.set(()));
        };
        let bystander = async {
            let is_calm = || !world.history().troubles().iter().any(Trouble::is_active);
            if !world.scenario.life.is_job() && !world.until(TROUBLE / 2, SECOND, is_calm).await {
                world.write_bystander_backlog();
            }
        };
        tokio::join!(
            biased;
            handler,
            topic::run(self),
            broker::run(self),
            member::run(self),
            operator::pause(self),
            operator::remedy(self),
            transaction,
            trigger,
            bystander,
        );
    }

    async fn restarting(&self, phase: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = phase => {}
            never = member::restart_often(self) => match never {},
        }
    }

    async fn recover(&self) {
        let world = &self.world;
        // A shutdown or a departure that began during the trouble is a part of it.
        let is_steady = || {
            let history = world.history();
            history.samples.last().is_some_and(|last| {
                let has_owner = |input: &Input| {
                    !history.is_subscribed(*input) || last.of(*input).owner.is_some()
                };
                last.is_group_stable && Input::ALL.iter().all(has_owner)
            }) && (history.processes.iter())
                .all(|process| process.signalled.is_none() || process.end.is_some())
        };
        // So is an input that no transaction can commit, however late the backlog lets the product
        // reach it.
        let is_past_uncommittable = || {
            let history = world.history();
            let is_open = |record: &Record| record.finish.is_none() && record.deleted.is_none();

            self.members.are_gone()
                || !(history.records.iter())
                    .any(|record| is_open(record) && world.scenario.cannot_commit(record.outputs))
        };
        world
            .until(4 * TROUBLE, SECOND, is_past_uncommittable)
            .await;
        sleep(SECOND).await;
        // And so is the chosen stop for a bad output that was staged during the trouble, and is
        // rejected only now.
        let stops = || {
            let history = world.history();
            let ends = history.processes.iter().flat_map(|process| &process.end);
            ends.filter(|(_, end)| matches!(end, End::Failed(ProcessorError::RecordFailed { .. })))
                .count()
        };
        for _ in 0..2 {
            world
                .until(
                    DRAIN_TIMEOUT + SESSION_TIMEOUT + 10 * SECOND,
                    SECOND,
                    is_steady,
                )
                .await;
            let before = stops();
            sleep(MAX_BACKOFF).await;
            if stops() == before {
                break;
            }
        }
        world.history().burst = Some(world.now());
        let burst = world.write_burst();
        let is_finished = || {
            world.history().records[burst.clone()]
                .iter()
                .all(|record| record.finish.is_some())
        };
        world.until(BURST_TIME, SECOND, is_finished).await;
    }

    async fn settle(&self) {
        let world = &self.world;
        let is_finished = || {
            let history = world.history();
            !history
                .records
                .iter()
                .any(|record| is_owed(&history, record) && record.passed.is_none())
        };
        self.while_advancing(is_finished).await;
        let is_committed = || {
            let history = world.history();
            let last = history.samples.last().unwrap();
            let is_at_end = |input: &Input| {
                !history.is_subscribed(*input) || last.of(*input).committed == last.of(*input).end
            };
            world.scenario.api.is_share()
                || Input::ALL.iter().all(is_at_end)
                    && last
                        .views
                        .iter()
                        .all(|view| view.snapshot.committed_lag == 0)
        };
        sleep(2 * SECOND).await;
        world.until(MAX_BACKOFF, SECOND, is_committed).await;
    }

    /// The group stays in use without any traffic, and then starts again from what the broker has
    /// kept.
    async fn outlast_retention(&self) {
        let which: Which = |history| &mut history.broker_trouble;
        self.begin(which);
        let end = self.world.now() + RETENTION + 8 * SECOND;
        if self.world.scenario.life.is_job() {
            while self.world.now() < end && self.members.are_gone() {
                sleep(RETENTION / 4).await;
                self.start_members();
                self.while_advancing(|| self.members.are_gone()).await;
            }
        } else {
            self.restarting(sleep(end - self.world.now())).await;
            self.members
                .processes()
                .iter()
                .for_each(|process| process.signal());
            sleep(8 * SECOND).await;
        }
        self.strike(which);
        self.end(which);
    }

    fn count(&self) {
        let (broker, totals) = (&self.world.broker, &mut self.world.history().totals);
        let transactions = broker.transactions();
        totals.fetched_bytes = broker.counters().record_bytes_sent;
        totals.output_entries = broker.offsets(TROUBLED_OUTPUTS, 0).unwrap().log_end_offset as u64;
        totals.transactions = transactions
            .iter()
            .map(|found| found.commits + found.aborts)
            .sum();
        totals.transactional_ids = transactions.len();
        totals.open_transactions = transactions
            .iter()
            .filter(|found| found.state.is_open())
            .count();
    }

    async fn observe(self: Rc<Self>) -> Infallible {
        // Half a step apart from the traffic, so that a sample rarely meets records in flight.
        sleep(SECOND / 2).await;
        loop {
            self.sample().await;
            sleep(SECOND).await;
        }
    }

    async fn produce(self: Rc<Self>) {
        sleep(INTERVAL).await;
        while self.has_traffic.get() {
            self.world.write_traffic();
            sleep(INTERVAL).await;
        }
    }
}

/// Runs `script` with the scenario's world, on a paused clock of its own.
fn stage(scenario: Scenario, script: impl AsyncFnOnce(Rc<Stage>)) -> History {
    // The crates under test draw their jitter and ids from this generator too.
    fastrand::seed(scenario.seed);
    let runtime = (tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build())
    .unwrap();
    LocalSet::new().block_on(&runtime, async {
        let world = World::new(scenario);
        let stage = Rc::new(Stage {
            members: Members::new(&world),
            world: Arc::clone(&world),
            observer: Mutex::default(),
            trigger: SetOnce::new(),
            has_traffic: Cell::new(true),
            is_operator_waiting: Cell::new(false),
        });
        script(stage).await;
        assert_eq!(world.broker.counters().reused_sequences, 0, "{scenario}");
        world.take_history()
    })
}

pub(super) fn run(scenario: Scenario) -> History {
    let mut history = stage(scenario, async |stage| {
        spawn_local(Rc::clone(&stage).observe());
        if scenario.start.is_at_end() {
            stage.start_at_end().await;
        }
        spawn_local(Rc::clone(&stage).produce());
        stage.direct().await;
    });
    history.twin = twin::of(scenario).map(|twin| {
        Box::new(stage(twin, async |stage| {
            spawn_local(Rc::clone(&stage).observe());
            spawn_local(Rc::clone(&stage).produce());
            twin::direct(&stage).await;
        }))
    });
    history
}

/// Starts one member of a scenario that must be refused.
pub(super) fn try_start(scenario: Scenario) -> History {
    stage(scenario, async |stage| {
        stage.world.write_first_records();
        stage.members.start(0);
        sleep(SECOND).await;
    })
}
