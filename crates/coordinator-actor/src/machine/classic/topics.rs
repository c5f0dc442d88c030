//! A classic member's subscribed topics. Under the classic protocol the client, not the broker,
//! matches a subscription pattern against the topic names.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_types::ClusterSnapshot;
use regex::Regex;

use crate::error::GroupError;
use crate::model::{Subscription, matcher};

#[derive(Debug)]
pub(super) struct Topics {
    pattern: Option<Regex>,
    /// The topics that the application has named. They are subscribed even while they are missing.
    named: BTreeSet<Arc<str>>,
    /// The named and the matching topics.
    names: BTreeSet<Arc<str>>,
}

impl Topics {
    pub(super) fn of(
        subscription: &Subscription,
        named: BTreeSet<Arc<str>>,
    ) -> Result<Self, GroupError> {
        let pattern = match subscription {
            Subscription::Topics(_) => None,
            Subscription::Pattern(pattern) => Some(matcher(pattern)?),
        };
        Ok(Self {
            pattern,
            names: named.clone(),
            named,
        })
    }

    pub(super) const fn named(&self) -> &BTreeSet<Arc<str>> {
        &self.named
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
        let names = matching.map(|(name, _)| name).chain(&self.named);
        let names = names.cloned().collect();
        let differs = self.names != names;
        self.names = names;
        differs
    }
}
