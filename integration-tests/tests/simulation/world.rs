//! The simulated hosts of the broker nodes and consumers, and the loop that advances simulated time.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use turmoil::Sim;

use crate::network::{Cuts, Endpoints, host_of};

/// The usual tick. Messages on the network arrive at multiples of it; within a host time is finer.
pub(crate) const TICK: Duration = Duration::from_millis(5);

/// A command from within the simulation that only the outer loop can execute.
#[derive(Debug)]
enum Command {
    /// Stops all tasks of a host at once, which breaks its connections.
    Crash(String),
    /// Restarts a host.
    Start(String),
}

/// The network controls that all parts of the simulation share.
#[derive(Clone, Default)]
pub(crate) struct Net {
    pub(crate) endpoints: Endpoints,
    pub(crate) cuts: Cuts,
    commands: Rc<RefCell<VecDeque<Command>>>,
}

impl Net {
    /// Crashes a host at the end of this tick.
    pub(crate) fn crash(&self, host: &str) {
        self.command(Command::Crash(host.to_owned()));
    }

    /// Starts a host at the end of this tick.
    pub(crate) fn start(&self, host: &str) {
        self.command(Command::Start(host.to_owned()));
    }

    fn command(&self, command: Command) {
        self.commands.borrow_mut().push_back(command);
    }
}

/// The simulation.
pub(crate) struct World {
    sim: Sim<'static>,
    net: Net,
}

impl World {
    /// Creates the hosts of `nodes` broker nodes, none of which is listening yet.
    pub(crate) fn new(seed: u64, nodes: i32, tick: Duration) -> Self {
        let mut builder = turmoil::Builder::new();
        let sim = builder
            .rng_seed(seed)
            .epoch(SystemTime::UNIX_EPOCH)
            .tick_duration(tick)
            // The director always ends the run long before this limit.
            .simulation_duration(Duration::from_secs(86_400))
            .min_message_latency(Duration::ZERO)
            .max_message_latency(Duration::from_millis(20))
            .enable_random_order()
            .build();
        let mut world = Self {
            sim,
            net: Net::default(),
        };
        for node in 1..=nodes {
            let endpoints = world.net.endpoints.clone();
            world
                .sim
                .host(host_of(node), move || endpoints.clone().serve(node));
        }
        world
    }

    pub(crate) fn net(&self) -> Net {
        self.net.clone()
    }

    /// Adds a host that runs `software` now and after each restart.
    pub(crate) fn host<F>(&mut self, name: &str, software: impl Fn() -> F + 'static)
    where
        F: Future<Output = turmoil::Result> + 'static,
    {
        self.sim.host(name, software);
    }

    /// Runs the simulation until `director` ends. The broker runs on the director's host.
    pub(crate) fn run(
        mut self,
        director: impl Future<Output = turmoil::Result> + 'static,
    ) -> Result<(), String> {
        self.sim.client("director", director);
        loop {
            let ended = self.sim.step().map_err(|error| error.to_string())?;
            let commands = std::mem::take(&mut *self.net.commands.borrow_mut());
            for command in commands {
                match command {
                    Command::Crash(host) => self.sim.crash(host),
                    Command::Start(host) => self.sim.bounce(host),
                }
            }
            if ended {
                return Ok(());
            }
        }
    }
}
