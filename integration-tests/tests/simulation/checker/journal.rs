use std::fmt::Display;
use std::time::Duration;

use test_broker::TestBroker;

use crate::seeds::Outcome;

/// The events of a run, and the violations among them.
#[derive(Default)]
pub(crate) struct Journal {
    lines: Vec<String>,
    violations: Vec<String>,
}

impl Journal {
    /// Records an event at the current simulated time.
    pub(crate) fn note(&mut self, line: impl Display) {
        self.lines
            .push(format!("{:>7} ms  {line}", now().as_millis()));
    }

    /// Records a violation, which fails the run.
    pub(crate) fn violation(&mut self, line: impl Display) {
        self.note(format_args!("VIOLATION {line}"));
        self.violations.push(line.to_string());
    }

    /// Appends the broker's request log after the events.
    pub(crate) fn requests(&mut self, broker: &TestBroker) {
        let requests = broker.requests();
        self.lines
            .extend(requests.iter().map(|request| format!("{request:?}")));
    }

    pub(crate) fn into_outcome(self) -> Outcome {
        Outcome {
            trace: self.lines,
            violations: self.violations,
        }
    }
}

/// Simulated time since the beginning.
pub(crate) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}
