//! Describes and configures groups.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use super::cluster::{Builder, Cluster};
use super::error::Result;
use super::helper::QUICK;

/// A group as the Java admin client describes it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct GroupDescription {
    /// `Stable`, `Empty` and so on, as Kafka names them.
    pub state: String,
    /// `Classic` or `Consumer` (KIP-848). A group with members of both protocols is `Consumer`.
    pub protocol: String,
    /// The assignor in use, by its short name; empty while there is none.
    pub assignor: String,
    /// Its members.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct GroupMember {
    /// Its member id.
    pub id: String,
    /// How many partitions it has.
    pub partitions: usize,
    /// Whether it speaks the protocol of KIP-848; `None` in a classic group.
    pub upgraded: Option<bool>,
}

impl Builder {
    /// Lets share groups heartbeat every 200 ms, and allows locks and session timeouts down to 1 s.
    /// Set those two per group with [`Cluster::alter_group_configs`].
    pub fn short_share_timeouts(self) -> Self {
        self.property("group.share.min.record.lock.duration.ms", "1000")
            .property("group.share.min.session.timeout.ms", "1000")
            .property("group.share.min.heartbeat.interval.ms", "200")
            .property("group.share.heartbeat.interval.ms", "200")
    }
}

/// # Groups
impl Cluster {
    /// Changes settings of a group, such as `share.auto.offset.reset`; `None` restores the default.
    /// The group need not exist.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) if Kafka rejects a setting.
    pub fn alter_group_configs(&self, group: &str, configs: &[(&str, Option<&str>)]) -> Result<()> {
        self.alter_configs("GROUP", group, configs)
    }

    /// The number of offsets that a share group has not finished, by `TOPIC-PARTITION`; `None` if
    /// Kafka does not know it yet.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) with the class of the Java exception.
    pub fn share_lag(&self, group: &str) -> Result<BTreeMap<String, Option<i64>>> {
        self.helper
            .call("share_lag", group, json!({"group": group}), QUICK)
    }

    /// Describes a group of consumers.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) with the class of the Java exception;
    /// `GroupIdNotFoundException` if there is no such group.
    pub fn describe_group(&self, group: &str) -> Result<GroupDescription> {
        self.helper
            .call("describe_group", group, json!({"group": group}), QUICK)
    }
}
