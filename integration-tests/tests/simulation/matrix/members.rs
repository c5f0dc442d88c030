//! The application's processes, and a supervisor that restarts them as a container platform would.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::ready;
use std::time::Duration;

use consumer_app::ConsumerHandle;
use consumer_app::processor::{ProcessorError, ProcessorHandle};
use tokio::sync::SetOnce;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until};

use super::application;
use super::handler::Victims;
use super::history::{self, End, ProcessId};
use super::network::Interruptions;
use super::world::{SECOND, World};

pub(super) const SLOTS: usize = 5;

/// One start of the application.
pub(super) struct Process {
    pub(super) id: ProcessId,
    /// Successive processes of a slot have the same `group.instance.id`.
    pub(super) slot: usize,
    pub(super) has_resubscribed: bool,
    pub(super) world: Arc<World>,
    pub(super) victims: Arc<Mutex<Victims>>,
    pub(super) consumer: OnceLock<ConsumerHandle>,
    pub(super) processor: OnceLock<ProcessorHandle>,
    pub(super) interruptions: Interruptions,
    effects: Arc<AtomicUsize>,
    signal: SetOnce<()>,
    exit: SetOnce<()>,
    frozen_until: Mutex<Instant>,
}

impl Process {
    pub(super) async fn signalled(self: Arc<Self>) {
        self.signal.wait().await;
    }

    /// Handlers are tasks of the shared runtime, so they must stop by themselves while their
    /// process is frozen or after it has ended.
    pub(super) async fn thawed(&self) {
        let until = *self.frozen_until.lock().unwrap();
        if until > Instant::now() {
            sleep_until(until).await;
        }
        if self.exit.initialized() {
            std::future::pending::<()>().await;
        }
    }

    /// Reserves positions in the order of the store's writes.
    pub(super) fn next_sequences(&self, count: usize) -> usize {
        self.effects.fetch_add(count, Ordering::Relaxed)
    }

    pub(super) fn is_working(&self) -> bool {
        self.world.history().processes[self.id].is_working_at(self.world.now())
    }

    pub(super) fn has_ended(&self) -> bool {
        self.exit.initialized()
    }

    /// Sends SIGTERM.
    pub(super) fn signal(&self) {
        if self.signal.set(()).is_ok() {
            self.world.history().processes[self.id].signalled = Some(self.world.now());
            self.world
                .note(format_args!("process {} is signalled", self.id));
        }
    }

    pub(super) fn crash(&self) {
        drop(self.exit.set(()));
    }

    pub(super) fn freeze(&self, time: Duration) {
        let now = self.world.now();
        *self.frozen_until.lock().unwrap() = Instant::now() + time;
        self.world.history().processes[self.id].frozen = Some(now..now + time);
        self.world
            .note(format_args!("process {} is frozen for {time:?}", self.id));
    }

    /// The actors run in a `LocalSet` of their own, which is dropped at the end and is not polled
    /// during a freeze. As after SIGCONT, they then find their timers expired and old responses in
    /// their connections.
    async fn run(self: &Arc<Self>) -> End {
        let tasks = LocalSet::new();
        let mut application = pin!(tasks.run_until(application::run(self)));
        let mut thaw = pin!(sleep(Duration::ZERO));
        let running = poll_fn(|context| {
            let until = *self.frozen_until.lock().unwrap();
            if until > Instant::now() {
                thaw.as_mut().reset(until);
                ready!(thaw.as_mut().poll(context));
            }
            application.as_mut().poll(context)
        });
        let result: Result<(), ProcessorError> = tokio::select! {
            biased;
            _ = self.exit.wait() => return End::Crashed,
            result = running => result,
        };
        drop(self.exit.set(()));
        match result {
            Ok(()) => End::Ok,
            Err(ProcessorError::Interrupted)
                if self.signal.initialized() && self.world.scenario.life.is_job() =>
            {
                End::Interrupted
            }
            Err(error) => End::Failed(error),
        }
    }
}

#[derive(Default)]
struct Slot {
    is_wanted: bool,
    is_supervised: bool,
    process: Option<Arc<Process>>,
}

pub(super) struct Members {
    world: Arc<World>,
    slots: RefCell<[Slot; SLOTS]>,
    victims: Arc<Mutex<Victims>>,
    effects: Arc<AtomicUsize>,
    pub(super) has_resubscribed: Cell<bool>,
    /// No process starts for now.
    pub(super) are_held: Cell<bool>,
    /// When the first of the current members started.
    since: Cell<Duration>,
}

impl Members {
    pub(super) fn new(world: &Arc<World>) -> Rc<Self> {
        Rc::new(Self {
            world: Arc::clone(world),
            slots: RefCell::default(),
            victims: Arc::default(),
            effects: Arc::default(),
            has_resubscribed: Cell::new(false),
            are_held: Cell::new(false),
            since: Cell::default(),
        })
    }

    /// Keeps a process running in the slot, or in a job until one has returned `Ok`.
    pub(super) fn start(self: &Rc<Self>, slot: usize) {
        if self.are_gone() {
            self.since.set(self.world.now());
        }
        let own = &mut self.slots.borrow_mut()[slot];
        own.is_wanted = true;
        if !std::mem::replace(&mut own.is_supervised, true) {
            spawn_local(Rc::clone(self).supervise(slot));
        }
    }

    /// Starts no further process in the slot.
    pub(super) fn retire(&self, slot: usize) {
        self.slots.borrow_mut()[slot].is_wanted = false;
    }

    pub(super) fn stop(&self, slot: usize) {
        self.retire(slot);
        let process = self.slots.borrow()[slot].process.clone();
        process.inspect(|process| process.signal());
    }

    pub(super) fn is_wanted(&self, slot: usize) -> bool {
        self.slots.borrow()[slot].is_wanted
    }

    pub(super) fn are_gone(&self) -> bool {
        self.slots.borrow().iter().all(|slot| !slot.is_supervised)
    }

    pub(super) fn processes(&self) -> Vec<Arc<Process>> {
        (self.slots.borrow().iter())
            .filter_map(|slot| slot.process.clone())
            .collect()
    }

    pub(super) fn working(&self) -> Vec<Arc<Process>> {
        let mut processes = self.processes();
        processes.retain(|process| process.is_working());
        processes
    }

    async fn supervise(self: Rc<Self>, slot: usize) {
        let (world, mut has_completed) = (&self.world, false);
        while self.is_wanted(slot) {
            if self.are_held.get() {
                sleep(SECOND / 10).await;
                continue;
            }
            let process = self.launch(slot);
            let end = process.run().await;
            self.slots.borrow_mut()[slot].process = None;
            match &end {
                End::Failed(error) => {
                    world.note(format_args!("process {} fails: {error}", process.id))
                }
                end => world.note(format_args!("process {} ends: {end:?}", process.id)),
            }
            has_completed = matches!(end, End::Ok)
                && (world.scenario.life.is_job() || !process.signal.initialized());
            let delay = if matches!(end, End::Ok | End::Interrupted) {
                SECOND / 10
            } else {
                2 * SECOND
            };
            world.history().processes[process.id].end = Some((world.now(), end));
            if has_completed && world.scenario.life.is_job() {
                self.retire(slot);
            } else {
                sleep(delay).await;
            }
        }
        self.slots.borrow_mut()[slot].is_supervised = false;
        if has_completed && self.are_gone() {
            world.history().jobs.push(self.since.get()..world.now());
        }
    }

    fn launch(&self, slot: usize) -> Arc<Process> {
        let (world, has_resubscribed) = (&self.world, self.has_resubscribed.get());
        let id = world.history().processes.len();
        world.history().processes.push(history::Process {
            started: world.now(),
            has_resubscribed,
            signalled: None,
            frozen: None,
            expelled: None,
            actor_restarts: Vec::new(),
            received: BTreeMap::new(),
            owned: BTreeMap::new(),
            end: None,
        });
        world.note(format_args!("process {id} starts in slot {slot}"));
        let process = Arc::new(Process {
            id,
            slot,
            has_resubscribed,
            world: Arc::clone(world),
            victims: Arc::clone(&self.victims),
            consumer: OnceLock::new(),
            processor: OnceLock::new(),
            interruptions: Interruptions::default(),
            effects: Arc::clone(&self.effects),
            signal: SetOnce::new(),
            exit: SetOnce::new(),
            frozen_until: Mutex::new(Instant::now()),
        });
        self.slots.borrow_mut()[slot].process = Some(Arc::clone(&process));
        process
    }
}
