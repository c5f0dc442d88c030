//! The topics of a route, and the one subscription that covers all routes.

use std::fmt;

use coordinator_actor::Subscription;
use regex::Regex;

use super::settings::{NAMES_SHOWN, RouteSettings};
use crate::error::abridged;
use crate::{ConsumerHandle, Result};

#[derive(Debug, Clone)]
pub(crate) enum Topics {
    Names(Vec<String>),
    /// The application's pattern, and its compiled form unless it is invalid.
    Pattern(String, Option<Regex>),
}

impl Topics {
    /// A pattern matches whole names, as in a subscription.
    pub(crate) fn pattern(pattern: &str) -> Self {
        let regex = Regex::new(&format!("^(?:{pattern})$"));
        Self::Pattern(pattern.to_owned(), regex.ok())
    }

    pub(crate) const fn is_pattern(&self) -> bool {
        matches!(self, Self::Pattern(..))
    }

    pub(crate) const fn is_empty(&self) -> bool {
        match self {
            Self::Names(names) => names.is_empty(),
            Self::Pattern(pattern, _) => pattern.is_empty(),
        }
    }

    /// The topics that are given by name; a pattern has none.
    pub(crate) fn listed(&self) -> &[String] {
        match self {
            Self::Names(names) => names,
            Self::Pattern(..) => &[],
        }
    }

    /// Whether `topic` is given by name.
    pub(crate) fn names(&self, topic: &str) -> bool {
        self.listed().iter().any(|name| name == topic)
    }

    /// Whether this is a pattern that matches `topic`.
    pub(crate) fn matches(&self, topic: &str) -> bool {
        matches!(self, Self::Pattern(_, Some(regex)) if regex.is_match(topic))
    }

    /// Rejects an invalid pattern. The subscription would do so too, but its error would quote the
    /// combined pattern of all routes instead of the application's own.
    pub(crate) fn check(&self) -> Result<()> {
        if let Self::Pattern(pattern, None) = self {
            Subscription::Pattern(pattern.as_str().into()).check()?;
        }
        Ok(())
    }
}

impl fmt::Display for Topics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Names(names) => write!(f, "{}", abridged(names, NAMES_SHOWN)),
            Self::Pattern(pattern, _) => f.write_str(pattern),
        }
    }
}

/// Subscribes to the topics of all routes. A member subscribes either to names or to one pattern,
/// so if any route has a pattern, the names become alternatives in a combined one.
pub(crate) async fn subscribe(consumer: &ConsumerHandle, routes: &[RouteSettings]) -> Result<()> {
    let names = routes.iter().flat_map(|route| route.topics.listed());
    let patterns = routes.iter().filter_map(|route| match &route.topics {
        Topics::Pattern(pattern, _) => Some(format!("(?:{pattern})")),
        Topics::Names(_) => None,
    });
    let mut choices: Vec<_> = patterns.collect();
    if choices.is_empty() {
        let names: Vec<_> = names.collect();
        return consumer.subscribe(names).await;
    }
    // A dot is the only character of a topic name with a meaning in a pattern.
    choices.extend(names.clone().map(|name| name.replace('.', r"\.")));
    let named = names.map(|name| name.as_str().into()).collect();
    consumer.subscribe_covering(&choices.join("|"), named).await
}
