//! Detects that the assignment of a restarted static member is stale, whichever client leads the
//! group.
//!
//! The coordinator returns the stored assignment to such a member without a rebalance (KIP-345).
//! That is wrong if the subscription has changed (KAFKA-12759), or if the previous process owed the
//! group a rebalance: the second round of a cooperative one, or, as the leader, one for added
//! partitions.
//!
//! The member therefore sends DescribeGroups twice. Before JoinGroup overwrites it, the member
//! reads its previous subscription. After SyncGroup, it looks for partitions without an owner.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::super::context::Context;
use super::super::membership::Membership;
use super::{Classic, State};
use crate::assign::{Assignment, Subscription};
use crate::model::{Description, Phase, Request, RequestId, Response};

/// After this many DescribeGroups requests without a response, the member joins without the
/// description, so that a proxy that drops the request does not keep it out of the group.
const ATTEMPTS: u32 = 3;

/// The progress of the checks, which a dynamic member skips.
#[derive(Debug)]
pub(super) enum Restart {
    /// The member must describe the group before it joins.
    Starting {
        sent: Option<RequestId>,
        failures: u32,
    },
    /// The member waits for its first assignment.
    Joining(Predecessor),
    /// The member has accepted an assignment that may be the stored one, and describes the group
    /// again.
    Assigned {
        sent: Option<RequestId>,
    },
    /// The member waits for the metadata of its topics, to compare it with the group's assignment.
    Comparing(Coverage),
    Settled,
}

/// The group's member with this instance id, before this process joined.
#[derive(Debug)]
pub(super) enum Predecessor {
    Subscribed(BTreeSet<Arc<str>>),
    /// The group is collecting subscriptions, so it will use the new one.
    Rebalancing,
    /// One needless rebalance is better than partitions that no member reads.
    Unknown,
}

/// The subscribed topics and the assigned partitions of all members.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    topics: BTreeSet<Arc<str>>,
    assigned: BTreeSet<TopicPartition>,
}

impl Coverage {
    fn of(group: &Description) -> Self {
        let mut coverage = Self::default();
        for member in &group.members {
            let subscription = Subscription::decode(&member.subscription).unwrap_or_default();
            coverage.topics.extend(subscription.topics);
            if let Ok(assignment) = Assignment::decode(&member.assignment) {
                coverage.assigned.extend(assignment.partitions);
            }
        }
        coverage
    }

    fn has_gap(&self, cluster: &ClusterSnapshot) -> bool {
        let topics = self.topics.iter();
        let mut known = topics.filter_map(|name| cluster.topics.get_key_value(name));
        known.any(|(name, topic)| {
            let mut indexes = (0_i32..).take(topic.partitions.len());
            indexes.any(|index| {
                !self
                    .assigned
                    .contains(&TopicPartition::new(Arc::clone(name), index))
            })
        })
    }
}

impl Restart {
    pub(super) const NEW: Self = Self::Starting {
        sent: None,
        failures: 0,
    };

    /// The stage that follows the first description.
    fn after(group: Option<&Description>) -> Self {
        let Some(group) = group else {
            return Self::Joining(Predecessor::Unknown);
        };
        let Some(member) = group.members.iter().find(|member| member.is_this_instance) else {
            // A new instance always causes a rebalance.
            return Self::Settled;
        };
        Self::Joining(
            match (group.phase, Subscription::decode(&member.subscription)) {
                (Phase::Stable, Ok(former)) => {
                    Predecessor::Subscribed(former.topics.into_iter().collect())
                }
                (Phase::Joining, _) => Predecessor::Rebalancing,
                // A rebalance with the previous subscription may end before the JoinGroup request
                // arrives.
                (Phase::Stable | Phase::Syncing, _) => Predecessor::Unknown,
            },
        )
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        matches!(self, Self::Starting { sent, .. } | Self::Assigned { sent } if *sent == Some(id))
    }

    /// Whether the previous process is known to have subscribed to other topics.
    pub(super) fn had_other_topics(&self, topics: &BTreeSet<Arc<str>>) -> bool {
        matches!(self, Self::Joining(Predecessor::Subscribed(former)) if former != topics)
    }

    /// Ends the checks of an accepted assignment when the member rejoins, because that causes a
    /// rebalance anyway.
    pub(super) fn rejoins(&mut self) {
        if matches!(self, Self::Assigned { .. } | Self::Comparing(_)) {
            *self = Self::Settled;
        }
    }

    /// Receives an assignment, and returns whether the member must discard it and cause a
    /// rebalance.
    pub(super) fn rejects(
        &mut self,
        assigned: &BTreeSet<TopicPartition>,
        topics: &BTreeSet<Arc<str>>,
    ) -> bool {
        let Self::Joining(predecessor) = &*self else {
            return false;
        };
        // The description can show the new subscription already, if the previous process stopped
        // just after its join.
        let is_stale = matches!(predecessor, Predecessor::Unknown)
            || self.had_other_topics(topics)
            || assigned.iter().any(|name| !topics.contains(name.topic()));
        *self = if is_stale {
            Self::Settled
        } else {
            Self::Assigned { sent: None }
        };
        is_stale
    }
}

impl Classic {
    /// Sends the first DescribeGroups request if it is due, and returns whether JoinGroup must wait
    /// for the response.
    pub(super) fn describe_before_joining(&mut self, context: &mut Context<'_>) -> bool {
        match &mut self.restart {
            Restart::Starting { sent, .. } if context.config.instance_id.is_some() => {
                *sent = sent.or_else(|| context.send(Request::DescribeGroups));
                true
            }
            _ => false,
        }
    }

    /// Rejoins if the stored assignment, which the member has accepted, leaves partitions without
    /// an owner.
    pub(super) fn check_coverage(&mut self, context: &mut Context<'_>) {
        if !matches!(self.state, State::Stable) || self.rejoin.is_some() {
            return;
        }
        let cluster = context.cluster;
        match &mut self.restart {
            Restart::Assigned { sent: sent @ None } => {
                *sent = context.send(Request::DescribeGroups)
            }
            Restart::Comparing(coverage) => {
                let mut names = self.topics.iter().flat_map(super::Topics::names);
                if !names.all(|name| {
                    cluster.topics.contains_key(name) || cluster.missing.contains_key(name)
                }) {
                    return;
                }
                if coverage.has_gap(cluster) {
                    self.want_rejoin("partitions have no owner after a static member's restart");
                }
                self.restart = Restart::Settled;
            }
            _ => {}
        }
    }

    pub(super) fn described(
        &mut self,
        response: Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        let group = match &response {
            Ok(Response::DescribeGroups(Ok(group))) => group.as_ref(),
            _ => None,
        };
        let error = response.as_ref().map(Response::error);
        self.restart = match (&self.restart, group) {
            (&Restart::Starting { failures, .. }, _) => match error {
                Ok(Some(_)) => Restart::Starting {
                    sent: None,
                    failures,
                },
                Err(_) if failures + 1 < ATTEMPTS => Restart::Starting {
                    sent: None,
                    failures: failures + 1,
                },
                _ => Restart::after(group),
            },
            (_, Some(group)) if group.phase == Phase::Stable => {
                Restart::Comparing(Coverage::of(group))
            }
            // The rebalance that has begun since will assign all partitions.
            (_, Some(_)) => Restart::Settled,
            (_, None) => {
                self.want_rejoin("the static member could not check the group's assignment");
                Restart::Settled
            }
        };
        match response {
            Ok(response) => {
                let error = response.error().unwrap_or(ErrorCode::NONE);
                self.handle_group_error(error, String::new(), context);
            }
            Err(error) => {
                self.retry.failed(context);
                context.lose_coordinator("a request got no response", Some(error));
            }
        }
    }
}
