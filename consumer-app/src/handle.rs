//! The handle, through which any task controls the consumer. Each submodule adds the methods of one
//! subject, or does the background work that they start.

mod assignment;
mod cluster;
#[cfg(feature = "metrics")]
mod export;
mod group;
mod monitoring;
mod offsets;
mod positions;
mod readiness;
pub(crate) mod start;
mod store;
pub(crate) mod survey;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use actix::dev::ToEnvelope;
use actix::{Actor, Addr, Handler, Message};
use actor_kit::Command;
use coordinator_actor::LeaveOption;
use share_actor::messages::ShareCommand;
use tokio::sync::watch;
use tokio::task::coop::unconstrained;
use tracing::warn;

use crate::config::ConsumerConfig;
use crate::error::Result;
use crate::facade::{Close, Ports};
use crate::health::History;

/// A cheaply cloned handle for everything except polling, from any task or thread.
///
/// Operations start when called and take effect in call order, even if their futures are dropped.
/// The futures do not borrow the handle. A poll waits for earlier calls to be applied.
#[derive(Clone)]
pub struct ConsumerHandle {
    pub(crate) ports: Ports,
    pub(crate) config: Arc<ConsumerConfig>,
    pub(crate) history: Arc<History>,
    pub(crate) end: watch::Receiver<()>,
}

impl std::fmt::Debug for ConsumerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsumerHandle").finish_non_exhaustive()
    }
}

impl ConsumerHandle {
    /// The effective configuration.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// println!("client id: {}", consumer.config().client_id());
    /// # Ok(()) }
    /// ```
    pub fn config(&self) -> &ConsumerConfig {
        &self.config
    }

    /// Sends a command that the actor handles after all earlier ones, even if the returned future
    /// is dropped.
    pub(crate) fn command<A, M>(
        &self,
        actor: &Addr<A>,
        message: M,
    ) -> impl Future<Output = Result<M::Result>> + Send + 'static + use<A, M>
    where
        A: Actor + Handler<Command<M>>,
        A::Context: ToEnvelope<A, Command<M>>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        let response = self.ports.shared.commands().send(actor, message);
        let status = self.ports.status.clone();
        // Within tokio's budget, a task that joins many calls would poll all of them again for
        // every 128 responses.
        async move { unconstrained(response).await.map_err(|_| status.gone()) }
    }

    /// Like [`Consumer::close`](crate::Consumer::close), from any task, but does not mark the last
    /// poll's records as processed: they may still be in use. A poll in progress calls the
    /// rebalance listener.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(handle: consumer_app::ConsumerHandle) -> consumer_app::Result<()> {
    /// handle.close(Duration::from_secs(10)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As `Consumer::close`.
    pub fn close(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.begin_close(timeout, LeaveOption::Default);
        self.finish_close()
    }

    /// Waits for the result of a close that has begun.
    pub(crate) fn finish_close(&self) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let ended = self.ended();
        let status = self.ports.status.clone();
        let needs_commit = self.ports.coordinator.is_some() && self.config.enable_auto_commit();
        async move {
            ended.await;
            if let Some(result) = status.close_result() {
                return result;
            }
            warn!(
                "the consumer's arbiter stopped before close completed, so the last commit may be lost and the member may stay in its group; await close before stopping the arbiter, the system or the LocalSet"
            );
            if needs_commit {
                return Err(crate::Error::Failed);
            }
            Ok(())
        }
    }

    /// Completes when the consumer is closed and its last actor has stopped.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let mut end = self.end.clone();
        async move {
            // The sender is dropped when the last actor has stopped.
            let _ = end.changed().await;
        }
    }

    pub(crate) fn begin_close(&self, timeout: Duration, option: LeaveOption) {
        if self.ports.status.close() {
            // As a command, the close takes effect after all earlier calls.
            drop(self.command(&self.ports.facade, Close { timeout, option }));
        }
    }

    /// Does nothing outside a share group.
    pub(crate) fn send_to_share(&self, command: ShareCommand) {
        if let Some(share) = &self.ports.share {
            share.do_send(command);
        }
    }
}
