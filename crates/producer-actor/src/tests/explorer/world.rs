//! One state of the whole model, and the events that lead to the next ones.

use std::collections::VecDeque;

use kafka_types::ErrorCode;

use super::automaton::{Automaton, ClientState};
use super::client::{Input, Output, Waits};
use super::cluster::Cluster;
use super::ledger::{Checked, Ledger, check_sequence_numbers};
use super::protocol::{Batch, Call, CallResponse, Node, PARTITIONS, ProduceResponse};
use super::records::Record;
use super::scenario::{Caller, Mode, Scenario};

/// What happens to one batch of a Produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchFault {
    /// The error shows that the batch was not appended.
    Rejected,
    /// The error is the same in these two cases.
    AppendedWithError,
    DroppedWithError,
    /// The partition has moved to the other broker.
    LeaderMoved,
    /// The markers of the previous transaction are still being written.
    Concurrent,
}

/// What happens to a request to a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallFault {
    Rejected,
    AppliedWithError,
    /// The connection fails, and the request may be applied late.
    Lost,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    EndCompression,
    Wake,
    Wait,
    Describe,
    /// The producer receives the response to its oldest request to this broker.
    Respond(Node),
    RespondToCall,
    /// The request takes effect, and its response is still in flight. Only the order of a
    /// transaction's requests to different brokers makes this differ from a later response.
    Serve(Node),
    ServeCall,
    /// The next request of a failed connection takes effect.
    ApplyLate(usize),
    /// The leaders begin to reject the oversized and invalid records.
    Tighten,
    Admit,
    Begin,
    Commit,
    WithdrawFailed(Record),

    // Each of these counts as a fault.
    FailBatch(Node, usize, BatchFault),
    Disconnect(Node),
    FailCall(CallFault),
    /// The coordinator aborts the transaction by itself.
    Fence,

    // Each of these counts as an interruption.
    ReachDeadline(Record),
    ReachTimeout,
    Withdraw(Record),
    CommitEarly,
    Abort,
}

impl Event {
    /// The number of variants.
    pub(super) const KINDS: usize = 23;
}

/// A request that the producer waits for.
#[derive(Debug, Clone, Hash)]
enum Exchange<Request, Response> {
    Sent(Request),
    Served(Response),
}

/// The requests of a failed connection that its broker has yet to read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Late {
    Produce(Node, VecDeque<Vec<Batch>>),
    Call(Call),
}

/// Where the caller is in its current transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Before,
    Opening,
    Open,
    Committing,
    Aborting,
}

/// What all states of one search share.
pub(super) struct Context<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) automaton: Automaton<'a>,
    /// Receives the client's inputs and outputs, while a violation is explained.
    pub(super) trace: Option<Vec<String>>,
}

impl<'a> Context<'a> {
    pub(super) fn new(scenario: &'a Scenario) -> Self {
        Self {
            scenario,
            automaton: Automaton::new(scenario),
            trace: None,
        }
    }

    pub(super) fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(line());
        }
    }
}

#[derive(Debug, Clone, Hash)]
pub(super) struct World {
    client: ClientState,
    cluster: Cluster,
    ledger: Ledger,
    connections: [VecDeque<Exchange<Vec<Batch>, ProduceResponse>>; PARTITIONS],
    call: Option<Exchange<Call, CallResponse>>,
    late: Vec<Late>,
    next_record: Record,
    transaction: u8,
    phase: Phase,
    faults_left: u8,
    interruptions_left: u8,
}

impl World {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            client: ClientState::INITIAL,
            cluster: Cluster::new(scenario),
            ledger: Ledger::default(),
            connections: Default::default(),
            call: None,
            late: Vec::new(),
            next_record: Record(0),
            transaction: 0,
            phase: Phase::Before,
            faults_left: scenario.faults,
            interruptions_left: scenario.interruptions,
        }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The most batches of one partition that are in flight.
    pub(super) fn batches_in_flight(&self) -> usize {
        let of_partition = |partition| {
            let has_it = |exchange: &&Exchange<Vec<Batch>, ProduceResponse>| match exchange {
                Exchange::Sent(batches) => batches.iter().any(|it| it.partition == partition),
                Exchange::Served(results) => results.iter().any(|(it, _)| *it == partition),
            };
            self.connections.iter().flatten().filter(has_it).count()
        };
        (0..PARTITIONS).map(of_partition).max().unwrap_or(0)
    }

    /// Whether the records that precede the search have been written.
    pub(super) fn is_warm(&self, scenario: &Scenario) -> bool {
        self.next_record.0 >= scenario.warm_records && self.ledger.pending().is_empty()
    }

    /// The events of a healthy cluster and of callers that finish their work. The first is the
    /// state's *continuation*.
    pub(super) fn ordinary_events(&self, context: &Context<'_>) -> Vec<Event> {
        let (scenario, waits) = (context.scenario, context.automaton.waits(self.client));
        let mut events = Vec::new();
        let mut add = |is_possible: bool, event| events.extend(is_possible.then_some(event));
        let is_free = !waits.is_updating;
        add(waits.for_compression, Event::EndCompression);
        add(waits.for_wake, Event::Wake);
        add(is_free && waits.for_metadata, Event::Describe);
        for (node, requests) in self.connections.iter().enumerate() {
            add(is_free && !requests.is_empty(), Event::Respond(node));
        }
        add(is_free && self.call.is_some(), Event::RespondToCall);
        add(is_free && waits.for_timer, Event::Wait);
        for record in self.ledger.failed_outputs().iter() {
            add(true, Event::WithdrawFailed(record));
        }
        let has_record = self.has_record_to_admit(scenario);
        add(has_record, Event::Admit);
        let is_open = self.phase == Phase::Open;
        add(is_free && is_open && !has_record, Event::Commit);
        let has_transaction = self.transaction < scenario.transactions();
        add(
            is_free && has_transaction && self.phase == Phase::Before,
            Event::Begin,
        );
        events
    }

    fn has_record_to_admit(&self, scenario: &Scenario) -> bool {
        match scenario.mode.is_transactional() {
            false => self.next_record.index() < scenario.records.len(),
            true => {
                let own = scenario.records_of(self.transaction);
                self.phase == Phase::Open && own.contains(self.next_record)
            }
        }
    }

    /// The events that may happen, but need not.
    pub(super) fn optional_events(&self, context: &Context<'_>) -> Vec<Event> {
        let (scenario, waits) = (context.scenario, context.automaton.waits(self.client));
        let mut events = Vec::from_iter((0..self.late.len()).map(Event::ApplyLate));
        if self.cluster.is_lenient {
            events.push(Event::Tighten);
        }
        if scenario.mode.is_transactional() {
            let nodes = (0..PARTITIONS).filter(|node| self.first_unserved(*node).is_some());
            events.extend(nodes.map(Event::Serve));
            if matches!(self.call, Some(Exchange::Sent(_))) {
                events.push(Event::ServeCall);
            }
        }
        if self.faults_left > 0 && !waits.is_updating {
            self.add_faults(scenario, &mut events);
        }
        if self.interruptions_left > 0 {
            self.add_interruptions(scenario, waits, &mut events);
        }
        events
    }

    fn add_faults(&self, scenario: &Scenario, events: &mut Vec<Event>) {
        use BatchFault::{AppendedWithError, Concurrent, DroppedWithError, LeaderMoved, Rejected};
        for (node, requests) in self.connections.iter().enumerate() {
            if let Some(Exchange::Sent(batches)) = requests.front() {
                for batch in batches {
                    let event = |fault| Event::FailBatch(node, batch.partition, fault);
                    let faults = [Rejected, AppendedWithError, DroppedWithError, LeaderMoved];
                    events.extend(faults.map(event));
                    if scenario.mode == Mode::TransactionsV2 {
                        events.push(event(Concurrent));
                    }
                }
            }
            if !requests.is_empty() {
                events.push(Event::Disconnect(node));
            }
        }
        if scenario.has_coordinator_faults {
            if matches!(self.call, Some(Exchange::Sent(_))) {
                use CallFault::{AppliedWithError, Lost, Rejected};
                events.extend([Rejected, AppliedWithError, Lost].map(Event::FailCall));
            }
            if self.cluster.has_open_transaction() {
                events.push(Event::Fence);
            }
        }
    }

    fn add_interruptions(&self, scenario: &Scenario, waits: Waits, events: &mut Vec<Event>) {
        let pending = self.ledger.pending().iter();
        if scenario.caller == Caller::Processor {
            events.extend(pending.map(Event::Withdraw));
        } else if !waits.is_updating {
            events.extend(pending.map(Event::ReachDeadline));
        }
        if waits.is_updating || self.phase == Phase::Before {
            return;
        }
        events.push(Event::ReachTimeout);
        match (scenario.caller, self.phase) {
            (Caller::Application, Phase::Open) | (Caller::Processor, Phase::Committing) => {
                events.push(Event::Abort);
            }
            _ => {}
        }
        if self.has_record_to_admit(scenario) {
            events.push(Event::CommitEarly);
        }
    }

    /// Runs an event, and checks the state after it.
    pub(super) fn step(&mut self, context: &mut Context<'_>, event: Event) -> Checked {
        context.note(|| format!("{event:?}"));
        if let Some(input) = self.happen(context.scenario, event)? {
            self.give(context, &input)?;
        }
        while !context.scenario.has_slow_lookups
            && let waits = context.automaton.waits(self.client)
            && waits.for_metadata
            && !waits.is_updating
        {
            self.give(context, &Input::Metadata(self.cluster.leaders()))?;
        }
        self.ledger.check(context.scenario, self.cluster.logs())
    }

    /// Checks a state that has no ordinary event.
    pub(super) fn check_end(&self, scenario: &Scenario) -> Checked {
        self.ledger.check_end(scenario)
    }

    /// Changes everything outside the client, and returns what the client notices.
    fn happen(&mut self, scenario: &Scenario, event: Event) -> Result<Option<Input>, String> {
        match event {
            Event::FailBatch(..) | Event::Disconnect(_) | Event::FailCall(_) | Event::Fence => {
                self.faults_left -= 1;
            }
            Event::ReachDeadline(_)
            | Event::ReachTimeout
            | Event::Withdraw(_)
            | Event::CommitEarly
            | Event::Abort => self.interruptions_left -= 1,
            _ => {}
        }
        Ok(Some(match event {
            Event::EndCompression => Input::EndCompression,
            Event::Wake => Input::Wake,
            Event::Wait => Input::Wait,
            Event::Describe => Input::Metadata(self.cluster.leaders()),
            Event::Respond(node) => self.respond(scenario, node, None)?,
            Event::FailBatch(node, partition, fault) => {
                self.respond(scenario, node, Some((partition, fault)))?
            }
            Event::RespondToCall => self.respond_to_call(scenario, None),
            Event::FailCall(fault) => self.respond_to_call(scenario, Some(fault)),
            Event::Disconnect(node) => self.disconnect(node),
            Event::Admit => {
                let record = self.next_record;
                self.next_record.0 += 1;
                self.ledger.admitted(scenario, record);
                Input::Admit(record)
            }
            Event::Withdraw(record) | Event::WithdrawFailed(record) => {
                self.ledger.withdrawn(record);
                Input::Withdraw(record)
            }
            Event::Begin => self.begin(scenario),
            Event::Commit | Event::CommitEarly => {
                self.request_commit(scenario);
                Input::Commit(self.transaction)
            }
            Event::Abort => {
                self.phase = Phase::Aborting;
                self.ledger.permit_failure(self.transaction);
                Input::Abort(self.transaction)
            }
            Event::ReachDeadline(record) => {
                self.permit_failure(scenario);
                Input::ReachDeadline(record)
            }
            Event::ReachTimeout => {
                self.permit_failure(scenario);
                Input::ReachTimeout
            }
            Event::Serve(_)
            | Event::ServeCall
            | Event::ApplyLate(_)
            | Event::Tighten
            | Event::Fence => {
                self.happen_unnoticed(scenario, event)?;
                return Ok(None);
            }
        }))
    }

    fn happen_unnoticed(&mut self, scenario: &Scenario, event: Event) -> Checked {
        match event {
            Event::Serve(node) => {
                let (at, batches) = self.first_unserved(node).expect("a request");
                let response = self.serve(scenario, node, &batches, None)?;
                self.connections[node][at] = Exchange::Served(response);
            }
            Event::ServeCall => {
                if let Some(Exchange::Sent(call)) = self.call {
                    self.call = Some(Exchange::Served(self.cluster.coordinate(scenario, call)));
                }
            }
            Event::ApplyLate(index) => match self.late.remove(index) {
                Late::Produce(node, mut requests) => {
                    let batches = requests.pop_front().expect("a request");
                    self.serve(scenario, node, &batches, None)?;
                    self.delay(node, requests);
                }
                Late::Call(call) => {
                    let _lost = self.cluster.coordinate(scenario, call);
                    // The coordinator aborts whichever transaction it finds open, or takes the
                    // epoch from the next one.
                    if matches!(call, Call::InitProducerId(_)) {
                        self.permit_all_failures(scenario);
                    }
                }
            },
            Event::Tighten => self.cluster.is_lenient = false,
            Event::Fence => {
                self.cluster.fence(scenario.mode);
                self.permit_all_failures(scenario);
            }
            _ => unreachable!("the client notices {event:?}"),
        }
        Ok(())
    }

    /// Notes that the current transaction, if there is one, need not commit.
    fn permit_failure(&mut self, scenario: &Scenario) {
        if self.transaction < scenario.transactions() {
            self.ledger.permit_failure(self.transaction);
        }
    }

    /// The producer cannot always distinguish a newer epoch from a successor's, and then fails all
    /// later transactions too.
    fn permit_all_failures(&mut self, scenario: &Scenario) {
        for transaction in self.transaction..scenario.transactions() {
            self.ledger.permit_failure(transaction);
        }
    }

    fn begin(&mut self, scenario: &Scenario) -> Input {
        let records = scenario.records_of(self.transaction);
        self.next_record = records.first().expect("a transaction has records");
        self.phase = Phase::Opening;
        if scenario.caller == Caller::Processor {
            (records.iter()).for_each(|it| self.ledger.add_to_transaction(scenario, it));
            self.request_commit(scenario);
        }
        Input::Begin(self.transaction)
    }

    fn request_commit(&mut self, scenario: &Scenario) {
        self.phase = Phase::Committing;
        self.ledger.commit_requested(self.transaction);
        if scenario.has_offsets || scenario.caller == Caller::Processor {
            (self.ledger).add_to_transaction(scenario, Record::offsets_of(self.transaction));
        }
    }

    fn first_unserved(&self, node: Node) -> Option<(usize, Vec<Batch>)> {
        let mut requests = self.connections[node].iter().enumerate();
        requests.find_map(|(at, exchange)| match exchange {
            Exchange::Sent(batches) => Some((at, batches.clone())),
            Exchange::Served(_) => None,
        })
    }

    fn respond(
        &mut self,
        scenario: &Scenario,
        node: Node,
        fault: Option<(usize, BatchFault)>,
    ) -> Result<Input, String> {
        let response = match self.connections[node].pop_front().expect("a request") {
            Exchange::Sent(batches) => self.serve(scenario, node, &batches, fault)?,
            Exchange::Served(response) => response,
        };
        Ok(Input::Produced(node, response))
    }

    fn serve(
        &mut self,
        scenario: &Scenario,
        node: Node,
        batches: &[Batch],
        fault: Option<(usize, BatchFault)>,
    ) -> Result<ProduceResponse, String> {
        let mut response = Vec::new();
        for &batch in batches {
            let fault = fault.filter(|(partition, _)| *partition == batch.partition);
            let cluster = &mut self.cluster;
            let result = match fault.map(|(_, fault)| fault) {
                None => cluster.produce(scenario, node, batch),
                Some(BatchFault::Rejected) => Err(ErrorCode::NOT_ENOUGH_REPLICAS.into()),
                Some(BatchFault::Concurrent) => Err(ErrorCode::CONCURRENT_TRANSACTIONS.into()),
                Some(BatchFault::DroppedWithError) => Err(ErrorCode::REQUEST_TIMED_OUT.into()),
                Some(BatchFault::AppendedWithError) => (cluster.produce(scenario, node, batch))
                    .and(Err(ErrorCode::REQUEST_TIMED_OUT.into())),
                Some(BatchFault::LeaderMoved) => {
                    cluster.move_leader(batch.partition);
                    cluster.produce(scenario, node, batch)
                }
            };
            if result.is_ok() {
                check_sequence_numbers(batch, &cluster.logs()[batch.partition])?;
            }
            response.push((batch.partition, result));
        }
        Ok(response)
    }

    fn respond_to_call(&mut self, scenario: &Scenario, fault: Option<CallFault>) -> Input {
        let call = match self.call.take().expect("a request") {
            Exchange::Sent(call) => call,
            Exchange::Served(response) => return Input::Coordinated(Some(response)),
        };
        Input::Coordinated(match fault {
            None => Some(self.cluster.coordinate(scenario, call)),
            Some(CallFault::Rejected) => Some(Err(ErrorCode::CONCURRENT_TRANSACTIONS)),
            Some(CallFault::AppliedWithError) => {
                Some((self.cluster.coordinate(scenario, call)).and(Err(ErrorCode::NOT_COORDINATOR)))
            }
            Some(CallFault::Lost) => {
                self.late.push(Late::Call(call));
                self.late.sort();
                None
            }
        })
    }

    fn disconnect(&mut self, node: Node) -> Input {
        let requests = std::mem::take(&mut self.connections[node]).into_iter();
        let unread = requests.filter_map(|exchange| match exchange {
            Exchange::Sent(batches) => Some(batches),
            Exchange::Served(_) => None,
        });
        self.delay(node, unread.collect());
        Input::Disconnected(node)
    }

    fn delay(&mut self, node: Node, requests: VecDeque<Vec<Batch>>) {
        if !requests.is_empty() {
            self.late.push(Late::Produce(node, requests));
            self.late.sort();
        }
    }

    fn give(&mut self, context: &mut Context<'_>, input: &Input) -> Checked {
        context.note(|| format!("    -> {input:?}"));
        let (client, outputs) = context.automaton.step(self.client, input);
        self.client = client;
        for output in &*outputs {
            context.note(|| format!("    <- {output:?}"));
            self.take(context.scenario, output)?;
        }
        Ok(())
    }

    fn take(&mut self, scenario: &Scenario, output: &Output) -> Checked {
        let ledger = &mut self.ledger;
        match *output {
            Output::Produce(node, ref batches) => {
                for batch in batches {
                    ledger.transmitted(scenario, *batch, &self.cluster.logs()[batch.partition])?;
                }
                self.connections[node].push_back(Exchange::Sent(batches.clone()));
            }
            Output::Coordinate(call) => self.call = Some(Exchange::Sent(call)),
            Output::Refused(record) => ledger.refused(scenario, record)?,
            Output::Written(record, offset) => ledger.written(record, offset)?,
            Output::Failed(record, outcome, ref cause) => {
                let log = &self.cluster.logs()[scenario.partition(record)];
                ledger.failed(scenario, log, record, outcome, cause)?;
            }
            Output::Due(record) => ledger.reached_deadline(scenario, record),
            Output::Opened => self.phase = Phase::Open,
            Output::Concluded(transaction, verdict, ref error) => {
                ledger.concluded(transaction, verdict, error.as_deref())?;
                (self.transaction, self.phase) = (transaction + 1, Phase::Before);
            }
            Output::Decided(transaction, verdict) => ledger.decided(transaction, verdict),
        }
        Ok(())
    }
}
