//! The faults of a run with pipelines, besides the members' churn.

use std::time::Duration;

use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Group, Plan, one_of};
use crate::checker::journal::now;
use crate::checker::pipeline::{DEAD_LETTERS, INPUT, OUTPUTS};
use crate::groups::member::{REQUEST_TIMEOUT, State};
use crate::groups::{GROUP, NODES, SESSION_TIMEOUT, millis};
use crate::world::Net;

pub(super) struct Faults<'a> {
    pub(super) group: &'a Group,
    pub(super) net: &'a Net,
    pub(super) broker: &'a TestBroker,
    pub(super) plan: Plan,
}

impl Faults<'_> {
    /// Injects faults until `end`. A freeze or a late request may outlast it.
    pub(super) async fn run(&self, end: Instant) -> turmoil::Result {
        let mut late = Vec::new();
        while Instant::now() < end {
            let node = fastrand::i32(1..=NODES);
            match fastrand::u8(..if self.group.setup.is_graceful { 4 } else { 24 }) {
                0..2 => self.move_leader(node)?,
                2 => self.move_transaction_coordinator(node)?,
                // Only the sequence numbers keep the retry from being a duplicate.
                3 => {
                    let lost = [
                        Fault::close(),
                        Fault::error(ResponseError::NotLeaderOrFollower),
                    ];
                    self.inject(
                        lost[fastrand::usize(..2)]
                            .clone()
                            .after_applying()
                            .on(ApiKey::Produce),
                    );
                }
                4 => {
                    self.note(format_args!("the group's coordinator moves to {node}"));
                    self.group.checker().has_new_coordinator = true;
                    self.broker.move_coordinator(GROUP, node)?;
                }
                5 => self.kill(node).await?,
                6..8 => self.freeze(),
                8 => self.expire_member(),
                9 => self.expire_transactional_id(),
                10..13 => {
                    let api = self.api();
                    late.push(self.inject(self.delay(api, REQUEST_TIMEOUT + millis(10..3_000))));
                }
                _ => {
                    self.inject(self.failure(self.api()));
                }
            }
            sleep_until(end.min(Instant::now() + millis(100..1_500))).await;
        }
        let was_late = late.into_iter().any(|id| self.broker.fault_hits(id) > 0);
        (self.group.checker().journal).reach_if(was_late, "a request after its timeout");
        self.broker.clear_faults();
        Ok(())
    }

    fn note(&self, line: impl std::fmt::Display) {
        self.group.checker().journal.note(line);
    }

    fn inject(&self, fault: Fault) -> test_broker::FaultId {
        let fault = fault.times(one_of([1, 1, 2, 3]));
        self.note(format_args!("{fault:?}"));
        self.broker.inject(fault)
    }

    /// An API that the run uses.
    fn api(&self) -> ApiKey {
        use ApiKey::{
            AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, FindCoordinator, InitProducerId,
            OffsetCommit, OffsetFetch, Produce, TxnOffsetCommit,
        };
        match fastrand::u8(..6) {
            _ if !self.plan.is_transactional() => {
                one_of([Produce, Produce, InitProducerId, OffsetCommit])
            }
            0 => one_of([FindCoordinator, OffsetFetch]),
            1 if self.plan.transaction_version == 1 => {
                one_of([AddPartitionsToTxn, AddOffsetsToTxn])
            }
            _ => one_of([InitProducerId, Produce, TxnOffsetCommit, EndTxn, EndTxn]),
        }
    }

    /// A failure that needs no operator. A broker can return the first kind of code after it has applied the request.
    fn failure(&self, api: ApiKey) -> Fault {
        use ResponseError::{
            ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
            NotCoordinator, NotEnoughReplicas, NotEnoughReplicasAfterAppend, NotLeaderOrFollower,
            RequestTimedOut, TransactionAbortable,
        };
        let ambiguous = match api {
            ApiKey::Produce => one_of([
                NotLeaderOrFollower,
                NotEnoughReplicasAfterAppend,
                RequestTimedOut,
            ]),
            _ => one_of([NotCoordinator, CoordinatorNotAvailable]),
        };
        let rejection = match api {
            ApiKey::Produce if !self.plan.is_transactional() => NotEnoughReplicas,
            ApiKey::FindCoordinator
            | ApiKey::OffsetFetch
            | ApiKey::OffsetCommit
            | ApiKey::InitProducerId => CoordinatorLoadInProgress,
            _ => one_of([ConcurrentTransactions, TransactionAbortable]),
        };
        let fault = match fastrand::u8(..6) {
            0 => {
                self.group.checker().may_be_fenced |=
                    (api, rejection) == (ApiKey::EndTxn, TransactionAbortable);
                return Fault::error(rejection).on(api);
            }
            1..3 => Fault::error(ambiguous),
            3 => Fault::close(),
            4 => Fault::silence(),
            _ => self.delay(api, millis(10..3_000)),
        };
        match fastrand::bool() {
            true => fault.on(api).after_applying(),
            false => fault.on(api),
        }
    }

    fn delay(&self, api: ApiKey, time: Duration) -> Fault {
        self.group.checker().may_be_fenced |= api == ApiKey::InitProducerId;
        Fault::delay(time).on(api)
    }

    fn move_leader(&self, node: i32) -> Result<(), test_broker::Error> {
        let (topic, count) = one_of([INPUT, OUTPUTS[0], OUTPUTS[1], DEAD_LETTERS]);
        let partition = fastrand::i32(0..count);
        self.note(format_args!("{topic}-{partition} moves to {node}"));
        self.broker.move_leader(topic, partition, node)
    }

    fn move_transaction_coordinator(&self, node: i32) -> Result<(), test_broker::Error> {
        self.note(format_args!(
            "the transactions' coordinators move to {node}"
        ));
        let ids = self.broker.transactions();
        ids.iter().try_for_each(|id| {
            self.broker
                .move_transaction_coordinator(&id.transactional_id, node)
        })
    }

    async fn kill(&self, node: i32) -> Result<(), test_broker::Error> {
        self.note(format_args!("node {node} is killed"));
        self.group.checker().has_new_coordinator |= self.broker.coordinator(GROUP) == Some(node);
        self.net.endpoints.close(node);
        self.broker.kill_node(node).await?;
        sleep(millis(50..1_500)).await;
        self.broker.restart_node(node).await?;
        self.net.endpoints.open(self.broker, node)
    }

    fn freeze(&self) {
        let mut members = self.group.members.borrow_mut();
        let Some(slot) = fastrand::choice(members.are(State::Running)) else {
            return;
        };
        let time = millis(500..13_000);
        members.frozen_until[slot] = members.frozen_until[slot].max(now() + time);
        self.note(format_args!("{slot} is frozen for {time:?}"));
        let prefix = format!("{slot}-");
        let is_open = (self.broker.transactions().iter())
            .any(|id| id.state.is_open() && id.transactional_id.starts_with(&prefix));
        let is_long =
            time > SESSION_TIMEOUT.max(self.plan.transaction_timeout) + Duration::from_secs(1);
        (self.group.checker().journal).reach_if(
            is_open && is_long,
            "a freeze beyond both timeouts in a transaction",
        );
    }

    /// The member continues as a zombie until its next heartbeat.
    fn expire_member(&self) {
        let members = self.broker.group(GROUP).map(|group| group.members);
        if let Some(member) = members.and_then(fastrand::choice) {
            self.note(format_args!(
                "{} is removed from the group",
                member.member_id
            ));
            self.broker.expel_member(GROUP, &member.member_id);
        }
    }

    fn expire_transactional_id(&self) {
        if let Some(id) = fastrand::choice(self.broker.transactions())
            && self.broker.expire_transactional_id(&id.transactional_id)
        {
            self.group.checker().may_be_fenced = true;
            self.note(format_args!("{} has expired", id.transactional_id));
        }
    }
}
