//! Keys that apply only inside or only outside a share group.

use super::{ConfigError, ConsumerConfig};

const ONLY_SHARE: &str = "applies only to share consumers; remove it to read in a consumer group";
const NO_OFFSETS: &str = "a share group has no offsets to commit; use share.acknowledgement.mode";

const REJECTED_OUTSIDE: &[(&str, &str)] = &[
    ("share.acknowledgement.mode", ONLY_SHARE),
    ("share.acquire.mode", ONLY_SHARE),
];

/// Ignoring one of these would change which records are delivered.
const REJECTED_INSIDE: &[(&str, &str)] = &[
    (
        "auto.offset.reset",
        "remove it, and set share.auto.offset.reset on the share group with kafka-configs.sh",
    ),
    (
        "isolation.level",
        "remove it, and set share.isolation.level on the share group with kafka-configs.sh",
    ),
    ("enable.auto.commit", NO_OFFSETS),
    ("enable.auto.offset.store", NO_OFFSETS),
    (
        "ready.when.caught.up",
        "a share group does not report the ends of its partitions; remove it",
    ),
];

const IGNORED_INSIDE: &[&str] = &[
    "auto.commit.interval.ms",
    "enable.partition.eof",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "lag.refresh.interval.ms",
    "partition.assignment.strategy",
    "session.timeout.ms",
];

impl ConsumerConfig {
    pub(crate) fn errors_outside_share_group(&self) -> impl Iterator<Item = ConfigError> {
        self.reject(REJECTED_OUTSIDE)
    }

    pub(crate) fn errors_in_share_group(&self) -> impl Iterator<Item = ConfigError> {
        let missing = ConfigError::Missing {
            key: "group.id",
            advice: "name the share group",
        };
        self.reject(REJECTED_INSIDE)
            .chain(self.group_id().is_none().then_some(missing))
    }

    pub(crate) fn ignored_in_share_group(&self) -> Vec<&'static str> {
        IGNORED_INSIDE
            .iter()
            .copied()
            .filter(|key| self.is_given(key))
            .collect()
    }

    fn reject(&self, rules: &[(&str, &'static str)]) -> impl Iterator<Item = ConfigError> {
        let broken = rules.iter().filter(|(key, _)| self.is_given(key));
        broken.map(|&(key, reason)| ConfigError::NotSupported {
            key: key.to_owned(),
            reason,
            accepted: &[],
        })
    }
}
