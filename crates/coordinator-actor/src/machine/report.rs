//! Builds the state machine's diagnostic report ([`GroupReport`]), and the [`Standing`], which
//! shows whether the member's session is still valid.

use std::time::Instant;

use kafka_protocol::messages::ApiKey;

use super::CoordinatorMachine;
use super::health::Activity;
use crate::error::GroupError;
use crate::model::LastPoll;
use crate::report::{GroupReport, RebalanceWait, Standing};

impl CoordinatorMachine {
    pub(crate) fn standing(&self, now: Instant) -> Standing {
        Standing {
            is_removed: self.member.ownership().is_removed,
            is_losing_deleted_topic: self.member.ownership().is_losing_deleted(),
            unconfirmed_for: now - self.health.session_renewed.unwrap_or(now),
            session_timeout: self.member.session_timeout(),
        }
    }

    /// When the session ends, unless the coordinator renews it. A manual assignment needs no
    /// session.
    pub(crate) fn session_end(&self) -> Option<Instant> {
        if !self.is_subscribed() {
            return None;
        }
        let renewed = self.health.session_renewed?;
        renewed.checked_add(self.member.session_timeout())
    }

    fn rebalance_wait(&self) -> Option<RebalanceWait> {
        let ownership = self.member.ownership();
        if !self.member.is_subscribed() {
            None
        } else if ownership.is_handing_over() {
            Some(RebalanceWait::Handover)
        } else if self.member.is_rejoining() {
            Some(RebalanceWait::Assignment)
        } else {
            ownership.is_announcing().then_some(RebalanceWait::Takeover)
        }
    }

    /// Times the rebalance in progress. An application that is still processing its last poll's
    /// records is busy, not waiting.
    pub(super) fn time_rebalance(&mut self, now: Instant) {
        let changed_at = self
            .member
            .ownership()
            .history
            .0
            .front()
            .map(|change| change.at);
        let is_busy = matches!(self.last_poll, LastPoll::At(at) if Some(at) < changed_at);
        self.waits_since = match self.rebalance_wait() {
            None => None,
            Some(RebalanceWait::Handover | RebalanceWait::Takeover) if is_busy => None,
            Some(_) => self.waits_since.or(Some(now)),
        };
    }

    pub(crate) fn report(&self, now: Instant, fatal: Option<GroupError>) -> GroupReport {
        let is_joining = self.requests.is_in_flight(ApiKey::JoinGroup);
        let failure = |activity| {
            self.health
                .streak(activity, now, is_joining, self.config.api_timeout)
        };
        let missing = |topic| {
            self.cluster
                .missing
                .get(&topic)
                .map(|error| (topic, *error))
        };
        let wait = self.rebalance_wait();
        GroupReport {
            member: self.current_identity.clone(),
            coordinator: self.finder.known().and_then(|peer| peer.node),
            is_rebalancing: wait.is_some_and(|wait| wait != RebalanceWait::Takeover),
            rebalance_wait: wait.zip(self.waits_since.map(|since| now - since)),
            fatal,
            // A heartbeat that has just failed must not hide lookups that have been failing for
            // long.
            failure: [Activity::Lookup, Activity::Membership]
                .into_iter()
                .filter_map(failure)
                .max_by_key(|(_, lasted)| *lasted),
            commit_failure: failure(Activity::Commit),
            missing_topics: self
                .member
                .named()
                .into_iter()
                .filter_map(missing)
                .collect(),
            changes: self.member.ownership().history.0.clone(),
        }
    }
}
