//! Keys of groups: membership, assignment, commits.

use std::time::Duration;

use super::ConsumerConfig;
use super::choice::{Assignor, GroupProtocol, ShareAcknowledgementMode, ShareAcquireMode};
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{
    Assignors, Flag, Kind, LibrdkafkaFlag, OneOf, Optional, Shown, Span, Text, shown_by_copy,
};
use super::section::{returned, section};

shown_by_copy!(GroupProtocol, ShareAcknowledgementMode, ShareAcquireMode);

section! {
    /// Groups. Without `group.id` these have no effect.
    Group in group, None;

    /// The consumer group; required to subscribe and to commit.
    "group.id" => pub group_id: Option<String> as Option<&str> = Optional(Text::SENT_NOT_EMPTY), None;

    /// Static membership id: a restart within the session timeout moves no partitions (KIP-345).
    "group.instance.id" => pub group_instance_id: Option<String> as Option<&str>
        = Optional(Text::LEGAL_NAME), None;

    /// Who computes the assignment: the members (`classic`) or the coordinator (`consumer`,
    /// KIP-848).
    "group.protocol" => pub group_protocol: GroupProtocol
        = OneOf::<GroupProtocol>::in_any_case(), GroupProtocol::Classic;

    /// The coordinator's assignor, for `group.protocol=consumer` only.
    "group.remote.assignor" => pub group_remote_assignor: Option<String> as Option<&str>
        = Optional(Text::SENT_NOT_EMPTY), None;

    /// The members' assignors, the preferred one first, for `group.protocol=classic` only.
    "partition.assignment.strategy" => pub partition_assignment_strategy: Vec<Assignor> as &[Assignor]
        = Assignors, vec![Assignor::Range, Assignor::CooperativeSticky];

    /// Time without a heartbeat until the member is removed from the group. With
    /// `group.protocol=consumer` the broker decides that, and this key states the broker's value,
    /// after which deliveries stop. If it is not set, the member estimates it.
    "session.timeout.ms" => pub session_timeout: Duration = Span::int_ms(1), Duration::from_secs(45);

    /// The time between heartbeats, less than `session.timeout.ms`, for `group.protocol=classic`
    /// only.
    "heartbeat.interval.ms" => pub heartbeat_interval: Duration = Span::int_ms(1), Duration::from_secs(3);

    /// Maximum time between polls before the member leaves the group; also the rebalance timeout.
    "max.poll.interval.ms" => pub max_poll_interval: Duration = Span::int_ms(1), Duration::from_secs(300);

    /// Whether offsets are committed periodically. Off without `group.id`.
    "enable.auto.commit" => pub(super) auto_commit_setting: bool = LibrdkafkaFlag, true;

    /// Whether delivered records count as processed without a call of `store_offset`. If `false`,
    /// automatic commits, `commit` and `close` commit only stored offsets, as in librdkafka.
    "enable.auto.offset.store" => pub enable_auto_offset_store: bool = LibrdkafkaFlag, true;

    /// The time between automatic commits. In a librdkafka configuration, 0 leaves only those at
    /// revocation and on close.
    "auto.commit.interval.ms" => pub auto_commit_interval: Duration = Span::int_ms(0), Duration::from_secs(5);

    /// Whether a pattern subscription excludes internal topics.
    "exclude.internal.topics" => pub exclude_internal_topics: bool = Flag, true;

    /// For share consumers only: with `implicit`, the next poll or commit accepts the delivered
    /// records.
    "share.acknowledgement.mode" => pub share_acknowledgement_mode: ShareAcknowledgementMode
        = OneOf::<ShareAcknowledgementMode>::in_any_case(), ShareAcknowledgementMode::Implicit;

    /// For share consumers only: `batch_optimized`, Java's default, is cheaper but may exceed
    /// `max.poll.records`.
    "share.acquire.mode" => pub share_acquire_mode: ShareAcquireMode
        = OneOf::<ShareAcquireMode>::in_any_case(), ShareAcquireMode::RecordLimit;
}

impl ConsumerConfig {
    /// Turns off automatic commits, automatic offset storage and implicit acknowledgement.
    pub(crate) const fn commit_manually(&mut self) {
        self.group.share_acknowledgement_mode = ShareAcknowledgementMode::Explicit;
        self.group.auto_commit_setting = false;
        self.group.enable_auto_offset_store = false;
    }

    pub(crate) fn set_instance_id(&mut self, id: String) {
        self.group.group_instance_id = Some(id);
    }

    /// Resets `group.id` and every other group key to its default.
    pub(crate) fn clear_group(&mut self) {
        self.group = Group::default();
        for key in KEYS {
            self.forget(key.name);
        }
    }

    /// Whether offsets are committed periodically; always `false` without `group.id`.
    ///
    /// Key: `enable.auto.commit`.
    #[must_use]
    pub fn enable_auto_commit(&self) -> bool {
        self.auto_commit_setting() && self.group_id().is_some()
    }
}
