//! The partitions that a group's members own. A member that fails at a partition's first record
//! never commits there, so the committed offsets alone would hide that partition.

use consumer_app::admin::{Admin, GroupDescription, GroupState};
use consumer_app::{Error, ErrorCode, TopicPartition};
use tracing::warn;

use super::LOG;

/// The partitions of all members of a group.
#[derive(Debug, Default)]
pub(super) struct Assigned {
    pub(super) partitions: Vec<TopicPartition>,
    /// Whether the group may read further partitions.
    pub(super) is_incomplete: bool,
}

impl Assigned {
    /// A failure is only a warning, because the committed offsets are still worth showing.
    pub(super) async fn look_up(admin: &Admin, group: &str) -> Self {
        match admin.describe_group(group).await {
            Ok(description) => Self::of(group, description),
            Err(Error::Admin { source, .. })
                if source.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) =>
            {
                Self::default()
            }
            Err(error) => {
                warn!(target: LOG, %error, "partitions without a committed offset are not listed");
                Self {
                    partitions: Vec::new(),
                    is_incomplete: true,
                }
            }
        }
    }

    fn of(group: &str, description: GroupDescription) -> Self {
        // The members of a share group have partitions too, but never commit an offset.
        if !matches!(description.protocol_type.as_str(), "consumer" | "") {
            return Self::default();
        }
        // During a rebalance, the coordinator reports no owner for some or all partitions.
        let is_rebalancing = matches!(
            description.state,
            GroupState::PreparingRebalance
                | GroupState::CompletingRebalance
                | GroupState::Assigning
                | GroupState::Reconciling
        );
        if is_rebalancing {
            warn!(
                target: LOG,
                ?group,
                "the group is rebalancing; partitions without a committed offset may be missing"
            );
        }
        let members = description.members.into_iter();
        Self {
            partitions: members.flat_map(|member| member.partitions).collect(),
            is_incomplete: is_rebalancing,
        }
    }
}
