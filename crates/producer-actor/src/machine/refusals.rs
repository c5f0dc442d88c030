//! Where the cluster has refused idempotence. The producer writes there without sequence numbers.
//!
//! A refusal can end at any time, for example when an ACL arrives. So it is valid only briefly, and
//! only until a write fails: the retry of that write is what could cause a duplicate. The next
//! batch then tries idempotence again.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::ErrorCode;

/// For how long a refusal is trusted. One that lasts costs a round trip in each such period.
const VALIDITY: Duration = Duration::from_secs(10);

/// A broker's refusal of idempotence. `Display` states the effect and the remedy.
#[derive(Debug, Clone)]
pub struct Refusal {
    /// The topic that rejected a batch; `None` if InitProducerId failed, which concerns all topics.
    pub(super) topic: Option<Arc<str>>,
    pub(super) code: ErrorCode,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("producing without idempotence, so a retry may write a record twice: ")?;
        match &self.topic {
            Some(topic) => write!(f, "Produce to the topic {topic} failed: {}; ", self.code)?,
            None => write!(f, "InitProducerId failed: {}; ", self.code)?,
        }
        f.write_str(match self.code {
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
                "grant Write on the topic, and IdempotentWrite on the cluster"
            }
            ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT => {
                "use message format 2, and a codec that the broker supports"
            }
            _ => "check that the brokers can assign producer ids",
        })
    }
}

#[derive(Debug)]
struct KnownRefusal {
    refusal: Refusal,
    /// `None` once the refusal must be confirmed by another attempt with idempotence.
    valid_until: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// The failure of InitProducerId, which concerns all topics.
    of_cluster: Option<KnownRefusal>,
    /// The topics that have rejected a batch because it had sequence numbers.
    of_topics: BTreeMap<Arc<str>, KnownRefusal>,
}

impl Refusals {
    /// Stores a refusal, or renews the validity of a known one. Returns whether it is new.
    pub(super) fn insert(&mut self, now: Instant, refusal: Refusal) -> bool {
        let entry = KnownRefusal {
            refusal,
            valid_until: Some(now + VALIDITY),
        };
        match entry.refusal.topic.clone() {
            Some(topic) => self.of_topics.insert(topic, entry).is_none(),
            None => self.of_cluster.replace(entry).is_none(),
        }
    }

    pub(super) fn producer_id_assigned(&mut self) {
        self.of_cluster = None;
    }

    pub(super) fn sequence_accepted(&mut self, topic: &str) {
        self.of_topics.remove(topic);
    }

    /// Makes the topic's next batch try idempotence again.
    pub(super) fn invalidate(&mut self, topic: &str) {
        let entries = self
            .of_cluster
            .iter_mut()
            .chain(self.of_topics.get_mut(topic));
        for entry in entries {
            entry.valid_until = None;
        }
    }

    /// Ends the validity of old refusals, and forgets those of topics that are no longer written.
    pub(super) fn expire(&mut self, now: Instant, is_in_use: impl Fn(&str) -> bool) {
        self.of_topics.retain(|topic, _| is_in_use(topic));
        let entries = self
            .of_cluster
            .iter_mut()
            .chain(self.of_topics.values_mut());
        for entry in entries {
            entry.valid_until.take_if(|until| *until <= now);
        }
    }

    fn of(&self, topic: &str) -> Option<&KnownRefusal> {
        self.of_cluster
            .as_ref()
            .or_else(|| self.of_topics.get(topic))
    }

    /// Whether the latest attempt to use idempotence for the topic was refused.
    pub(super) fn concern(&self, topic: &str) -> bool {
        self.of(topic).is_some()
    }

    /// Whether the topic's next batch may be sent without sequence numbers, and without another
    /// attempt to use them.
    pub(super) fn are_valid_for(&self, topic: &str) -> bool {
        self.of(topic)
            .is_some_and(|entry| entry.valid_until.is_some())
    }

    /// The refusal that the health reports: the cluster's, or else that of some topic.
    pub(super) fn first(&self) -> Option<&Refusal> {
        let mut entries = self.of_cluster.iter().chain(self.of_topics.values());
        entries.next().map(|entry| &entry.refusal)
    }
}
