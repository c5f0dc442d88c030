//! A classic member's subscribed topics. Under the classic protocol the client, not the broker, matches a subscription
//! pattern against the topic names.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_types::ClusterSnapshot;
use regex::Regex;

use crate::error::GroupError;
use crate::model::{Subscription, matcher};

#[derive(Debug)]
pub(super) struct Topics {
    pattern: Option<Regex>,
    names: BTreeSet<Arc<str>>,
}

impl Topics {
    pub(super) fn of(subscription: Subscription) -> Result<Self, GroupError> {
        match subscription {
            Subscription::Topics(names) => Ok(Self {
                pattern: None,
                names,
            }),
            Subscription::Pattern(pattern) => Ok(Self {
                pattern: Some(matcher(&pattern)?),
                names: BTreeSet::new(),
            }),
        }
    }

    pub(super) const fn is_pattern(&self) -> bool {
        self.pattern.is_some()
    }

    pub(super) const fn names(&self) -> &BTreeSet<Arc<str>> {
        &self.names
    }

    /// Evaluates the pattern, and returns whether the set of matching topics has changed.
    pub(super) fn match_pattern(
        &mut self,
        cluster: &ClusterSnapshot,
        exclude_internal: bool,
    ) -> bool {
        let Some(pattern) = &self.pattern else {
            return false;
        };
        let matching = cluster.topics.iter().filter(|(name, topic)| {
            pattern.is_match(name) && !(exclude_internal && topic.internal)
        });
        let names = matching.map(|(name, _)| Arc::clone(name)).collect();
        let differs = self.names != names;
        self.names = names;
        differs
    }
}
