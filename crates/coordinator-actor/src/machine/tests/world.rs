//! The test harness: one state machine, a simulated clock and a record of all effects.

use super::*;

pub(super) struct World {
    pub(super) machine: CoordinatorMachine,
    pub(super) now: Instant,
    pub(super) config: GroupConfig,
    pub(super) last_poll: LastPoll,
    pub(super) in_flight: BTreeMap<RequestId, Request>,
    /// All requests that were sent, in order.
    pub(super) sent: Vec<(RequestId, Request)>,
    /// The number of DescribeGroups requests, which are not among `sent`.
    pub(super) descriptions: usize,
    /// The addresses to which requests were sent.
    pub(super) peers: BTreeSet<Address>,
    pub(super) assigned: BTreeSet<TopicPartition>,
    /// The partitions that the application owns according to the rebalance events.
    pub(super) listener_owned: BTreeSet<TopicPartition>,
    pub(super) events: Vec<(EventId, RebalanceEvent)>,
    pub(super) unconfirmed: Vec<EventId>,
    /// The offsets that the application has processed.
    pub(super) processed: Offsets,
    /// Partitions with delivered, uncommitted records.
    pub(super) uncommitted: BTreeSet<TopicPartition>,
    pub(super) committed: BTreeMap<CallId, Result<(), GroupError>>,
    pub(super) fetched: BTreeMap<CallId, Result<Offsets, GroupError>>,
    pub(super) positions: Vec<(PartitionId, FetchEpoch, Option<CommittedOffset>)>,
    pub(super) no_positions: Vec<(TopicPartition, ErrorCode)>,
    pub(super) reported_errors: Vec<GroupError>,
    pub(super) failures: Vec<GroupError>,
    pub(super) watched: WatchTopics,
    /// The assignments that the machine has handed out for computing, and that the test has not run
    /// yet.
    pub(super) jobs: Vec<(JobId, Job)>,
    pub(super) collects: usize,
    pub(super) refreshes: usize,
    pub(super) disconnects: usize,
    pub(super) closed: usize,
    pub(super) calls: u64,
}

/// Shows the state that helps to diagnose a failed test.
impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let newest = |count: usize| self.sent.len().saturating_sub(count);
        writeln!(f, "now {:?}, last poll {:?}", self.now, self.last_poll)?;
        writeln!(f, "{:?}", self.machine.member)?;
        writeln!(f, "{:?}\n{:?}", self.machine.finder, self.machine.commits)?;
        writeln!(f, "{:?}", self.machine.committed)?;
        for (id, request) in &self.sent[newest(8)..] {
            let is_in_flight = self.in_flight.contains_key(id);
            writeln!(f, "{is_in_flight} {id:?} {request:?}")?;
        }
        writeln!(
            f,
            "{:?}",
            &self.events[self.events.len().saturating_sub(6)..]
        )?;
        writeln!(
            f,
            "listener owns {:?} assigned {:?}",
            self.listener_owned, self.assigned
        )?;
        writeln!(
            f,
            "unconfirmed {:?} failures {:?}",
            self.unconfirmed, self.failures
        )
    }
}

impl World {
    pub(super) fn new(config: GroupConfig) -> Self {
        let now = actor_kit::now();
        Self {
            machine: CoordinatorMachine::new(config.clone(), now, MEMBER.into(), 7).unwrap(),
            now,
            config,
            last_poll: in_a_poll(now),
            in_flight: BTreeMap::new(),
            sent: Vec::new(),
            descriptions: 0,
            peers: BTreeSet::new(),
            assigned: BTreeSet::new(),
            listener_owned: BTreeSet::new(),
            events: Vec::new(),
            unconfirmed: Vec::new(),
            processed: Offsets::new(),
            uncommitted: BTreeSet::new(),
            committed: BTreeMap::new(),
            fetched: BTreeMap::new(),
            positions: Vec::new(),
            no_positions: Vec::new(),
            reported_errors: Vec::new(),
            failures: Vec::new(),
            watched: WatchTopics::default(),
            jobs: Vec::new(),
            collects: 0,
            refreshes: 0,
            disconnects: 0,
            closed: 0,
            calls: 0,
        }
    }

    /// Creates a test harness whose member has joined the group and received these partitions, and
    /// whose application has handled the assignment.
    pub(super) fn member(config: GroupConfig, names: &[&str]) -> Self {
        let mut world = Self::new(config);
        world.cluster(&["t", "u"]);
        world.subscribe(&["t", "u"]);
        world.find();
        world.join(1, names);
        world.confirm();
        if world.is_in_flight("ConsumerHeartbeat") {
            world.respond("ConsumerHeartbeat", heartbeat_response(1, None));
        }
        assert_eq!(world.assigned, parts(names).into_iter().collect());
        world
    }

    pub(super) fn run<R>(
        &mut self,
        event: impl FnOnce(&mut CoordinatorMachine, Instant, &mut Vec<Effect>) -> R,
    ) -> R {
        self.machine.polled(self.last_poll);
        let mut effects = Vec::new();
        let result = event(&mut self.machine, self.now, &mut effects);
        while !effects.is_empty() {
            for effect in std::mem::take(&mut effects) {
                self.perform(effect, &mut effects);
            }
        }
        assert_eq!(self.watched, self.machine.member.watched());
        // The next timeout must be in the future, or the actor's timer would fire in a busy loop.
        let due = self.machine.poll_timeout(self.now);
        assert!(
            due.is_none_or(|due| due > self.now),
            "a timeout in the past: {self:#?}"
        );
        result
    }

    pub(super) fn perform(&mut self, effect: Effect, more: &mut Vec<Effect>) {
        match effect {
            // No topic is recreated unnoticed. The hermetic tests cover that.
            Effect::SendRequest {
                id,
                request: Request::TopicIds(_),
                ..
            } => {
                let ids = Response::TopicIds(BTreeMap::new());
                self.machine.handle_response(self.now, id, Ok(ids), more);
            }
            // The group has no member with this instance id yet. The hermetic tests cover restarts.
            Effect::SendRequest {
                id,
                request: Request::DescribeGroups,
                ..
            } => {
                self.descriptions += 1;
                let group =
                    Response::DescribeGroups(Ok(Some(crate::model::Description::default())));
                self.machine.handle_response(self.now, id, Ok(group), more);
            }
            Effect::SendRequest {
                id, request, peer, ..
            } => {
                self.check(&request);
                self.peers.insert(peer.address);
                self.sent.push((id, request.clone()));
                self.in_flight.insert(id, request);
            }
            Effect::Disconnect => {
                self.disconnects += 1;
                let gone = self.in_flight.extract_if(.., |_, request| {
                    !matches!(request, Request::FindCoordinator)
                });
                let gone: Vec<RequestId> = gone.map(|(id, _)| id).collect();
                for id in gone {
                    let error = WireError::ShutDown {
                        peer: coordinator(),
                    };
                    self.machine.handle_response(self.now, id, Err(error), more);
                }
            }
            Effect::Compute(id, job) => self.jobs.push((id, job)),
            Effect::Assign(names) => {
                let assigned: BTreeSet<_> = names.into_iter().collect();
                self.machine.assigned(|name| assigned.contains(name));
                self.assigned = assigned;
            }
            Effect::Event(id, event) => self.event(id, event),
            Effect::Watch(watched) => self.watched = watched,
            Effect::Collect(names) => {
                self.collects += 1;
                let mut offsets = self.processed.clone();
                if let Some(names) = &names {
                    offsets.retain(|name, _| names.contains(name));
                } else {
                    offsets.retain(|name, _| {
                        self.assigned.contains(name) || !self.machine.member.is_subscribed()
                    });
                }
                self.machine
                    .collected(self.now, names.as_deref(), bound(offsets, None), more);
            }
            Effect::Inspect(names) => {
                let is_held = names.iter().any(|name| self.uncommitted.contains(name));
                self.machine.inspected(self.now, &names, is_held, more);
            }
            Effect::Acknowledged(offsets) => {
                for (name, _) in offsets {
                    self.uncommitted.remove(&name);
                }
            }
            Effect::AutoCommitted(_) => {}
            Effect::LookedUp(_) => panic!("no renewal was requested"),
            Effect::RefreshMetadata(_) => self.refreshes += 1,
            Effect::Committed(call, outcome) => {
                let before = self.committed.insert(call, outcome.result());
                assert!(before.is_none(), "{call:?} got two results");
            }
            Effect::Fetched(call, result) => {
                let result = result.map(|found| {
                    let found = found.into_iter();
                    found.filter_map(|(name, at)| Some((name, at?))).collect()
                });
                let before = self.fetched.insert(call, result);
                assert!(before.is_none(), "{call:?} got two results");
            }
            Effect::Positions(found) => self.positions.extend(found),
            Effect::NoPosition(name, error) => self.no_positions.push((name, error)),
            Effect::ReportOnce(error) | Effect::Report(error) => self.reported_errors.push(error),
            Effect::Fail(error) => self.failures.push(error),
            Effect::Recovered => {
                assert!(!self.failures.is_empty(), "nothing had failed");
                self.failures.clear();
            }
            Effect::Closed => self.closed += 1,
            Effect::Abandon(_) | Effect::Release(_) | Effect::Withdraw | Effect::Log(_) => {}
        }
    }

    /// Asserts that a JoinGroup or ConsumerGroupHeartbeat request reports the right owned
    /// partitions: JoinGroup lists no revoked partition, and the heartbeat omits none that is owned
    /// or still being revoked.
    pub(super) fn check(&self, request: &Request) {
        match request {
            Request::JoinGroup(join) => {
                let metadata = JoinMetadata::decode(&join.protocols[0].1).unwrap();
                let owned: BTreeSet<_> = metadata.owned_partitions.into_iter().collect();
                let is_eager = self.protocol() == "range";
                assert!(
                    owned.is_empty() || !is_eager,
                    "an eager member joins with partitions: {self:?}"
                );
                assert!(
                    owned.is_subset(&self.assigned),
                    "JoinGroup lists a revoked partition: {self:?}"
                );
                assert!(
                    !self.machine.is_handing_over(),
                    "JoinGroup during a handover: {self:?}"
                );
            }
            Request::ConsumerHeartbeat(heartbeat) if heartbeat.epoch > 0 => {
                let owned = heartbeat.owned.iter().flatten();
                let owned: BTreeSet<_> = owned
                    .flat_map(|(id, indexes)| indexes.iter().map(move |index| (*id, *index)))
                    .collect();
                let reports_owned = heartbeat.owned.is_some();
                let held = self.machine.member.ownership().held();
                let is_reported =
                    |name: &TopicPartition| owned.contains(&(id(name.topic()), name.partition()));
                assert!(
                    !reports_owned || held.iter().all(is_reported),
                    "the heartbeat omits a held partition: {self:?}"
                );
            }
            _ => {}
        }
    }

    pub(super) fn event(&mut self, id: EventId, event: RebalanceEvent) {
        match &event {
            RebalanceEvent::Checkpoint => {}
            RebalanceEvent::Assigned(names) => {
                for name in names {
                    assert!(
                        self.listener_owned.insert(name.clone()),
                        "{name} is assigned twice"
                    );
                }
            }
            RebalanceEvent::Revoked(names) | RebalanceEvent::Lost(names) => {
                assert!(!names.is_empty(), "only assigned may be empty");
                for name in names {
                    assert!(
                        self.listener_owned.remove(name),
                        "{name} is revoked but was not assigned"
                    );
                    assert!(
                        !self.assigned.contains(name),
                        "{name} is revoked but still fetched"
                    );
                }
            }
        }
        self.unconfirmed.push(id);
        self.events.push((id, event));
    }

    /// Runs the oldest job, and passes its result to the machine.
    pub(super) fn compute(&mut self) {
        let (id, job) = self.jobs.remove(0);
        self.run(|machine, now, effects| machine.computed(now, id, job.run(), effects));
    }

    pub(super) fn cluster(&mut self, names: &[&str]) {
        self.see(cluster(names));
    }

    pub(super) fn see(&mut self, cluster: Arc<ClusterSnapshot>) {
        self.run(|machine, now, effects| machine.cluster_changed(now, cluster, effects));
    }

    pub(super) fn subscribe(&mut self, names: &[&str]) {
        let wanted = topics(names);
        self.run(|machine, now, effects| machine.subscribe(now, wanted, effects))
            .unwrap();
    }

    pub(super) fn unsubscribe(&mut self) {
        self.run(|machine, now, effects| {
            machine.unsubscribe(now, LeaveOption::Default, effects);
        });
    }

    pub(super) fn close(&mut self, option: LeaveOption, timeout: Duration) {
        self.run(|machine, now, effects| machine.close(now, option, now + timeout, effects));
    }

    pub(super) fn commit(&mut self, pairs: &[(&str, i64)]) -> CallId {
        self.commit_bound(bound(offsets(pairs), None))
    }

    pub(super) fn commit_bound(&mut self, offsets: BoundOffsets) -> CallId {
        self.calls += 1;
        let call = CallId(self.calls);
        self.run(|machine, now, effects| machine.commit(now, call, offsets, None, effects));
        call
    }

    pub(super) fn fetch(&mut self, names: &[&str]) -> CallId {
        self.fetch_of(Some(parts(names)))
    }

    /// Fetches the committed offsets of these partitions, or of all if `None`.
    pub(super) fn fetch_of(&mut self, names: Option<Vec<TopicPartition>>) -> CallId {
        self.calls += 1;
        let call = CallId(self.calls);
        self.run(|machine, now, effects| machine.fetch_committed(now, call, names, effects));
        call
    }

    pub(super) fn look_up(&mut self, name: &str, epoch: u64) {
        let slot = u32::try_from(part(name).partition()).unwrap();
        let wanted = (PartitionId::new(slot, 0), FetchEpoch(epoch), part(name));
        self.run(|machine, now, effects| machine.look_up(now, vec![wanted], effects));
    }

    /// Confirms all pending rebalance events as the application would, including the events that
    /// those confirmations cause.
    pub(super) fn confirm(&mut self) {
        while let Some(last) = self.unconfirmed.last().copied() {
            self.unconfirmed.clear();
            self.run(|machine, now, effects| machine.confirmed(now, last, effects));
        }
    }

    /// Advances the clock, and fires each timeout that becomes due.
    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.machine.poll_timeout(self.now)
            && due <= end
        {
            self.now = due;
            self.run(CoordinatorMachine::timeout);
        }
        self.now = end;
    }

    /// The member's current generation, or -1 outside the group.
    pub(super) fn generation(&self) -> i32 {
        self.machine.current_identity.generation_id
    }

    pub(super) fn is_in_flight(&self, name: &str) -> bool {
        self.in_flight.values().any(|request| kind(request) == name)
    }

    /// The number of requests sent so far for the API `name`, such as `"JoinGroup"`.
    pub(super) fn count(&self, name: &str) -> usize {
        let sent = self.sent.iter();
        sent.filter(|(_, request)| kind(request) == name).count()
    }

    pub(super) fn last(&self, name: &str) -> &Request {
        let mut sent = self.sent.iter().rev();
        let found = sent.find(|(_, request)| kind(request) == name);
        &found.unwrap_or_else(|| panic!("no {name}: {self:#?}")).1
    }

    pub(super) fn take(&mut self, name: &str) -> (RequestId, Request) {
        let mut sent = self.in_flight.iter().rev();
        let found = sent.find(|(_, request)| kind(request) == name);
        let Some((id, request)) = found.map(|(id, request)| (*id, request.clone())) else {
            panic!("no {name} is in flight: {self:#?}");
        };
        self.in_flight.remove(&id);
        (id, request)
    }

    pub(super) fn complete(&mut self, id: RequestId, response: Result<Response, WireError>) {
        self.run(|machine, now, effects| machine.handle_response(now, id, response, effects));
    }

    /// Delivers `response` to the latest request in flight for the API `name`.
    pub(super) fn respond(&mut self, name: &str, response: Response) -> Request {
        let (id, request) = self.take(name);
        self.complete(id, Ok(response));
        request
    }

    /// Responds to the latest request in flight for the API `name` with this error code, which may
    /// be `NONE`.
    pub(super) fn respond_code(&mut self, name: &str, code: ErrorCode) -> Request {
        let (id, request) = self.take(name);
        let response = error(&request, code);
        self.complete(id, Ok(response));
        request
    }

    /// Fails the latest request in flight for the API `name` as if its connection had closed.
    pub(super) fn lose(&mut self, name: &str) {
        let (id, _) = self.take(name);
        self.complete(id, Err(lost()));
    }

    pub(super) fn find(&mut self) {
        self.respond("FindCoordinator", Response::Coordinator(Ok(coordinator())));
    }

    pub(super) fn protocol(&self) -> &'static str {
        match &self.config.protocol {
            GroupProtocol::Classic { assignors, .. } if assignors[0].name() == "range" => "range",
            GroupProtocol::Classic { .. } => "cooperative-sticky",
            GroupProtocol::Consumer { .. } => "consumer",
        }
    }

    /// Completes a join, and assigns these partitions to the member.
    pub(super) fn join(&mut self, generation: i32, names: &[&str]) {
        if self.protocol() == "consumer" {
            self.respond(
                "ConsumerHeartbeat",
                heartbeat_response(generation, Some(names)),
            );
            return;
        }
        let protocol = self.protocol();
        let Response::JoinGroup(Ok(mut response)) = joined(generation) else {
            unreachable!("`joined` returns a successful JoinGroup response");
        };
        response.protocol = protocol.into();
        self.respond("JoinGroup", Response::JoinGroup(Ok(response)));
        self.respond("SyncGroup", synced(names));
    }

    /// Starts a classic rebalance by responding to the next heartbeat with REBALANCE_IN_PROGRESS.
    pub(super) fn rebalance(&mut self) {
        self.pass(HEARTBEAT);
        self.respond_code("Heartbeat", ErrorCode::REBALANCE_IN_PROGRESS);
    }

    pub(super) fn commit_ok(&mut self) -> Offsets {
        let (id, request) = self.take("OffsetCommit");
        let response = error(&request, ErrorCode::NONE);
        self.complete(id, Ok(response));
        let Request::OffsetCommit { offsets, .. } = request else {
            unreachable!("the request was selected by its kind");
        };
        let offsets = offsets.into_iter();
        offsets.map(|(name, bound)| (name, bound.next)).collect()
    }

    pub(super) fn last_event(&self) -> Option<&RebalanceEvent> {
        self.events.last().map(|(_, event)| event)
    }

    pub(super) fn join_request(&self) -> &JoinGroup {
        match self.last("JoinGroup") {
            Request::JoinGroup(join) => join,
            other => panic!("{other:?}"),
        }
    }

    /// Checks that the member does not hang: while it is subscribed, a request, a timeout, an event
    /// or a failure must be pending.
    pub(super) fn assert_alive(&mut self, what: &str) {
        let is_alive = !self.in_flight.is_empty()
            || self.machine.poll_timeout(self.now).is_some()
            || !self.unconfirmed.is_empty()
            || !self.failures.is_empty()
            || self.closed > 0
            || !self.machine.member.is_subscribed();
        assert!(is_alive, "{what}: the member hangs: {self:#?}");
    }
}
