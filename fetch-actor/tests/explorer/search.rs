//! The model checker's search. It visits the states that a scenario can reach, depth first or by
//! random walks, and checks the invariants in each.

use std::cell::RefCell;
use std::collections::HashSet;
use std::hash::{BuildHasherDefault, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use crate::data;
use crate::events::Event;
use crate::notes::{Notes, Seen};
use crate::report::{Report, Violation};
use crate::scenario::Scenario;
use crate::world::{Fault, World};

/// A hasher that returns its input unchanged, because the keys of the visited set are already
/// hashes of states.
#[derive(Default)]
struct AsIs(u64);

impl Hasher for AsIs {
    fn write(&mut self, _: &[u8]) {
        unreachable!("only fingerprints are hashed")
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = value;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The setup of one search: its scenario, and optionally an injected fault. `fault` breaks the
/// simulated environment, and `prepare` can break a real state machine.
pub(crate) struct Search {
    pub(crate) scenario: Scenario,
    pub(crate) fault: Option<Fault>,
    pub(crate) prepare: fn(&mut World),
    /// How often the search runs the costly check that every record can still be delivered: once
    /// per this many newly visited states. The check also runs in every state in which no message
    /// or network step is pending.
    pub(crate) drain_every: u64,
}

/// The working data of a running search: the states that it has visited and its statistics.
struct Tour<'a> {
    search: &'a Search,
    notes: Rc<Notes>,
    visited: HashSet<u64, BuildHasherDefault<AsIs>>,
    report: Report,
}

impl<'a> Tour<'a> {
    fn new(search: &'a Search) -> Self {
        Self {
            search,
            notes: Rc::default(),
            visited: HashSet::default(),
            report: Report {
                name: search.scenario.name,
                ..Report::default()
            },
        }
    }

    /// Runs an event and checks the resulting state. Returns whether that state is new.
    fn visit(&mut self, world: &mut World, event: Event) -> Result<bool, String> {
        let Self {
            visited, report, ..
        } = self;
        report.transitions += 1;
        *report.events.entry(event.kind()).or_default() += 1;
        guarded(|| {
            world.step(event);
            world.check()?;
            if !visited.insert(world.fingerprint()) {
                return Ok(false);
            }
            let at_rest = world.is_quiescent();
            if at_rest {
                report.at_rest += 1;
                world.check_at_rest()?;
            }
            if at_rest || (visited.len() as u64).is_multiple_of(self.search.drain_every) {
                report.drained += 1;
                world.check_progress()?;
            }
            Ok(true)
        })
    }

    fn is_long_enough(&mut self) -> bool {
        let limit = self.search.scenario.limit;
        let cut = limit.is_some_and(|limit| self.visited.len() >= limit);
        self.report.cut |= cut;
        cut
    }

    fn end(mut self) -> Report {
        self.report.states = self.visited.len();
        for seen in Seen::ALL {
            self.report.seen.insert(seen, self.notes.times(seen));
        }
        self.report
    }
}

/// Chooses the events of a random walk.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(0x5851_f42d_4c95_7f2d)
            .wrapping_add(0x1405_7b7e_f767_814f);
        (self.0 >> 33) as usize % bound
    }

    /// Chooses the next event of a random walk, or `None` to end the walk. Internal events such as
    /// message deliveries are preferred; otherwise the scenario's limited seeks, pauses and faults
    /// would be used up before any fetch began.
    fn turn(&mut self, world: &World) -> Option<Event> {
        let mut events = Vec::new();
        world.steps(&mut events);
        if events.is_empty() || self.below(6) == 0 {
            events = world.enabled();
            // A long poll without records can expire and be sent again endlessly, so a random walk
            // might never run out of events. When only such expiries and timers are possible, each
            // step therefore ends the walk with a probability of one in six.
            let ends = events
                .iter()
                .all(|event| matches!(event, Event::Expire(_) | Event::Time | Event::Fire(_)));
            if ends && self.below(6) == 0 {
                return None;
            }
        }
        (!events.is_empty()).then(|| events[self.below(events.len())])
    }
}

struct Branch {
    world: World,
    events: std::vec::IntoIter<Event>,
}

impl Search {
    pub(crate) fn of(scenario: Scenario) -> Self {
        Self {
            scenario,
            fault: None,
            prepare: |_| (),
            drain_every: 64,
        }
    }

    fn begin(&self, notes: Rc<Notes>) -> World {
        let mut world = World::new(self.scenario, self.fault, notes);
        (self.prepare)(&mut world);
        world
    }

    /// Returns the possible events in the order in which the search tries them. If the search may
    /// visit only a limited number of states, the order is shuffled. Without shuffling, a
    /// depth-first search would use up that limit on near-identical event sequences.
    fn turns(&self, world: &World, visited: usize) -> Vec<Event> {
        let mut events = world.enabled();
        if self.scenario.limit.is_some() {
            let mut random = visited as u64;
            for left in (1..events.len()).rev() {
                random = random
                    .wrapping_add(0x9e37_79b9_7f4a_7c15)
                    .wrapping_mul(0x5851_f42d_4c95_7f2d)
                    .rotate_left(29);
                events.swap(left, (random % (left as u64 + 1)) as usize);
            }
        }
        events
    }

    /// Visits all states depth first, up to the scenario's limit.
    pub(crate) fn run(&self) -> Report {
        let mut tour = Tour::new(self);
        let mut path: Vec<Event> = Vec::new();
        let mut stack: Vec<Branch> = Vec::new();
        let first = self.begin(Rc::clone(&tour.notes));
        tour.visited.insert(first.fingerprint());
        stack.push(Branch {
            events: first.enabled().into_iter(),
            world: first,
        });
        while let Some(branch) = stack.last_mut() {
            let Some(event) = branch.events.next() else {
                stack.pop();
                path.pop();
                continue;
            };
            let mut world = branch.world.clone();
            path.push(event);
            match tour.visit(&mut world, event) {
                Err(text) => {
                    tour.report.violation = Some(self.explain(&path, text));
                    break;
                }
                Ok(false) => {
                    path.pop();
                }
                Ok(true) => {
                    if tour.is_long_enough() {
                        break;
                    }
                    stack.push(Branch {
                        events: self.turns(&world, tour.visited.len()).into_iter(),
                        world,
                    });
                    tour.report.deepest = tour.report.deepest.max(stack.len());
                }
            }
        }
        tour.end()
    }

    /// Repeats random walks from the initial state until the scenario's limit of states is reached.
    /// This suits scenarios that are too large for an exhaustive search.
    pub(crate) fn walk(&self) -> Report {
        let mut tour = Tour::new(self);
        let first = self.begin(Rc::clone(&tour.notes));
        let mut random = Random(1);
        'walks: while !tour.is_long_enough() {
            let mut world = first.clone();
            let mut path = Vec::new();
            while let Some(event) = random.turn(&world) {
                path.push(event);
                if let Err(text) = tour.visit(&mut world, event) {
                    tour.report.violation = Some(self.explain(&path, text));
                    break 'walks;
                }
            }
            tour.report.deepest = tour.report.deepest.max(path.len());
        }
        tour.end()
    }

    /// Shortens the sequence of events that led to a violation, by removing those that are not
    /// needed to reproduce it, and records a readable trace of the rest.
    fn explain(&self, path: &[Event], text: String) -> Violation {
        let kind = kind_of(&text);
        let mut path = path.to_vec();
        let mut chunk = path.len() / 2;
        while chunk > 0 {
            let mut at = 0;
            while at < path.len() {
                let mut shorter = path.clone();
                shorter.drain(at..(at + chunk).min(path.len()));
                match self.replay(&shorter, false) {
                    (taken, Some(text), _) if kind_of(&text) == kind => path = taken,
                    _ => at += chunk,
                }
            }
            chunk /= 2;
        }
        let (path, found, trace) = self.replay(&path, true);
        Violation {
            text: found.unwrap_or(text),
            path,
            trace,
        }
    }

    /// Replays `path` from the initial state, skipping the events that are not possible when their
    /// turn comes. Returns the events that ran, the violation if there is one, and the trace.
    fn replay(
        &self,
        path: &[Event],
        with_trace: bool,
    ) -> (Vec<Event>, Option<String>, Vec<String>) {
        let mut world = self.begin(Rc::new(Notes::default()));
        let lines: Rc<RefCell<Vec<String>>> = Rc::default();
        world.trace = with_trace.then(|| Rc::clone(&lines));
        let mut taken = Vec::new();
        let mut found = None;
        for &event in path {
            if !world.enabled().contains(&event) {
                continue;
            }
            taken.push(event);
            let result = guarded(|| {
                world.step(event);
                world.check()?;
                if world.is_quiescent() {
                    world.check_at_rest()?;
                }
                Ok(())
            });
            if let Err(text) = result {
                found = Some(text);
                break;
            }
        }
        if found.is_none() {
            found = guarded(|| world.check_progress()).err();
        }
        (taken, found, lines.take())
    }
}

/// Calls `run`, and converts a panic in it, such as a failed assertion of a state machine, into an
/// error that the search reports as a violation.
fn guarded<T>(run: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        data::record(false);
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(format!("panic: {}", text.unwrap_or_default()))
    })
}

/// Returns the first word of a violation message, which names the violated invariant, for example
/// `I5`.
fn kind_of(text: &str) -> &str {
    let text = text.strip_prefix("panic: ").unwrap_or(text);
    text.split([':', ' ']).next().unwrap_or(text)
}
