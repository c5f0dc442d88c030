//! The thread on which [`ConsumerBuilder::build`] runs the actors.

use std::sync::{Arc, mpsc};

use actix::System;
use futures_util::future::LocalBoxFuture;
use tokio::sync::{oneshot, watch};

use super::ConsumerBuilder;
use super::launch::Launch;
use crate::consumer::Consumer;
use crate::error::{Error, Result};

/// A task returns the call that reports its result.
type Task = Box<dyn FnOnce() -> LocalBoxFuture<'static, Box<dyn FnOnce()>> + Send>;

/// Can start one task beside a consumer's actors.
pub(crate) struct ActorThread(oneshot::Sender<Task>);

impl ActorThread {
    /// Runs the future that `task` returns. The thread lasts until that has completed, so the task
    /// may close the consumer. `report` receives its output once the actors have been dropped.
    pub(crate) fn spawn<F: Future + 'static>(
        self,
        task: impl FnOnce() -> F + Send + 'static,
        report: impl FnOnce(F::Output) + Send + 'static,
    ) -> Result<()> {
        let task: Task = Box::new(|| {
            Box::pin(async {
                let output = task().await;
                Box::new(|| report(output)) as Box<dyn FnOnce()>
            })
        });
        self.0.send(task).or(Err(Error::Failed))
    }
}

/// # Start a consumer outside async code
impl ConsumerBuilder {
    /// Like [`build`](Self::build), for a function that is not `async`. It waits only for the new
    /// thread to start, never for the network. You can call it inside any runtime, or on a thread
    /// without one.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// fn create(brokers: &str) -> consumer_app::Result<Consumer> {
    ///     Consumer::builder().bootstrap_servers(brokers).group_id("billing").build_blocking()
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`build`](Self::build).
    pub fn build_blocking(self) -> Result<Consumer> {
        if self.starts_locally() {
            return self.spawn_local();
        }
        // Tokio's channels panic if they block inside a runtime.
        let (sender, started) = mpsc::channel();
        self.start_thread(move |consumer| drop(sender.send(consumer)))?;
        started.recv().map_err(|_| Error::Failed)?
    }

    pub(crate) async fn build_with_thread(self) -> Result<(Consumer, ActorThread)> {
        let (sender, started) = oneshot::channel();
        let thread = self.start_thread(move |consumer| drop(sender.send(consumer)))?;
        let consumer = started.await.map_err(|_| Error::Failed)??;
        Ok((consumer, thread))
    }

    /// The new thread calls `on_start` before any actor runs.
    fn start_thread(
        self,
        on_start: impl FnOnce(Result<Consumer>) + Send + 'static,
    ) -> Result<ActorThread> {
        let launch = Launch::new(self)?;
        let (task_sender, task) = oneshot::channel::<Task>();
        std::thread::Builder::new()
            .name("kafka-consumer".to_owned())
            .spawn(move || {
                let mut runtime = tokio::runtime::Builder::new_current_thread();
                let runtime = match runtime.enable_all().build() {
                    Ok(runtime) => Arc::new(runtime),
                    Err(error) => return on_start(Err(Error::Start(error.to_string()))),
                };
                let (end, ending) = watch::channel(());
                let mut end = Some(end);
                let task_end = System::with_tokio_rt(|| Arc::clone(&runtime)).block_on(async {
                    let task = actix_rt::spawn(async { Some(task.await.ok()?().await) });
                    launch.run(on_start, ending).await;
                    if !task.is_finished() {
                        // The task may be waiting for the consumer's end.
                        end = None;
                    }
                    task.await
                });
                drop(end);
                if let Ok(Some(report)) = task_end {
                    report();
                }
                // A DNS lookup may still be blocking, and must not delay the end of the thread.
                if let Some(runtime) = Arc::into_inner(runtime) {
                    runtime.shutdown_background();
                }
            })
            .map_err(|error| Error::Start(error.to_string()))?;
        Ok(ActorThread(task_sender))
    }
}
