//! One cell of the fault matrix: a service that logs errors and keeps polling, while records keep
//! arriving.
//!
//! - The fault fires.
//! - No record waits longer than `default.api.timeout.ms` unless a call has returned the cause.
//! - Records resume when the fault is over, unless it is fatal.
//! - No record is skipped, no commit passes the delivered records, and a successful commit is
//!   stored.
//! - The rates of requests, errors and polls are bounded.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, Error, ErrorCode};
use test_broker::{ApiKey, Fault, FaultId, ResponseError, TestBroker};
use tokio::time::{Instant, timeout};

use super::table::{Activity, Cell, Failure, Frequency, Mode, Scope, Writes};
use crate::support::{builder, offsets, produce, tp};

pub(super) const LEADER: i32 = 1;
pub(super) const COORDINATOR: i32 = 2;

/// `default.api.timeout.ms`. The timeouts are shorter than their defaults because each simulated
/// second costs requests.
const API_TIMEOUT: Duration = Duration::from_secs(20);
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The poll timeout, and therefore the resolution of all measurements.
const TICK: Duration = Duration::from_secs(1);
pub(super) const DEADLINE: Duration = API_TIMEOUT.saturating_add(TICK);
pub(super) const RECORD_INTERVAL: Duration = Duration::from_secs(4);

/// At most `burst + per_second * t` events in the first `t` seconds.
pub(super) struct Rate {
    pub(super) burst: u64,
    pub(super) per_second: u64,
}

impl Rate {
    pub(super) fn check(&self, what: &str, count: u64, elapsed: Duration) -> Verdict {
        let allowed = self.burst + self.per_second * elapsed.as_secs();
        require(count <= allowed, || {
            format!("{count} {what} in {elapsed:?}")
        })
    }
}

/// Each of four connections may retry once per second, with three setup requests and the request
/// itself.
pub(super) const REQUESTS: Rate = Rate {
    burst: 100,
    per_second: 16,
};
/// One per `retry.backoff.ms`.
const ERRORS: Rate = Rate {
    burst: 10,
    per_second: 10,
};
const POLLS: Rate = Rate {
    burst: 20,
    per_second: 20,
};

/// The first violated rule.
pub(super) type Verdict = Result<(), String>;

pub(super) fn require(holds: bool, violation: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(violation()) }
}

pub(super) async fn check(cell: Cell, verbose: bool) -> Verdict {
    let mut service = Service::new(cell);
    let verdict = timeout(10 * API_TIMEOUT, service.run()).await;
    let verdict = verdict.unwrap_or_else(|_| Err("a call did not return".to_owned()));
    if verbose {
        print_requests(cell, &service.broker);
        for (time, error) in &service.errors {
            println!("  {time:?} {error}");
        }
    }
    verdict.map_err(|violation| match service.errors.last() {
        Some((_, error)) => format!("{violation}; last error: {error}"),
        None => violation,
    })
}

pub(super) fn print_requests(cell: Cell, broker: &TestBroker) {
    println!("{cell}");
    for request in broker.requests() {
        println!(
            "  {:?} node {}: {:?}",
            request.time, request.node, request.api_key
        );
    }
}

pub(super) fn start_broker(builder: test_broker::Builder, cell: Cell) -> TestBroker {
    let builder = if cell.uses_sasl() {
        builder.sasl(["PLAIN"])
    } else {
        builder
    };
    let broker = builder
        .nodes(2)
        .topic("t", 1)
        .group_initial_rebalance_delay(Duration::ZERO)
        .group_consumer_session_timeout(SESSION_TIMEOUT)
        .group_consumer_heartbeat_interval(Duration::from_secs(3))
        .start_in_memory()
        .unwrap();
    broker.set_user("alice", "secret");
    broker.move_leader("t", 0, LEADER).unwrap();
    broker.move_coordinator("g", COORDINATOR).unwrap();
    broker.set_committed("g", "t", 0, 0).unwrap();
    // Without latency, a retry loop that lacks a backoff would stop the paused clock.
    broker.inject(Fault::delay(Duration::from_millis(2)));
    broker
}

pub(super) fn configure(broker: &TestBroker, cell: Cell) -> ConsumerBuilder {
    let millis = |time: Duration| time.as_millis().to_string();
    let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";"#;
    // Under `latest`, an accidental reset skips records.
    let expects_reset = cell.api == ApiKey::ListOffsets
        || cell.failure == Failure::Code(ErrorCode::OFFSET_OUT_OF_RANGE);
    let mut builder = builder(broker)
        .set(
            "auto.offset.reset",
            if expects_reset { "earliest" } else { "latest" },
        )
        .set("default.api.timeout.ms", &millis(API_TIMEOUT))
        .set("request.timeout.ms", &millis(REQUEST_TIMEOUT))
        .set("fetch.max.wait.ms", "2000")
        .set("socket.connection.setup.timeout.ms", "4000")
        .set("socket.connection.setup.timeout.max.ms", "8000");
    if cell.uses_sasl() {
        builder = builder
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.jaas.config", jaas);
    }
    if cell.api == ApiKey::Metadata {
        builder = builder.set("metadata.max.age.ms", "5000");
    }
    if matches!(cell.api, ApiKey::JoinGroup | ApiKey::SyncGroup) {
        // A healthy coordinator may hold these responses for the whole rebalance timeout.
        builder = builder.set("max.poll.interval.ms", &millis(SESSION_TIMEOUT));
    }
    let auto_commit = cell.activity == Activity::AutoCommit;
    let builder = builder.set("enable.auto.commit", &auto_commit.to_string());
    match cell.mode {
        Mode::Assigned => builder,
        Mode::Classic | Mode::Pipeline(_) => builder
            .group_id("g")
            .set("session.timeout.ms", &millis(SESSION_TIMEOUT)),
        Mode::Consumer => builder.group_id("g").set("group.protocol", "consumer"),
    }
}

/// Injects the cell's fault. An authentication failure is injected only when the request has
/// arrived, so its id is set later.
pub(super) fn inject(broker: &TestBroker, cell: Cell) -> Rc<OnceCell<FaultId>> {
    let limited = move |fault: Fault| match cell.frequency {
        Frequency::Once => fault.times(1),
        Frequency::Permanent => fault,
    };
    let error = |code: ErrorCode| Fault::error(ResponseError::try_from_code(code.0).unwrap());
    let fault = match cell.failure {
        Failure::Code(code) => error(code),
        Failure::Disconnect | Failure::Authentication => Fault::close(),
        Failure::Delay => Fault::delay(Duration::from_millis(2500)),
        Failure::NoResponse => Fault::silence(),
        Failure::CodeAfterApplying(code) => error(code).after_applying(),
        Failure::DisconnectAfterApplying => Fault::close().after_applying(),
        Failure::NoResponseAfterApplying => Fault::silence().after_applying(),
        Failure::LateRequest => Fault::delay(REQUEST_TIMEOUT + TICK),
    };
    let fault = fault.on(cell.api);
    let (fault, mut node) = match cell.scope {
        Scope::Request => (fault, None),
        Scope::Topic => (fault.topic("t"), None),
        Scope::Partition if matches!(cell.mode, Mode::Pipeline(_)) => {
            (fault.partition("out", 0), None)
        }
        Scope::Partition => (fault.partition("t", 0), None),
        Scope::LeaderNode => (fault.node(LEADER), Some(LEADER)),
        Scope::CoordinatorNode => (fault.node(COORDINATOR), Some(COORDINATOR)),
    };
    if cell.failure != Failure::Authentication {
        return Rc::new(broker.inject(limited(fault)).into());
    }
    let any_node_serves = match cell.api {
        ApiKey::Metadata | ApiKey::FindCoordinator => true,
        ApiKey::InitProducerId => cell.mode == Mode::Pipeline(Writes::Idempotent),
        _ => false,
    };
    if any_node_serves {
        // Otherwise the retry could use the other node's open connection, and would not
        // authenticate.
        for node in [LEADER, COORDINATOR] {
            broker.inject(fault.clone().node(node).times(1));
        }
    } else {
        broker.inject(fault.times(1));
    }
    broker.clear_requests();
    let id = Rc::new(OnceCell::new());
    let (broker, injected) = (broker.clone(), Rc::clone(&id));
    tokio::task::spawn_local(async move {
        let arrived = broker.wait_for_requests(|requests| {
            let mut requests = requests
                .iter()
                .filter(|request| request.api_key == cell.api);
            requests.any(|request| request.node == *node.get_or_insert(request.node))
        });
        arrived.await;
        let rejection =
            Fault::error(ResponseError::SaslAuthenticationFailed).on(ApiKey::SaslAuthenticate);
        let rejection = if any_node_serves {
            rejection
        } else {
            rejection.node(node.unwrap())
        };
        injected.set(broker.inject(limited(rejection))).unwrap();
    });
    id
}

struct Service {
    cell: Cell,
    broker: TestBroker,
    consumer: Consumer,
    started: Instant,
    next_record: Instant,
    /// When each undelivered record was produced.
    backlog: VecDeque<Instant>,
    /// The first offset that has never been delivered.
    delivered: i64,
    polls: u64,
    errors: Vec<(Duration, Error)>,
    knows_cause: bool,
}

impl Service {
    fn new(cell: Cell) -> Self {
        let broker = start_broker(TestBroker::builder(), cell);
        Self {
            cell,
            consumer: configure(&broker, cell).spawn_local().unwrap(),
            broker,
            started: Instant::now(),
            next_record: Instant::now(),
            backlog: VecDeque::new(),
            delivered: 0,
            polls: 0,
            errors: Vec::new(),
            knows_cause: false,
        }
    }

    async fn run(&mut self) -> Verdict {
        if self.cell.activity != Activity::Starting {
            self.start().await;
            self.catch_up("no record arrived before the fault").await?;
        }
        let fault = inject(&self.broker, self.cell);
        self.provoke().await;
        let fired = |service: &Self| {
            fault
                .get()
                .is_some_and(|id| service.broker.fault_hits(*id) > 0)
        };
        self.poll_until(fired, "the fault did not fire").await?;

        let observed = match self.cell.frequency {
            Frequency::Once => SESSION_TIMEOUT,
            Frequency::Permanent => DEADLINE,
        };
        let end = Instant::now() + observed;
        while Instant::now() < end || !(self.backlog.is_empty() || self.knows_cause) {
            self.step().await?;
        }
        if self.cell.failure.is_fatal() && self.knows_cause {
            return Ok(());
        }
        self.broker.remove_fault(*fault.get().unwrap());
        self.catch_up("records did not resume after the fault")
            .await
    }

    async fn start(&self) {
        let started = match (self.cell.mode, self.cell.api) {
            (Mode::Assigned, ApiKey::ListOffsets) => self.consumer.assign([tp(0)]).await,
            (Mode::Assigned, _) => self.consumer.assign_at([(tp(0), 0)]).await,
            _ => self.consumer.subscribe(["t"]).await,
        };
        started.unwrap();
    }

    /// Makes the consumer send the cell's request.
    async fn provoke(&mut self) {
        match self.cell.activity {
            Activity::Starting => self.start().await,
            Activity::Reconnecting => {
                self.broker
                    .inject(Fault::close().on(ApiKey::Fetch).times(1));
            }
            Activity::Validating => self.broker.move_leader("t", 0, COORDINATOR).unwrap(),
            Activity::Resubscribing => {
                if let Err(error) = self.consumer.unsubscribe().await {
                    self.log(error);
                }
                self.start().await;
            }
            _ => {}
        }
    }

    /// Produces a record and polls until it is delivered.
    async fn catch_up(&mut self, violation: &str) -> Verdict {
        self.produce();
        self.poll_until(|service| service.backlog.is_empty(), violation)
            .await
    }

    async fn poll_until(&mut self, done: impl Fn(&Self) -> bool, violation: &str) -> Verdict {
        let since = Instant::now();
        while !done(self) {
            require(since.elapsed() < DEADLINE, || violation.to_owned())?;
            self.step().await?;
        }
        Ok(())
    }

    fn produce(&mut self) {
        produce(&self.broker, 0, 1);
        self.backlog.push_back(Instant::now());
        self.next_record = Instant::now() + RECORD_INTERVAL;
    }

    /// One iteration of the service's loop.
    async fn step(&mut self) -> Verdict {
        if Instant::now() >= self.next_record {
            self.produce();
        }
        self.polls += 1;
        match self.consumer.poll(TICK).await {
            Ok(records) => self.process(&offsets(&records)).await?,
            Err(error) => self.log(error),
        }
        let stalled = self
            .backlog
            .front()
            .is_some_and(|produced| produced.elapsed() >= DEADLINE);
        require(!stalled || self.knows_cause, || {
            "stalled without reporting the cause".to_owned()
        })?;
        require(self.committed() <= self.delivered, || {
            "committed undelivered records".to_owned()
        })?;
        let elapsed = self.started.elapsed();
        for (what, count, rate) in [
            ("requests", self.broker.counters().requests, REQUESTS),
            ("errors", self.errors.len() as u64, ERRORS),
            ("polls", self.polls, POLLS),
        ] {
            rate.check(what, count, elapsed)?;
        }
        Ok(())
    }

    async fn process(&mut self, offsets: &[i64]) -> Verdict {
        // A member that rejoins starts at the committed offset, and a reset at the log start.
        let may_repeat = self.cell.mode != Mode::Assigned
            || self.cell.failure == Failure::Code(ErrorCode::OFFSET_OUT_OF_RANGE);
        for &offset in offsets {
            if offset == self.delivered {
                self.delivered += 1;
                self.backlog.pop_front();
            } else {
                require(offset < self.delivered && may_repeat, || {
                    format!("delivered offset {offset}, expected {}", self.delivered)
                })?;
            }
        }
        if let (Activity::ManualCommit, Some(&last)) = (self.cell.activity, offsets.last()) {
            match timeout(DEADLINE, self.consumer.commit()).await {
                Ok(Ok(())) => require(self.committed() > last, || {
                    "a successful commit was not stored".to_owned()
                })?,
                Ok(Err(error)) => {
                    self.log(error);
                    require(self.knows_cause, || {
                        "a commit failed without reporting the cause".to_owned()
                    })?;
                }
                Err(_) => return Err("a commit missed its deadline".to_owned()),
            }
        }
        Ok(())
    }

    fn committed(&self) -> i64 {
        self.broker.committed("g", "t", 0).unwrap().offset
    }

    fn log(&mut self, error: Error) {
        self.knows_cause |= self.cell.failure.is_cause_of(&error);
        self.errors.push((self.started.elapsed(), error));
    }
}
