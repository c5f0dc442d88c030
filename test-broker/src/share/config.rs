use std::time::Duration;

use crate::log::Isolation;

/// Where a share group starts in a partition. It applies at the group's first ShareFetch of that
/// partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShareOffsetReset {
    /// At the log start offset.
    Earliest,
    /// At the high watermark.
    Latest,
}

/// Settings for [`TestBroker::configure_share_group`](crate::TestBroker::configure_share_group).
///
/// The defaults are Kafka's. Its bounds do not apply, so that tests can use small values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    pub(crate) offset_reset: ShareOffsetReset,
    pub(crate) isolation: Isolation,
    pub(crate) lock_duration: Duration,
    pub(crate) delivery_limit: u16,
    pub(crate) max_record_locks: u32,
    pub(crate) renewal: bool,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) session_timeout: Duration,
}

impl Default for ShareGroupConfig {
    fn default() -> Self {
        Self {
            offset_reset: ShareOffsetReset::Latest,
            isolation: Isolation::ReadUncommitted,
            lock_duration: Duration::from_secs(30),
            delivery_limit: 5,
            max_record_locks: 2000,
            renewal: true,
            heartbeat_interval: Duration::from_secs(5),
            session_timeout: Duration::from_secs(45),
        }
    }
}

impl ShareGroupConfig {
    /// Whether `share.isolation.level` is `read_committed`; off by default.
    pub fn read_committed(mut self, on: bool) -> Self {
        self.isolation = match on {
            true => Isolation::ReadCommitted,
            false => Isolation::ReadUncommitted,
        };
        self
    }

    /// `share.auto.offset.reset`; latest by default.
    pub fn offset_reset(mut self, reset: ShareOffsetReset) -> Self {
        self.offset_reset = reset;
        self
    }

    /// `share.record.lock.duration.ms`; 30 s by default.
    pub fn lock_duration(mut self, duration: Duration) -> Self {
        self.lock_duration = duration;
        self
    }

    /// `share.delivery.count.limit`; 5 by default. Every record is delivered at least once.
    pub fn delivery_limit(mut self, deliveries: u16) -> Self {
        self.delivery_limit = deliveries;
        self
    }

    /// `share.partition.max.record.locks`, a window that starts at the first unfinished offset;
    /// 2,000 by default.
    pub fn max_record_locks(mut self, offsets: u32) -> Self {
        self.max_record_locks = offsets;
        self
    }

    /// `share.renew.acknowledge.enable`; on by default.
    pub fn renewal(mut self, on: bool) -> Self {
        self.renewal = on;
        self
    }

    /// `share.heartbeat.interval.ms`; 5 s by default.
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.heartbeat_interval = interval;
        self
    }

    /// `share.session.timeout.ms`; 45 s by default.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout;
        self
    }
}
