//! The inputs and outputs that all parts of the machine share.
//!
//! A *step* is the handling of one input.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::{NodeId, Peer, TopicPartition};
use kafka_wire::share::{AcknowledgeType, ShareRequest};
use metadata_actor::messages::WatchTopics;

use super::membership::Heartbeat;
use crate::model::Acknowledgement;
use crate::{
    AcknowledgeError, Acknowledged, Acquisition, Event, ShareConfig, ShareError, ShareMetrics,
    Traffic,
};

const THROTTLE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// What the machine asks its actor to do.
#[derive(Debug)]
pub(crate) enum Effect {
    FindCoordinator(Peer),
    Heartbeat(Peer, Heartbeat),
    Connect(NodeId, Peer),
    Send(NodeId, ShareRequest),
    Disconnect(NodeId),
    /// Replaces the topics that the metadata actor keeps up to date.
    Watch(WatchTopics),
    /// Names the broker to avoid, if one has failed.
    RefreshMetadata(Option<NodeId>),
    /// The assignment has changed, and now has these partitions.
    Assigned(BTreeSet<TopicPartition>),
    /// An event for the polling task.
    Emit(Event),
    /// This many offsets have lost their lock without an acknowledgement.
    LocksLost(Arc<Acquisition>, u64),
    /// The polling task should send its pending acknowledgements; see
    /// [`Acquisition::take_reminder`].
    Remind(Arc<Acquisition>),
    /// The first of a series of failures, for the log.
    Retrying(ShareError),
    /// The member leaves because the application has stopped polling, for the log.
    PollIntervalExceeded,
    /// This broker supports only version 1 of ShareFetch, for the log.
    OldBroker(Peer),
    /// A broker has throttled a ShareFetch. `total` counts those of all brokers.
    Throttled {
        peer: Peer,
        throttle: Duration,
        total: u64,
    },
    /// The pending poll has ended.
    PollDone,
}

#[derive(Debug)]
pub(super) struct Context {
    pub(super) config: Arc<ShareConfig>,
    /// The time of the current step.
    pub(super) now: Instant,
    pub(super) jitter: Jitter,
    /// The effects of the current step so far.
    pub(super) effects: Vec<Effect>,
    /// The earliest future time that the current step has passed to `Self::is_due`.
    pub(super) wake_at: Option<Instant>,
    pub(super) metrics: ShareMetrics,
    pub(super) traffic: Traffic,
    /// The number of [`Event::Fetched`] so far.
    pub(super) emitted: u64,
    /// The number of [`Event::NewPartitions`] so far.
    pub(super) gains: u64,
    /// The earliest time at which another throttle is logged.
    next_throttle_log: Instant,
}

impl Context {
    pub(super) fn new(config: Arc<ShareConfig>, now: Instant, seed: u64) -> Self {
        Self {
            config,
            now,
            jitter: Jitter::new(seed),
            effects: Vec::new(),
            wake_at: None,
            metrics: ShareMetrics::default(),
            traffic: Traffic::default(),
            emitted: 0,
            gains: 0,
            next_throttle_log: now,
        }
    }

    /// Whether `at` has passed. If not, the machine advances again at that time, so no deadline can
    /// lack its timer.
    pub(super) fn is_due(&mut self, at: Instant) -> bool {
        if self.now < at {
            self.wake_at = Some(self.wake_at.map_or(at, |other| other.min(at)));
        }
        at <= self.now
    }

    /// Requests new metadata, unless the current step has done so already.
    pub(super) fn refresh_metadata(&mut self, avoid: Option<NodeId>) {
        let is_same =
            |effect: &Effect| matches!(effect, Effect::RefreshMetadata(node) if *node == avoid);
        if !self.effects.iter().rev().any(is_same) {
            self.effects.push(Effect::RefreshMetadata(avoid));
        }
    }

    /// Counts a throttled ShareFetch, and logs at most one per `THROTTLE_LOG_INTERVAL`.
    pub(super) fn report_throttle(&mut self, peer: Peer, throttle: Duration) {
        self.metrics.throttled_fetches += 1;
        if self.next_throttle_log <= self.now {
            self.next_throttle_log = self.now + THROTTLE_LOG_INTERVAL;
            self.effects.push(Effect::Throttled {
                peer,
                throttle,
                total: self.metrics.throttled_fetches,
            });
        }
    }

    /// Counts and reports the result of acknowledgements, with one event for consecutive ones of
    /// the same partition. Gaps, which are acquired offsets without a record, are left out.
    pub(super) fn complete(
        &mut self,
        acknowledgements: &[Acknowledgement],
        result: &Result<(), AcknowledgeError>,
    ) {
        for run in acknowledgements.chunk_by(|a, b| a.acquisition.key == b.acquisition.key) {
            let offsets: Vec<_> = run
                .iter()
                .filter_map(|each| Some((each.offsets.clone(), each.kind?)))
                .collect();
            for (range, kind) in &offsets {
                let total = match kind {
                    _ if result.is_err() => &mut self.metrics.acknowledgement_errors,
                    AcknowledgeType::Accept => &mut self.metrics.accepted,
                    AcknowledgeType::Release => &mut self.metrics.released,
                    AcknowledgeType::Reject => &mut self.metrics.rejected,
                    _ => &mut self.metrics.renewed,
                };
                count(total, range);
            }
            if !offsets.is_empty() {
                let partition = run[0].acquisition.partition.clone();
                let result = result.clone();
                self.effects
                    .push(Effect::Emit(Event::Acknowledged(Acknowledged {
                        partition,
                        offsets,
                        result,
                    })));
            }
        }
    }
}

/// Adds the size of a range to `total`. The sum saturates, because the range may come from a
/// broker.
pub(super) const fn count(total: &mut u64, offsets: &Range<i64>) {
    *total = total.saturating_add(offsets.end.abs_diff(offsets.start));
}
