//! Builds the state machine's diagnostic report ([`GroupReport`]), and the [`Standing`], which shows whether the
//! member's session is still valid.

use std::time::Instant;

use kafka_protocol::messages::ApiKey;

use super::CoordinatorMachine;
use super::health::Activity;
use crate::error::GroupError;
use crate::report::{GroupReport, Standing};

impl CoordinatorMachine {
    pub(crate) fn standing(&self, now: Instant) -> Standing {
        Standing {
            is_removed: self.member.ownership().is_removed,
            is_losing_deleted_topic: self.member.ownership().is_losing_deleted(),
            unconfirmed_for: now - self.health.session_renewed.unwrap_or(now),
            session_timeout: self.member.session_timeout(),
        }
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
        let is_changing = self.member.is_rejoining() || self.member.ownership().is_handing_over();
        GroupReport {
            member: self.current_identity.clone(),
            coordinator: self.finder.known().and_then(|peer| peer.node),
            is_rebalancing: self.member.is_subscribed() && is_changing,
            fatal,
            failure: failure(Activity::Membership).or_else(|| failure(Activity::Lookup)),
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
