//! The client's states and transitions, computed on demand.
//!
//! The machine cannot be cloned, because its batches share their results with the receipts. A state
//! is therefore restored by replaying the inputs that first led to it. Many states of the cluster
//! share one of the client, so each transition is kept.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use super::client::{Client, Input, Output, Waits};
use super::scenario::Scenario;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ClientState(usize);

impl ClientState {
    pub(super) const INITIAL: Self = Self(0);
}

type Transition = (ClientState, Rc<[Output]>);

struct Known {
    /// The state and the input from which it was first reached.
    origin: Option<(ClientState, Input)>,
    waits: Waits,
    transitions: Vec<(Input, Transition)>,
}

pub(super) struct Automaton<'a> {
    scenario: &'a Scenario,
    start: Instant,
    states: Vec<Known>,
    by_fingerprint: HashMap<u64, ClientState>,
    /// The client of the latest new state, whose first transition needs no replay.
    latest: Option<(ClientState, Client<'a>)>,
}

impl<'a> Automaton<'a> {
    pub(super) fn new(scenario: &'a Scenario) -> Self {
        let start = actor_kit::now();
        let mut automaton = Self {
            scenario,
            start,
            states: Vec::new(),
            by_fingerprint: HashMap::new(),
            latest: None,
        };
        automaton.identify(Client::new(scenario, start), None);
        automaton
    }

    pub(super) const fn len(&self) -> usize {
        self.states.len()
    }

    pub(super) fn waits(&self, state: ClientState) -> Waits {
        self.states[state.0].waits
    }

    pub(super) fn step(&mut self, from: ClientState, input: &Input) -> Transition {
        let transitions = &self.states[from.0].transitions;
        if let Some((_, known)) = transitions.iter().find(|(it, _)| it == input) {
            return known.clone();
        }
        let mut client = self.restore(from);
        let outputs = Rc::from(client.observe(input));
        let transition = (self.identify(client, Some((from, input.clone()))), outputs);
        (self.states[from.0].transitions).push((input.clone(), transition.clone()));
        transition
    }

    fn restore(&mut self, state: ClientState) -> Client<'a> {
        if let Some((_, client)) = self.latest.take_if(|(latest, _)| *latest == state) {
            return client;
        }
        let origin = |state: &ClientState| self.states[state.0].origin.as_ref();
        let path = std::iter::successors(origin(&state), |(earlier, _)| origin(earlier));
        let mut client = Client::new(self.scenario, self.start);
        for (_, input) in Vec::from_iter(path).into_iter().rev() {
            client.apply(input);
        }
        client
    }

    fn identify(
        &mut self,
        client: Client<'a>,
        origin: Option<(ClientState, Input)>,
    ) -> ClientState {
        let new = ClientState(self.states.len());
        let state = *(self.by_fingerprint.entry(client.fingerprint())).or_insert(new);
        if state == new {
            self.states.push(Known {
                origin,
                waits: client.waits(),
                transitions: Vec::new(),
            });
            self.latest = Some((new, client));
        }
        state
    }
}
