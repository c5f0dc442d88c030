//! The thread on which [`ConsumerBuilder::build`] runs the actors.

use std::convert::Infallible;
use std::sync::Arc;

use actix::System;
use futures_util::future::LocalBoxFuture;
use tokio::sync::{oneshot, watch};

use super::ConsumerBuilder;
use super::launch::Launch;
use crate::consumer::Consumer;
use crate::error::{Error, Result};

/// A task returns a sender, which is dropped after everything else on the thread.
type Task = Box<dyn FnOnce() -> LocalBoxFuture<'static, oneshot::Sender<Infallible>> + Send>;

/// Can start one task beside a consumer's actors.
pub(crate) struct ActorThread(oneshot::Sender<Task>);

impl ActorThread {
    /// Runs the future that `task` returns. The thread lasts until that has completed, so the task may close the consumer.
    pub(crate) fn spawn<F>(self, task: impl FnOnce() -> F + Send + 'static) -> Result<()>
    where
        F: Future<Output = oneshot::Sender<Infallible>> + 'static,
    {
        let task: Task = Box::new(|| Box::pin(task()));
        self.0.send(task).or(Err(Error::Failed))
    }
}

impl ConsumerBuilder {
    pub(crate) async fn build_with_thread(self) -> Result<(Consumer, ActorThread)> {
        let launch = Launch::new(self)?;
        let (started_sender, started) = oneshot::channel();
        let (task_sender, task) = oneshot::channel::<Task>();
        std::thread::Builder::new()
            .name("kafka-consumer".to_owned())
            .spawn(move || {
                let mut runtime = tokio::runtime::Builder::new_current_thread();
                let runtime = match runtime.enable_all().build() {
                    Ok(runtime) => Arc::new(runtime),
                    Err(error) => {
                        // The send fails only if the caller has dropped the `build` future.
                        let _ = started_sender.send(Err(Error::Start(error.to_string())));
                        return;
                    }
                };
                let (end, ending) = watch::channel(());
                let mut end = Some(end);
                let task_end = System::with_tokio_rt(|| Arc::clone(&runtime)).block_on(async {
                    let task = actix_rt::spawn(async { Some(task.await.ok()?().await) });
                    launch.run(started_sender, ending).await;
                    if !task.is_finished() {
                        // The task may be waiting for the consumer's end.
                        end = None;
                    }
                    task.await
                });
                drop((end, task_end));
                // A DNS lookup may still be blocking, and must not delay the end of the thread.
                if let Some(runtime) = Arc::into_inner(runtime) {
                    runtime.shutdown_background();
                }
            })
            .map_err(|error| Error::Start(error.to_string()))?;
        let consumer = started.await.map_err(|_| Error::Failed)??;
        Ok((consumer, ActorThread(task_sender)))
    }
}
