//! The processes of an application, which start, stop and crash.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context, Result};
use consumer_app::{Consumer, ConsumerBuilder, Producer};
use futures_util::future::LocalBoxFuture;
use tokio::sync::SetOnce;
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use super::draw::one_in;
use super::faults::Event;
use super::states::RareState;
use super::wire::Wire;
use super::world::{Clock, GROUP, World};

pub(super) async fn start_producer(world: &World, builder: ConsumerBuilder) -> Result<Producer> {
    Ok(match world.clock {
        Clock::Paused => builder.spawn_producer_local()?,
        Clock::Real => builder.build_producer().await?,
    })
}

pub(super) async fn start_consumer(world: &World, builder: ConsumerBuilder) -> Result<Consumer> {
    Ok(match world.clock {
        Clock::Paused => builder.spawn_local()?,
        Clock::Real => builder.build().await?,
    })
}

/// One start of the application.
pub(super) struct Process {
    pub(super) wire: Wire,
    pub(super) id: usize,
    signal: SetOnce<()>,
    kill: SetOnce<()>,
}

impl Process {
    /// Completes at SIGTERM, and for the tasks that outlive a crash, at that.
    pub(super) async fn signalled(&self) {
        self.signal.wait().await;
    }

    pub(super) fn is_signalled(&self) -> bool {
        self.signal.initialized()
    }

    /// Returns `None` if the signal comes first.
    pub(super) async fn unless_signalled<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.signalled() => None,
            output = work => Some(output),
        }
    }

    fn signal(&self) {
        // A second signal changes nothing.
        let _ = self.signal.set(());
    }

    fn crash(&self) {
        self.wire.cut();
        let _ = self.kill.set(());
        self.signal();
    }
}

/// It runs until its process is signalled. An error is a breach, because no fault needs an
/// operator.
type Application = dyn Fn(Arc<Process>) -> LocalBoxFuture<'static, Result<()>>;

pub(super) struct Members {
    world: Arc<World>,
    application: Rc<Application>,
    most: usize,
    /// The processes that have not been signalled.
    running: RefCell<Vec<Arc<Process>>>,
    tasks: RefCell<Vec<JoinHandle<()>>>,
}

impl Members {
    /// Starts at least one process. There are never more than `most`, apart from those that are
    /// stopping.
    pub(super) fn start<F: Future<Output = Result<()>> + 'static>(
        world: &Arc<World>,
        most: usize,
        application: impl Fn(Arc<Process>) -> F + 'static,
    ) -> Self {
        let members = Self {
            world: Arc::clone(world),
            application: Rc::new(move |process| Box::pin(application(process))),
            most,
            running: RefCell::default(),
            tasks: RefCell::default(),
        };
        members.launch();
        if most > 1 && one_in(3) {
            members.launch();
        }
        members
    }

    /// The tasks and the actors of a process are in a `LocalSet` of their own, which a crash drops.
    fn launch(&self) {
        let id = self.tasks.borrow().len();
        let process = Arc::new(Process {
            wire: Wire::new(&self.world, id),
            id,
            signal: SetOnce::new(),
            kill: SetOnce::new(),
        });
        (self.world).note(format_args!("process {} starts", process.id));
        self.running.borrow_mut().push(Arc::clone(&process));
        let (world, application) = (Arc::clone(&self.world), Rc::clone(&self.application));
        self.tasks.borrow_mut().push(spawn_local(async move {
            let tasks = LocalSet::new();
            tokio::select! {
                biased;
                _ = process.kill.wait() => {}
                result = tasks.run_until(application(Arc::clone(&process))) => {
                    world.check(result.with_context(|| format!("process {} fails", process.id)));
                }
            }
            process.wire.cut();
            world.note(format_args!("process {} has ended", process.id));
        }));
    }

    fn remove_any(&self) -> Arc<Process> {
        let mut running = self.running.borrow_mut();
        let index = fastrand::usize(..running.len());
        running.swap_remove(index)
    }

    fn signal_any(&self) {
        let process = self.remove_any();
        let id = process.id;
        self.world.note(format_args!("process {id} is signalled"));
        process.signal();
    }

    pub(super) fn on_event(&self, event: Event) {
        let count = self.running.borrow().len();
        match event {
            Event::Churn if count < self.most && !one_in(3) => self.launch(),
            Event::Churn => self.signal_any(),
            Event::Replacement => {
                self.signal_any();
                self.launch();
            }
            Event::Crash => {
                let process = self.remove_any();
                (self.world).note(format_args!("process {} crashes", process.id));
                self.world.reach(RareState::Crash);
                process.crash();
            }
            Event::Expulsion => {
                let members = self.world.broker.group(GROUP).map(|group| group.members);
                if let Some(member) = fastrand::choice(members.unwrap_or_default()) {
                    (self.world).note(format_args!("{} is expelled", member.member_id));
                    self.world.broker.expel_member(GROUP, &member.member_id);
                }
            }
            Event::UncleanElection | Event::Retention => {
                unreachable!("{event:?} concerns the inputs")
            }
        }
        if self.running.borrow().is_empty() {
            self.launch();
        }
    }

    /// Signals all processes, and waits for their ends.
    pub(super) async fn stop(self) -> Result<()> {
        self.world.note("waiting for the processes to stop");
        self.running.take().iter().for_each(|it| it.signal());
        for task in self.tasks.take() {
            task.await?;
        }
        Ok(())
    }
}
