//! Group access, without joining.
//!
//! Every broker receives a Heartbeat for a member that does not exist. A broker checks the READ ACL
//! first, and then responds with NOT_COORDINATOR or, if it is the coordinator, UNKNOWN_MEMBER_ID,
//! whichever protocol the group uses. Starting with FindCoordinator would verify only DESCRIBE, and
//! would create `__consumer_offsets` on a new cluster.

use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, HeartbeatRequest};
use kafka_protocol::protocol::StrBytes;
use kafka_wire::control::ControlClient;
use kafka_wire::{ErrorCode, Peer};

use super::probe::Prober;
use super::{Finding, Status, Step, Subject};

/// A member id that cannot exist, because real ones contain a UUID.
const NO_MEMBER: &str = "consumer-app-check";
/// The first version of FindCoordinator with a list of keys (KIP-699).
const BATCHED_SINCE: i16 = 4;

/// A broker's role for the group.
pub(super) enum Role {
    Coordinator(Peer),
    Other,
}

/// Finds out whether this broker is the group's coordinator. The error is the detail of a finding.
pub(super) async fn role(
    prober: &Prober,
    client: &ControlClient,
    group: &str,
) -> Result<Role, String> {
    let group = StrBytes::from(group.to_owned());
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(GroupId(group.clone()))
        .with_generation_id(-1)
        .with_member_id(NO_MEMBER.into());
    match ErrorCode(prober.call(client, &heartbeat).await?.error_code) {
        ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
            return Ok(Role::Other);
        }
        ErrorCode::NONE
        | ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::ILLEGAL_GENERATION
        | ErrorCode::GROUP_ID_NOT_FOUND
        | ErrorCode::REBALANCE_IN_PROGRESS
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => {}
        code => return Err(rejected(code, "READ")),
    }
    // The offsets topic exists, so the request that a consumer starts with is harmless.
    let request = match client.version::<FindCoordinatorRequest>() {
        Ok(BATCHED_SINCE..) => FindCoordinatorRequest::default().with_coordinator_keys(vec![group]),
        _ => FindCoordinatorRequest::default().with_key(group),
    };
    let response = prober.call(client, &request).await?;
    match ErrorCode(
        response
            .coordinators
            .first()
            .map_or(response.error_code, |found| found.error_code),
    ) {
        ErrorCode::NONE => Ok(Role::Coordinator(client.peer().clone())),
        code => Err(rejected(code, "DESCRIBE")),
    }
}

fn rejected(code: ErrorCode, operation: &str) -> String {
    match code {
        ErrorCode::GROUP_AUTHORIZATION_FAILED => {
            format!("{code}; grant this principal the {operation} ACL on the group")
        }
        _ => format!("{code}; check group.id and the broker's log"),
    }
}

/// Combines the brokers' roles into one finding. `roles` has `None` for each unreachable broker.
pub(super) fn conclude(group: &str, roles: &[Option<Result<Role, String>>]) -> Finding {
    let subject = Subject::Group(group.to_owned());
    let mut failure = None;
    for role in roles.iter().flatten() {
        match role {
            Ok(Role::Coordinator(peer)) => {
                return subject.passed(Step::Access, format!("READ allowed, coordinator: {peer}"));
            }
            Ok(Role::Other) => {}
            Err(detail) => failure = failure.or(Some(detail)),
        }
    }
    let detail = match failure {
        Some(detail) => return subject.failed(Step::Access, detail),
        None if roles.iter().any(Option::is_none) => {
            "no reachable broker is the coordinator; fix the brokers that failed first"
        }
        None => {
            "READ allowed, but there is no coordinator. That is normal until a cluster's first consumer starts; otherwise check that \
             __consumer_offsets is online and offsets.topic.replication.factor does not exceed the number of brokers"
        }
    };
    subject.finding(Step::Access, Status::Warning, detail)
}
