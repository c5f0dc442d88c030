//! Starts and stops the processes of a group's members, and passes their events to a ledger in
//! causal order.

use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::Lines;
use integration_tests::kafka::Process;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::clients::Tool;
use crate::run::{Run, Shutdown, wait};

/// Keeps the state that events imply, and checks each event against it.
pub(crate) trait Ledger {
    type Event: DeserializeOwned;

    /// Turns a line of a member's output into an event with a name and a timestamp.
    fn parse(line: &str) -> Result<Value> {
        serde_json::from_str(line).with_context(|| format!("not an event: {line}"))
    }

    fn apply(&mut self, member: usize, event: Self::Event) -> Result<()>;

    /// The member has shut down or was killed.
    fn remove(&mut self, _member: usize) {}
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The process has not printed `startup_complete` yet.
    Starting,
    Running,
    /// The process was signalled.
    Stopping,
    Dead,
}

struct Member {
    command: Command,
    /// The file with the events of all its processes.
    output: PathBuf,
    lines: Lines,
    /// The latest timestamp so far.
    clock: u64,
    process: Option<Process>,
    state: State,
}

pub(crate) struct Members<L> {
    pub(crate) ledger: L,
    /// Whether a member may shut down without a signal, as a fenced one does.
    pub(crate) may_shut_down: bool,
    members: Vec<Member>,
}

impl<L: Ledger> Members<L> {
    pub(crate) const fn new(ledger: L) -> Self {
        Self {
            ledger,
            may_shut_down: false,
            members: Vec::new(),
        }
    }

    /// Adds a member without starting it. `name` is its client id and names its files.
    pub(crate) fn add(
        &mut self,
        run: &Run,
        tool: Tool,
        name: &str,
        options: &[&str],
        properties: &str,
    ) -> Result<()> {
        let mut command = run.client.command_for(tool, run)?;
        command.args(["--group-id", &run.name]).args(options);
        run.configure(&mut command, name, properties)?;
        self.add_command(run, name, command)
    }

    /// Like [`add`](Self::add), for a complete command line.
    pub(crate) fn add_command(&mut self, run: &Run, name: &str, command: Command) -> Result<()> {
        let output = run.folder.join(format!("{name}.json"));
        fs::write(&output, "")?;
        self.members.push(Member {
            command,
            lines: Lines::follow(&output)?,
            output,
            clock: 0,
            process: None,
            state: State::Dead,
        });
        Ok(())
    }

    pub(crate) fn count(&self, state: State) -> usize {
        self.members
            .iter()
            .filter(|member| member.state == state)
            .count()
    }

    pub(crate) fn start(&mut self, index: usize) -> Result<()> {
        let member = &mut self.members[index];
        let log = member.output.with_extension("log");
        member.process = Some(Process::spawn(&member.command, &member.output, &log)?);
        member.state = State::Starting;
        Ok(())
    }

    pub(crate) fn start_all(&mut self) -> Result<()> {
        (0..self.members.len()).try_for_each(|index| self.start(index))
    }

    /// Stops a member unless it is dead, and waits until its process has exited.
    pub(crate) fn stop(&mut self, index: usize, shutdown: Shutdown) -> Result<()> {
        self.wait(format_args!("member {index} to start"), |all| {
            Ok(all.members[index].state != State::Starting)
        })?;
        let member = &mut self.members[index];
        let Some(mut process) = member.process.take() else {
            return Ok(());
        };
        if member.state == State::Running {
            member.state = State::Stopping;
            process.signal(match shutdown {
                Shutdown::Clean => "TERM",
                Shutdown::Hard => "KILL",
            })?;
        }
        wait(format_args!("member {index} to exit"), || {
            Ok(process.ended()?.is_some())
        })?;
        if shutdown == Shutdown::Hard {
            self.refresh()?;
            let member = &mut self.members[index];
            // SIGKILL may have cut the last line.
            member.lines = Lines::follow(&member.output)?;
            member.state = State::Dead;
            self.ledger.remove(index);
        }
        self.refresh()?;
        ensure!(
            self.members[index].state == State::Dead,
            "member {index} exited without shutdown_complete"
        );
        Ok(())
    }

    pub(crate) fn stop_all(&mut self) -> Result<()> {
        (0..self.members.len()).try_for_each(|index| self.stop(index, Shutdown::Clean))
    }

    /// Applies events until `is_done` holds. An invalid event or an unexpected exit ends the wait
    /// with an error.
    pub(crate) fn wait(
        &mut self,
        what: impl Display,
        mut is_done: impl FnMut(&Self) -> Result<bool>,
    ) -> Result<()> {
        wait(what, || {
            self.refresh()?;
            is_done(self)
        })
    }

    /// Applies the events that were printed since the last call.
    pub(crate) fn refresh(&mut self) -> Result<()> {
        let mut exited = Vec::new();
        for (index, member) in self.members.iter_mut().enumerate() {
            if let Some(process) = &mut member.process {
                exited.extend(process.ended()?.map(|status| (index, status)));
            }
        }
        for (_, index, event) in self.read()? {
            self.apply(index, event)
                .with_context(|| format!("member {index}"))?;
        }
        for (index, status) in exited {
            let is_dead = self.members[index].state == State::Dead;
            ensure!(is_dead, "member {index} has crashed: {status}");
        }
        Ok(())
    }

    /// Returns the new events with their timestamps and members, oldest first. It reads until a
    /// pass over all files finds nothing, so that no event is returned without an earlier one of
    /// another member.
    fn read(&mut self) -> Result<Vec<(u64, usize, Value)>> {
        let mut events = Vec::new();
        loop {
            let before = events.len();
            for (index, member) in self.members.iter_mut().enumerate() {
                while let Some(event) = member.next_event::<L>()? {
                    events.push((member.clock, index, event));
                }
            }
            if events.len() == before {
                events.sort_by_key(|(timestamp, ..)| *timestamp);
                return Ok(events);
            }
        }
    }

    fn apply(&mut self, index: usize, event: Value) -> Result<()> {
        let state = &mut self.members[index].state;
        match event["name"].as_str() {
            // A copier repeats this event, and can do so after a signal.
            Some("startup_complete") if *state == State::Starting => *state = State::Running,
            Some("shutdown_complete") => {
                ensure!(
                    *state == State::Stopping || self.may_shut_down,
                    "it shut down without a signal"
                );
                *state = State::Dead;
                self.ledger.remove(index);
            }
            _ => {}
        }
        self.ledger.apply(index, serde_json::from_value(event)?)
    }
}

impl Member {
    fn next_event<L: Ledger>(&mut self) -> Result<Option<Value>> {
        let Some(line) = self.lines.next().transpose()? else {
            return Ok(None);
        };
        let event = L::parse(&line)?;
        let timestamp = event["timestamp"]
            .as_u64()
            .context("an event has no timestamp")?;
        self.clock = self.clock.max(timestamp);
        Ok(Some(event))
    }
}
