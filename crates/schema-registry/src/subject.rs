//! Subjects, and the contexts that they belong to.

use std::borrow::Borrow;
use std::fmt;
use std::hash::{Hash, Hasher};

use crate::SchemaId;

/// The subject that data was registered under. Ids are unique only within a context, and the
/// registry uses the subject to select one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Subject<'a> {
    /// The keys of this topic: `TOPIC-key`.
    KeyOf(&'a str),
    /// The values of this topic: `TOPIC-value`.
    ValueOf(&'a str),
    /// A subject's name, which may begin with a context, as `:.team:orders-value` does.
    Named(&'a str),
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeyOf(topic) => write!(f, "{topic}-key"),
            Self::ValueOf(topic) => write!(f, "{topic}-value"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

/// The prefix `:.team:` of `:.team:orders-value`; `None` if the subject names no context.
pub(crate) fn context_of(subject: &str) -> Option<&str> {
    let end = subject.strip_prefix(":.")?.find(':');
    Some(end.map_or(subject, |end| &subject[..end + ":.:".len()]))
}

/// A reference without a context is in that of the referring schema.
pub(crate) fn qualified(subject: &str, parent: Option<&str>) -> String {
    match parent.and_then(context_of) {
        Some(context) if context != ":.:" && context_of(subject).is_none() => {
            format!("{}:{subject}", context.trim_end_matches(':'))
        }
        _ => subject.to_owned(),
    }
}

/// The identity of a cached schema. A record's lookup borrows its topic, so that a hit does not
/// allocate.
pub(crate) trait CacheKey: Sync {
    fn parts(&self) -> (SchemaId, Option<Subject<'_>>);
}

impl CacheKey for (SchemaId, Option<Subject<'_>>) {
    fn parts(&self) -> (SchemaId, Option<Subject<'_>>) {
        *self
    }
}

impl Hash for dyn CacheKey + '_ {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.parts().hash(state);
    }
}

impl PartialEq for dyn CacheKey + '_ {
    fn eq(&self, other: &Self) -> bool {
        self.parts() == other.parts()
    }
}

impl Eq for dyn CacheKey + '_ {}

/// A [`CacheKey`] that owns its subject.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum SchemaKey {
    Id(SchemaId),
    KeyOf(SchemaId, String),
    ValueOf(SchemaId, String),
    Named(SchemaId, String),
}

impl SchemaKey {
    pub(crate) fn new(id: SchemaId, subject: Option<Subject<'_>>) -> Self {
        match subject {
            None => Self::Id(id),
            Some(Subject::KeyOf(topic)) => Self::KeyOf(id, topic.to_owned()),
            Some(Subject::ValueOf(topic)) => Self::ValueOf(id, topic.to_owned()),
            Some(Subject::Named(name)) => Self::Named(id, name.to_owned()),
        }
    }
}

impl CacheKey for SchemaKey {
    fn parts(&self) -> (SchemaId, Option<Subject<'_>>) {
        match self {
            Self::Id(id) => (*id, None),
            Self::KeyOf(id, topic) => (*id, Some(Subject::KeyOf(topic))),
            Self::ValueOf(id, topic) => (*id, Some(Subject::ValueOf(topic))),
            Self::Named(id, name) => (*id, Some(Subject::Named(name))),
        }
    }
}

impl Hash for SchemaKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.parts().hash(state);
    }
}

impl<'a> Borrow<dyn CacheKey + 'a> for SchemaKey {
    fn borrow(&self) -> &(dyn CacheKey + 'a) {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_inherits_a_context_unless_it_has_one() {
        for (subject, parent, expected) in [
            ("unit", None, "unit"),
            ("unit", Some("money"), "unit"),
            ("unit", Some(":.:money"), "unit"),
            ("unit", Some(":.shared:money"), ":.shared:unit"),
            ("unit", Some(":.shared:a:b"), ":.shared:unit"),
            ("unit", Some(":.shared"), ":.shared:unit"),
            (":.other:unit", Some(":.shared:money"), ":.other:unit"),
        ] {
            assert_eq!(qualified(subject, parent), expected);
        }
    }
}
