//! Represents a response as a list of fields.

use std::collections::BTreeMap;
use std::fmt::Debug;

/// The path and value of every field of a response, in order, such as
/// `responses[0].partitions[1].high_watermark` and `33`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fields(Vec<(String, String)>);

/// A field in which two responses differ. A value is `None` if that response lacks the field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    pub(crate) path: String,
    pub(crate) real: Option<String>,
    pub(crate) ours: Option<String>,
}

/// A struct, list or wrapper whose end the parser of the `Debug` output has not reached yet.
struct Open {
    path: String,
    kind: Kind,
}

enum Kind {
    Struct,
    /// A list, with the index of its next element.
    List(usize),
    /// A wrapper such as `Some(`, which adds nothing to the path.
    Wrapper,
}

impl Fields {
    pub(crate) fn push(&mut self, path: impl Into<String>, value: impl Into<String>) {
        self.0.push((path.into(), value.into()));
    }

    /// Parses the fields out of the `Debug` output, because `kafka-protocol` offers no other way to
    /// traverse a message.
    pub(crate) fn of(value: &impl Debug) -> Self {
        let mut fields = Self::default();
        let mut open: Vec<Open> = Vec::new();
        for line in format!("{value:#?}").lines() {
            let line = line.trim_start().trim_end_matches(',');
            if matches!(line, "}" | "]" | ")") {
                open.pop();
                continue;
            }
            let (path, value) = open
                .last_mut()
                .map_or((String::new(), line), |o| o.child(line));
            match Kind::opened_by(value) {
                Some(kind) => open.push(Open { path, kind }),
                None => fields.push(path, value),
            }
        }
        fields
    }

    /// Replaces each value with `change(path, value)`.
    pub(crate) fn map(self, change: impl Fn(&str, String) -> String) -> Self {
        let fields = self.0.into_iter();
        Self(
            fields
                .map(|(path, value)| {
                    let value = change(&path, value);
                    (path, value)
                })
                .collect(),
        )
    }

    pub(crate) fn append(&mut self, mut fields: Self) {
        self.0.append(&mut fields.0);
    }

    /// Adds fields below a path.
    pub(crate) fn extend(&mut self, path: &str, fields: Self) {
        let fields = fields.0.into_iter();
        self.0
            .extend(fields.map(|(name, value)| (format!("{path}.{name}"), value)));
    }

    pub(crate) fn differences(&self, ours: &Self) -> Vec<Difference> {
        let by_path =
            |fields: &Self| -> BTreeMap<String, String> { fields.0.iter().cloned().collect() };
        let (real_by_path, ours_by_path) = (by_path(self), by_path(ours));
        let differs = |path: &String| Difference {
            path: path.clone(),
            real: real_by_path.get(path).cloned(),
            ours: ours_by_path.get(path).cloned(),
        };
        let only_ours = ours
            .0
            .iter()
            .filter(|(path, _)| !real_by_path.contains_key(path));
        self.0
            .iter()
            .chain(only_ours)
            .map(|(path, _)| differs(path))
            .filter(|difference| difference.real != difference.ours)
            .collect()
    }

    /// Formats all fields as one line.
    pub(crate) fn line(&self) -> String {
        let fields = self.0.iter();
        let fields: Vec<String> = fields
            .map(|(path, value)| format!("{path}={value}"))
            .collect();
        fields.join(" ")
    }
}

impl Open {
    /// Returns the path of the element on this line, and the text of its value.
    fn child<'a>(&mut self, line: &'a str) -> (String, &'a str) {
        match &mut self.kind {
            Kind::Wrapper => (self.path.clone(), line),
            Kind::List(next) => {
                let path = format!("{}[{next}]", self.path);
                *next += 1;
                (path, line)
            }
            Kind::Struct => {
                let (name, rest) = line.split_once(": ").unwrap_or((line, ""));
                match self.path.as_str() {
                    "" => (name.to_owned(), rest),
                    path => (format!("{path}.{name}"), rest),
                }
            }
        }
    }
}

impl Kind {
    fn opened_by(value: &str) -> Option<Self> {
        if value.starts_with('"') || value.starts_with("b\"") {
            return None;
        }
        match value.chars().last()? {
            '{' => Some(Self::Struct),
            '[' => Some(Self::List(0)),
            '(' => Some(Self::Wrapper),
            _ => None,
        }
    }
}
