//! The real machine, in a shell that does what the actor and its handles do. No other module of the
//! explorer calls the machine.
//!
//! Connections, producer ids and FindCoordinator succeed at once. Everything else waits for an
//! [`Input`].

use std::collections::{BTreeSet, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_wire::WireError;

use super::codec;
use super::fingerprint::{FIRST_FIXED_ID, fingerprint};
use super::protocol::{Batch, Call, CallResponse, Leader, Node, PARTITIONS, ProduceResponse};
use super::records::Record;
use super::scenario::{BACKOFF, Caller, DEADLINE, Scenario, TRANSACTION_TIMEOUT};
use crate::intake::Receipt;
use crate::intake::machine::Intake;
use crate::machine::{
    CallId, CompressionTask, Effect, Ending, ProducerMachine, Request, RequestId, Response,
    TransactionCall,
};
use crate::{AbortCause, Outcome, Ticket, Transaction, TransactionError, Verdict};

/// A timer within this time is a backoff or a pause between requests. A later one is a timeout.
const NEAR: Duration = Duration::from_millis(400);

/// Records that are admitted this far apart have deadlines of their own.
const ADMISSION_INTERVAL: Duration = Duration::from_millis(11);

/// The most replies that the shell gives at once. More would mean that the machine repeats a
/// request without a backoff.
const MAX_REPLIES: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Input {
    /// On a caller's thread, which is possible during a compression too.
    Admit(Record),
    Withdraw(Record),
    /// The actor advances the machine, because a caller has woken it or its compressions have
    /// ended.
    Wake,
    EndCompression,
    /// The clock advances to the machine's next timer.
    Wait,
    /// The clock advances to the record's deadline.
    ReachDeadline(Record),
    /// The clock advances by `transaction.timeout.ms`, which equals `max.block.ms`.
    ReachTimeout,
    Metadata([Leader; PARTITIONS]),
    /// The response to the broker's oldest request.
    Produced(Node, ProduceResponse),
    Disconnected(Node),
    /// `None` if the connection has failed.
    Coordinated(Option<CallResponse>),
    Begin(u8),
    Commit(u8),
    Abort(u8),
}

#[derive(Debug, Clone)]
pub(super) enum Output {
    Produce(Node, Vec<Batch>),
    Coordinate(Call),
    /// The record was not admitted.
    Refused(Record),
    /// A processor's output has no offset.
    Written(Record, Option<usize>),
    /// With the cause. The outcome of a processor's output is unknown.
    Failed(Record, Outcome, String),
    /// The record has reached its deadline. This precedes its result.
    Due(Record),
    Opened,
    /// A transaction's result, with the text of its error.
    Concluded(u8, Verdict, Option<String>),
    /// The later verdict on a transaction whose result was unknown.
    Decided(u8, Verdict),
}

/// The inputs that the client waits for, apart from the responses to its outputs.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Waits {
    /// The actor is in the middle of an update, so only the callers' threads reach the machine.
    pub(super) is_updating: bool,
    pub(super) for_compression: bool,
    pub(super) for_wake: bool,
    pub(super) for_metadata: bool,
    pub(super) for_timer: bool,
}

/// An input that the shell gives by itself, when the actor is free.
#[derive(Debug)]
enum Reply {
    Connected(Node),
    ProducerId(Node),
    Coordinator,
    Lost(Node, RequestId),
    /// The application drops the handle of a transaction that has ended.
    Dropped(CallId),
}

/// The state outside the machine that decides the client's future. It is part of the fingerprint.
#[derive(Debug, Default)]
struct Shell {
    is_open: [bool; PARTITIONS],
    in_flight: [VecDeque<RequestId>; PARTITIONS],
    lookups: VecDeque<RequestId>,
    call: Option<Request>,
    compressions: VecDeque<CompressionTask>,
    replies: VecDeque<Reply>,
    is_updating: bool,
    is_woken: bool,
    alarm: Option<Instant>,
    /// The deadlines of the receipts without a result.
    deadlines: Vec<(Record, Instant)>,
    has_reached_deadline: bool,
}

pub(super) struct Client<'a> {
    scenario: &'a Scenario,
    intake: Intake,
    now: Instant,
    shell: Shell,
    /// The records of each compression.
    uncompressed: VecDeque<Vec<Bytes>>,
    receipts: Vec<(Record, Receipt)>,
    /// `None` during a replay, which need not decode the requests.
    outputs: Option<Vec<Output>>,
}

const fn call_id(transaction: u8) -> CallId {
    CallId(FIRST_FIXED_ID + transaction as u64)
}

const fn transaction_of(CallId(id): CallId) -> u8 {
    (id - FIRST_FIXED_ID) as u8
}

fn ticket(record: Record) -> Ticket {
    Ticket {
        partition: 0,
        sequence: record.0.into(),
        write: 0,
    }
}

fn closed(node: Node) -> WireError {
    let peer = codec::peer(node);
    WireError::Closed { peer }
}

impl<'a> Client<'a> {
    pub(super) fn new(scenario: &'a Scenario, now: Instant) -> Self {
        Self {
            scenario,
            intake: Intake::new(ProducerMachine::new((now, 0), scenario.config(), 1)),
            now,
            shell: Shell::default(),
            uncompressed: VecDeque::new(),
            receipts: Vec::new(),
            outputs: None,
        }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let state = format!("{:?}", (&self.intake.machine, &self.shell));
        fingerprint(&state, self.now)
    }

    pub(super) fn waits(&self) -> Waits {
        let shell = &self.shell;
        Waits {
            is_updating: shell.is_updating,
            for_compression: !shell.compressions.is_empty(),
            for_wake: shell.compressions.is_empty() && (shell.is_woken || shell.is_updating),
            for_metadata: !shell.lookups.is_empty(),
            for_timer: shell.alarm.is_some_and(|at| at < self.now + NEAR),
        }
    }

    /// Like [`apply`](Self::apply), and returns the outputs.
    pub(super) fn observe(&mut self, input: &Input) -> Vec<Output> {
        self.outputs = Some(Vec::new());
        self.apply(input);
        self.outputs.take().unwrap_or_default()
    }

    pub(super) fn apply(&mut self, input: &Input) {
        match *input {
            Input::Admit(record) => self.admit(record),
            Input::Withdraw(record) => {
                self.intake.withdraw(&BTreeSet::from([ticket(record)]));
                self.shell.is_woken |= self.intake.take_wakeup();
            }
            Input::EndCompression => {
                let job = self.shell.compressions.pop_front().expect("a compression");
                let records = self.uncompressed.pop_front().expect("its records");
                (self.intake.machine.writer).compressed(job, codec::compress(&records));
            }
            _ => {
                self.deliver(input);
                self.update();
            }
        }
        self.take_results();
    }

    fn admit(&mut self, record: Record) {
        // After a deadline, a later admission would be too close to the next one.
        if self.scenario.has_deadlines() && !self.shell.has_reached_deadline {
            self.set_time(self.now + ADMISSION_INTERVAL);
        }
        let message = codec::message(self.scenario, record);
        match self.scenario.caller {
            Caller::Processor => _ = self.intake.write(ticket(record), &[message]),
            Caller::Application => match self.intake.admit(
                &message.view(),
                crate::intake::machine::SenderKind::Impatient,
            ) {
                Ok(receipt) => {
                    self.receipts.push((record, receipt));
                    self.shell.deadlines.push((record, self.now + DEADLINE));
                }
                Err(_) => self.emit(|| Output::Refused(record)),
            },
        }
        self.shell.is_woken |= self.intake.take_wakeup();
    }

    /// Passes an input to the machine on the actor's thread.
    fn deliver(&mut self, input: &Input) {
        let (shell, machine) = (&mut self.shell, &mut self.intake.machine);
        match *input {
            Input::Admit(_) | Input::Withdraw(_) | Input::EndCompression | Input::Wake => {}
            // All backoffs end together, so that their jitter does not matter.
            Input::Wait => {
                let alarm = shell.alarm.expect("a timer");
                self.set_time(alarm.max(self.now + 2 * BACKOFF));
            }
            Input::ReachDeadline(record) => {
                shell.has_reached_deadline = true;
                let deadline = shell.deadlines.iter().find(|(it, _)| *it == record);
                let (_, deadline) = *deadline.expect("a receipt without a result");
                self.set_time(deadline);
            }
            Input::ReachTimeout => self.set_time(self.now + TRANSACTION_TIMEOUT),
            Input::Metadata(leaders) => {
                let id = shell.lookups.pop_front().expect("a Metadata request");
                (machine.writer).metadata_received(id, Ok(codec::metadata(leaders)));
            }
            Input::Produced(node, ref response) => {
                let id = shell.in_flight[node].pop_front().expect("a request");
                let response = Ok(codec::produced(response));
                machine.writer.produced(codec::node_id(node), id, response);
            }
            Input::Disconnected(node) => {
                shell.is_open[node] = false;
                let lost = shell.in_flight[node].drain(..);
                shell.replies.extend(lost.map(|id| Reply::Lost(node, id)));
            }
            Input::Coordinated(response) => {
                let (mode, request) = (self.scenario.mode, shell.call.take().expect("a request"));
                let response = response.map(|it| codec::response(mode, &request, it));
                machine.coordinator_responded(response.ok_or_else(|| closed(0)));
            }
            Input::Begin(transaction) => {
                let job = match self.scenario.caller {
                    Caller::Application => TransactionCall::Open(self.now),
                    Caller::Processor => {
                        let records = self.scenario.records_of(transaction).iter();
                        let messages = records.map(|it| codec::message(self.scenario, it));
                        let (member, offsets) = codec::inputs(transaction);
                        TransactionCall::Whole(
                            Transaction::new(messages.collect(), member, offsets),
                            None,
                        )
                    }
                };
                machine.begin(call_id(transaction), job);
            }
            Input::Commit(transaction) => {
                let inputs = (self.scenario.has_offsets).then(|| codec::inputs(transaction));
                (self.intake).end(call_id(transaction), Ending::Commit(inputs));
            }
            Input::Abort(transaction) => match self.scenario.caller {
                Caller::Application => self.abort(call_id(transaction)),
                Caller::Processor => machine.revoke(),
            },
        }
    }

    fn abort(&mut self, id: CallId) {
        self.intake.end(id, Ending::Abort(AbortCause::Requested));
    }

    fn set_time(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.intake.machine.writer.now = self.now;
        if let Some(outputs) = &mut self.outputs {
            let due = self.shell.deadlines.iter().filter(|(_, at)| *at <= now);
            outputs.extend(due.map(|(record, _)| Output::Due(*record)));
        }
    }

    /// Advances the machine and gives it the shell's own replies, until it waits for an input.
    fn update(&mut self) {
        for _ in 0..MAX_REPLIES {
            let is_open = self.shell.is_open;
            let round = (self.intake).advance(&|address| is_open[codec::node_at(address)]);
            (self.shell.alarm, self.shell.is_woken) = (round.next, false);
            round.effects.into_iter().for_each(|it| self.perform(it));
            self.shell.is_updating = !self.shell.compressions.is_empty();
            if self.shell.is_updating {
                return;
            }
            match self.shell.replies.pop_front() {
                Some(reply) => self.reply(&reply),
                None => return,
            }
        }
        panic!("termination: the machine's effects do not end");
    }

    fn reply(&mut self, reply: &Reply) {
        let machine = &mut self.intake.machine;
        match *reply {
            Reply::Connected(node) => {
                self.shell.is_open[node] = true;
                machine.writer.connected(codec::node_id(node), Ok(()));
            }
            Reply::ProducerId(node) => {
                let response = Ok(Ok(codec::producer_id(0)));
                (machine.writer).producer_id_received(codec::node_id(node), response);
            }
            Reply::Coordinator => {
                machine.coordinator_responded(Ok(Response::Coordinator(codec::peer(0))));
            }
            Reply::Lost(node, id) => {
                (machine.writer).produced(codec::node_id(node), id, Err(closed(node)));
            }
            Reply::Dropped(id) => self.abort(id),
        }
    }

    fn perform(&mut self, effect: Effect) {
        let (shell, scenario) = (&mut self.shell, self.scenario);
        match effect {
            Effect::RequestMetadata(id, ..) => shell.lookups.push_back(id),
            Effect::RequestProducerId(_, peer) => {
                let node = codec::node_at(&peer.address);
                shell.replies.push_back(Reply::ProducerId(node));
            }
            Effect::Connect(_, peer) => {
                let node = codec::node_at(&peer.address);
                shell.replies.push_back(Reply::Connected(node));
            }
            Effect::Compress(job, records) => {
                shell.compressions.push_back(job);
                self.uncompressed.push_back(records);
            }
            Effect::Produce(id, _, peer, batches, _) => {
                let node = codec::node_at(&peer.address);
                assert!(shell.is_open[node], "a request needs an open connection");
                shell.in_flight[node].push_back(id);
                let decoded = batches.iter().map(|batch| codec::batch(scenario, batch));
                self.emit(|| Output::Produce(node, decoded.collect()));
            }
            Effect::Coordinate(call) => match codec::call(&call.request) {
                None => shell.replies.push_back(Reply::Coordinator),
                Some(model) => {
                    shell.call = Some(call.request);
                    self.emit(|| Output::Coordinate(model));
                }
            },
            Effect::Opened(_) => self.emit(|| Output::Opened),
            Effect::CompleteTransaction(id, result, report) if id >= call_id(0) => {
                self.conclude(id, &result, report.is_in_doubt);
            }
            Effect::Decided(id, verdict) => {
                shell.replies.push_back(Reply::Dropped(id));
                self.emit(|| Output::Decided(transaction_of(id), verdict));
            }
            // The other effects are for the log, or for callers that the scenarios do not have.
            _ => {}
        }
    }

    /// An application keeps a transaction that is in doubt until its verdict.
    fn conclude(&mut self, id: CallId, result: &Result<(), TransactionError>, is_in_doubt: bool) {
        let verdict = match result {
            Ok(()) => Verdict::Committed,
            Err(_) if is_in_doubt => Verdict::Inconclusive,
            Err(_) => Verdict::Aborted,
        };
        if self.scenario.caller == Caller::Application && !is_in_doubt {
            self.shell.replies.push_back(Reply::Dropped(id));
        }
        let error = || result.as_ref().err().map(ToString::to_string);
        self.emit(|| Output::Concluded(transaction_of(id), verdict, error()));
    }

    fn take_results(&mut self) {
        let mut task = Context::from_waker(Waker::noop());
        for (record, mut receipt) in std::mem::take(&mut self.receipts) {
            let Poll::Ready(result) = Pin::new(&mut receipt).poll(&mut task) else {
                self.receipts.push((record, receipt));
                continue;
            };
            self.shell.deadlines.retain(|(it, _)| *it != record);
            let partition = self.scenario.partition(record) as i32;
            self.emit(|| match result {
                Ok(written) => {
                    assert_eq!(written.partition, partition, "G2: {record:?}");
                    let offset = written.offset.expect("G2: the broker has sent an offset");
                    Output::Written(record, Some(offset as usize))
                }
                Err(failure) => Output::Failed(record, failure.outcome, failure.cause.to_string()),
            });
        }
        if let Poll::Ready(results) = self.intake.poll_outputs(Waker::noop()) {
            let record = |ticket: Ticket| Record(ticket.sequence as u8);
            for ticket in results.written {
                self.emit(|| Output::Written(record(ticket), None));
            }
            for (ticket, error) in results.failed {
                self.emit(|| Output::Failed(record(ticket), Outcome::Unknown, error.to_string()));
            }
        }
    }

    fn emit(&mut self, output: impl FnOnce() -> Output) {
        if let Some(outputs) = &mut self.outputs {
            outputs.push(output());
        }
    }
}
