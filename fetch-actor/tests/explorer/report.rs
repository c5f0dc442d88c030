//! The result of one run of the model checker: its statistics and any invariant violation.

use std::collections::BTreeMap;
use std::fmt;

use crate::events::Event;
use crate::notes::Seen;

/// The statistics of a search, and the violation that it found, if any.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) name: &'static str,
    pub(crate) states: usize,
    pub(crate) transitions: u64,
    pub(crate) at_rest: u64,
    pub(crate) drained: u64,
    pub(crate) deepest: usize,
    /// Whether the search stopped early because it had visited the scenario's maximum number of
    /// states.
    pub(crate) cut: bool,
    pub(crate) events: BTreeMap<&'static str, u64>,
    pub(crate) seen: BTreeMap<Seen, u64>,
    pub(crate) violation: Option<Violation>,
}

/// A violated invariant and the events that lead to it.
#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) text: String,
    pub(crate) path: Vec<Event>,
    /// A readable log of the events that led to the violation.
    pub(crate) trace: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name,
            states,
            transitions,
            at_rest,
            drained,
            deepest,
            ..
        } = self;
        write!(
            f,
            "{name}: {states} states, {transitions} transitions, {at_rest} at rest, {drained} drained, {deepest} deep{}",
            if self.cut { ", cut" } else { "" }
        )
    }
}

impl Report {
    /// Returns a description of the invariant violation and the events that led to it, or `None` if
    /// the search found no violation.
    pub(crate) fn verdict(&self) -> Option<String> {
        let violation = self.violation.as_ref()?;
        Some(format!(
            "{}: {}\n{} steps:\n{}",
            self.name,
            violation.text,
            violation.path.len(),
            violation.trace.join("\n")
        ))
    }
}
