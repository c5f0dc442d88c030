//! Visits every state of a scenario, breadth first, so that a violation comes with one of its
//! shortest traces.
//!
//! Each state's first ordinary event is its *continuation*. The states along a continuation are
//! visited like any other, so the work ends without further faults if no chain of continuations
//! forms a cycle, and every last state passes its check.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::mem::{Discriminant, discriminant};
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::ledger::Checked;
use super::scenario::Scenario;
use super::world::{Context, Event, World};

/// No scenario needs this many events. A loop that counts its rounds never returns to a visited
/// state, and ends here instead.
const MAX_DEPTH: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) states: usize,
    /// The states of the producer alone.
    client_states: usize,
    transitions: usize,
    depth: usize,
    /// The most batches of one partition that were in flight.
    pub(super) in_flight: usize,
    pub(super) event_kinds: Vec<Discriminant<Event>>,
    /// The broken rule, and its trace.
    pub(super) violation: Option<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} states ({} of the producer), {} transitions, depth {}, {} batches in flight",
            self.states, self.client_states, self.transitions, self.depth, self.in_flight
        )?;
        match self.violation.as_ref().and_then(|it| it.split(':').next()) {
            Some(rule) => write!(f, ", until it has broken {rule}"),
            None => Ok(()),
        }
    }
}

struct Visited {
    /// The state and the event from which it was first reached.
    origin: Option<(usize, Event)>,
    continuation: Option<(usize, Event)>,
}

/// A broken rule, with the state and the further events that lead to it.
struct Violation {
    rule: String,
    state: usize,
    events: Vec<Event>,
}

struct Search<'a> {
    context: Context<'a>,
    visited: Vec<Visited>,
    by_fingerprint: HashMap<u64, usize>,
    /// The states whose events have yet to be tried, with their depths.
    frontier: VecDeque<(usize, World, usize)>,
    report: Report,
}

pub(super) fn explore(scenario: &Scenario) -> Report {
    let mut search = Search {
        context: Context::new(scenario),
        visited: Vec::new(),
        by_fingerprint: HashMap::new(),
        frontier: VecDeque::new(),
        report: Report::default(),
    };
    let first = warm_up(&mut search.context);
    search.visit(first, None, 0);
    while let Some((state, world, depth)) = search.frontier.pop_front() {
        if let Err(violation) = search.expand(state, &world, depth) {
            search.report.violation = Some(search.explain(violation));
            break;
        }
    }
    Report {
        states: search.visited.len(),
        client_states: search.context.automaton.len(),
        ..search.report
    }
}

/// Writes the records that precede the search, without a fault.
fn warm_up(context: &mut Context<'_>) -> World {
    let mut world = World::new(context.scenario);
    for _ in 0..MAX_DEPTH {
        if world.is_warm(context.scenario) {
            return world;
        }
        let events = world.ordinary_events(context);
        let event = *events.first().expect("the first records are written");
        world.step(context, event).expect("no rule is broken yet");
    }
    panic!("the first records were not written");
}

impl Search<'_> {
    /// Returns the state's index.
    fn visit(&mut self, world: World, origin: Option<(usize, Event)>, depth: usize) -> usize {
        let fingerprint = BuildHasherDefault::<DefaultHasher>::new().hash_one(&world);
        match self.by_fingerprint.entry(fingerprint) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(place) => {
                let state = *place.insert(self.visited.len());
                self.visited.push(Visited {
                    origin,
                    continuation: None,
                });
                self.report.depth = depth;
                self.report.in_flight = self.report.in_flight.max(world.batches_in_flight());
                self.frontier.push_back((state, world, depth));
                state
            }
        }
    }

    fn expand(&mut self, state: usize, world: &World, depth: usize) -> Result<(), Violation> {
        let violation = |rule, events| Violation {
            rule,
            state,
            events,
        };
        if depth == MAX_DEPTH {
            let rule = format!("termination: the work has not ended after {depth} events");
            return Err(violation(rule, Vec::new()));
        }
        let mut events = world.ordinary_events(&self.context);
        let continuation = events.first().copied();
        if continuation.is_none() {
            (world.check_end(self.context.scenario)).map_err(|rule| violation(rule, Vec::new()))?;
        }
        events.append(&mut world.optional_events(&self.context));
        for event in events {
            self.count(event);
            let mut next = world.clone();
            guarded(|| next.step(&mut self.context, event))
                .map_err(|rule| violation(rule, vec![event]))?;
            let next = self.visit(next, Some((state, event)), depth + 1);
            if Some(event) == continuation {
                self.visited[state].continuation = Some((next, event));
                if let Some(cycle) = self.cycle_through(state) {
                    let rule = format!("termination: {cycle:?} repeat without a fault");
                    return Err(violation(rule, cycle));
                }
            }
        }
        Ok(())
    }

    fn count(&mut self, event: Event) {
        self.report.transitions += 1;
        let kind = discriminant(&event);
        if !self.report.event_kinds.contains(&kind) {
            self.report.event_kinds.push(kind);
        }
    }

    /// The continuations that lead from `state` back to it. Any other cycle would have ended the
    /// search earlier.
    fn cycle_through(&self, state: usize) -> Option<Vec<Event>> {
        let (mut current, mut events) = (state, Vec::new());
        loop {
            let (next, event) = self.visited[current].continuation?;
            events.push(event);
            if next == state {
                return Some(events);
            }
            current = next;
        }
    }

    /// Repeats the events with a new machine, and records what it receives and returns.
    fn explain(&self, violation: Violation) -> String {
        let origin = |state: usize| self.visited[state].origin;
        let path = std::iter::successors(origin(violation.state), |(state, _)| origin(*state));
        let mut events = Vec::from_iter(path.map(|(_, event)| event));
        events.reverse();
        events.extend(violation.events);

        let mut context = Context::new(self.context.scenario);
        let mut world = warm_up(&mut context);
        context.trace = Some(Vec::new());
        let replayed = guarded(|| (events.iter()).try_for_each(|it| world.step(&mut context, *it)));
        let mut lines = vec![violation.rule];
        lines.extend(context.trace.unwrap_or_default());
        // If a rule of one state does not fail again here, the fingerprint has merged two states
        // that differ.
        lines.push(format!("these events end with {replayed:?}"));
        for (index, log) in world.cluster().logs().iter().enumerate() {
            let entries = log.entries().iter().map(|it| (it.record, it.visibility));
            lines.push(format!("log {index}: {:?}", Vec::from_iter(entries)));
        }
        lines.join("\n")
    }
}

/// Turns a panic, such as a failed assertion of the machine, into a violation.
fn guarded(run: impl FnOnce() -> Checked) -> Checked {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = (panic.downcast_ref::<String>().map(String::as_str))
            .or_else(|| panic.downcast_ref::<&str>().copied());
        Err(format!("panic: {}", text.unwrap_or_default()))
    })
}
