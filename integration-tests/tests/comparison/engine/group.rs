//! Finds groups that node 1 coordinates on both brokers, joins their members, and waits for their
//! states.

use anyhow::{Context, Result};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    FindCoordinatorResponse, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::names::Names;
use super::pair::{Pair, Started};
use crate::requests::{
    beat, describe_consumer_groups, describe_groups, find_coordinator, heartbeat,
};

/// The key type of groups.
const GROUP: i8 = 0;
const FIND_COORDINATOR: i16 = 6;
const HEARTBEAT: i16 = 0;
const DESCRIBE_GROUPS: i16 = 5;
const DESCRIBE_CONSUMER_GROUPS: i16 = 1;
const CONSUMER_HEARTBEAT: i16 = 1;
/// The number of consecutive group ids among which at least one is coordinated by node 1 on both
/// brokers.
const GROUPS_TRIED: usize = 200;

impl Pair {
    /// Returns an unused group id that starts with `name` and that node 1 coordinates on both
    /// brokers.
    pub(crate) async fn group(&mut self, name: &str) -> Result<String> {
        for _ in 0..GROUPS_TRIED {
            self.ids_named += 1;
            let id = format!("{name}-{}", self.ids_named);
            if self.broker.coordinator(&id) == Some(1)
                && self.real_coordinator(GROUP, &id).await? == 1
            {
                self.wait_until_coordinated(&id).await?;
                self.real.names.add_group(&id);
                self.ours.names.add_group(&id);
                return Ok(id);
            }
        }
        anyhow::bail!("node 1 coordinates no group {name}")
    }

    /// Waits until Kafka has a coordinator for the key, and returns its node. Kafka creates the
    /// coordinator's topic on the first request.
    pub(crate) async fn real_coordinator(&mut self, key_type: i8, key: &str) -> Result<i32> {
        let request = find_coordinator(FIND_COORDINATOR, key_type, key);
        let error = |response: &FindCoordinatorResponse| {
            let first = response.coordinators.first();
            first.map(|found| found.error_code)
        };
        self.wait_until(1, &request, FIND_COORDINATOR, |response| {
            error(response) == Some(0)
        })
        .await?;
        let received = self.real.call(1, &request, FIND_COORDINATOR).await?;
        let response = received.response.map_err(anyhow::Error::msg)?;
        let found = response.coordinators.first().context("no coordinator")?;
        Ok(found.node_id.0)
    }

    /// Waits until Kafka's coordinator has loaded its groups.
    async fn wait_until_coordinated(&mut self, group: &str) -> Result<()> {
        let request = heartbeat(group, StrBytes::from_static_str("unknown"), 0);
        let unknown = ResponseError::UnknownMemberId.code();
        self.wait_until(1, &request, HEARTBEAT, |response| {
            response.error_code == unknown
        })
        .await
    }

    /// Sends JoinGroup to both brokers and compares the responses. Any member id that they return
    /// is stored under the name `member`.
    pub(crate) async fn join(
        &mut self,
        case: &str,
        version: i16,
        member: &str,
        make: impl Fn(&Names) -> JoinGroupRequest,
    ) -> Result<i32> {
        let started = self.start(1, case, version, make).await?;
        self.finish_join(member, started).await
    }

    /// Completes a JoinGroup request that was started earlier. Returns the generation.
    pub(crate) async fn finish_join(
        &mut self,
        member: &str,
        started: Started<JoinGroupRequest>,
    ) -> Result<i32> {
        let responses = self.finish(started).await?;
        let id = |response: &Option<JoinGroupResponse>| {
            let id = response
                .as_ref()
                .map(|response| response.member_id.to_string());
            id.context("no response")
        };
        let (real, ours) = (id(&responses.real)?, id(&responses.ours)?);
        for (side, id) in [(&mut self.real, real), (&mut self.ours, ours)] {
            if !id.is_empty() {
                side.names.set_member(member, &id);
            }
        }
        Ok(responses.real.map_or(0, |response| response.generation_id))
    }

    /// Waits until both brokers respond to the member's heartbeat with REBALANCE_IN_PROGRESS.
    pub(crate) async fn wait_for_rebalance(
        &mut self,
        group: &str,
        member: &str,
        generation: i32,
    ) -> Result<()> {
        let error = ResponseError::RebalanceInProgress.code();
        self.wait_for_heartbeat(group, member, generation, error)
            .await
    }

    /// Waits until both brokers respond to the member's heartbeat with this error code.
    pub(crate) async fn wait_for_heartbeat(
        &mut self,
        group: &str,
        member: &str,
        generation: i32,
        error: i16,
    ) -> Result<()> {
        let make = |names: &Names| -> HeartbeatRequest {
            heartbeat(group, names.member(member), generation)
        };
        let (real, ours) = (make(&self.real.names), make(&self.ours.names));
        self.real
            .wait_until(1, &real, HEARTBEAT, |response| response.error_code == error)
            .await?;
        self.ours
            .wait_until(1, &ours, HEARTBEAT, |response| response.error_code == error)
            .await
    }

    /// Waits until a classic group is in `state` on both brokers.
    pub(crate) async fn wait_for_state(&mut self, group: &str, state: &str) -> Result<()> {
        let request = describe_groups(&[group]);
        for side in [&mut self.real, &mut self.ours] {
            side.wait_until(1, &request, DESCRIBE_GROUPS, |response| {
                let mut groups = response.groups.iter();
                groups.all(|group| group.group_state.as_str() == state)
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until a KIP-848 group has `count` members on both brokers.
    pub(crate) async fn wait_for_members(&mut self, group: &str, count: usize) -> Result<()> {
        let request = describe_consumer_groups(&[group]);
        for side in [&mut self.real, &mut self.ours] {
            side.wait_until(1, &request, DESCRIBE_CONSUMER_GROUPS, |response| {
                let mut groups = response.groups.iter();
                groups.all(|group| group.members.len() == count)
            })
            .await?;
        }
        Ok(())
    }

    /// Sends heartbeats until Kafka's background work has advanced the member's epoch from `from`
    /// to `to`.
    pub(crate) async fn wait_for_epoch(
        &mut self,
        group: &str,
        member: &str,
        (from, to): (i32, i32),
    ) -> Result<()> {
        let request = beat(group, self.real.names.member(member), from);
        self.wait_until(1, &request, CONSUMER_HEARTBEAT, |response| {
            response.member_epoch == to
        })
        .await?;
        // The test broker has reached the epoch already, or reaches it with this heartbeat.
        let request = beat(group, self.ours.names.member(member), from);
        self.ours
            .call(1, &request, CONSUMER_HEARTBEAT)
            .await
            .map(drop)
    }
}
