//! Starts an admin client: on its own thread, or in the current `LocalSet`.

use std::panic::catch_unwind;
use std::rc::Rc;
use std::sync::Arc;

use consumer_config::internal::is_set;
use kafka_wire::connect::{Patience, TcpConnect};
use metadata_actor::admin::ClusterClient;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, LocalSet};
use tracing::warn;

use super::{Admin, AdminCall};
use crate::facade::Plan;
use crate::{ConsumerBuilder, Error, Result};

/// # Start an admin client
impl ConsumerBuilder {
    /// Starts an [`Admin`] on a thread of its own. It connects at its first call, so this needs no
    /// runtime.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) -> consumer_app::Result<()> {
    /// let admin = builder.set("default.api.timeout.ms", "10000").build_admin()?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The configuration is invalid, or the thread cannot be started.
    pub fn build_admin(self) -> Result<Admin> {
        if self.starts_locally() {
            return self.spawn_admin_local();
        }
        let plan = self.admin_plan()?;
        let (calls, received) = mpsc::unbounded_channel();
        let (report, started) = std::sync::mpsc::channel();
        let run = move || match tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
        {
            Ok(runtime) => {
                drop(report);
                LocalSet::new().block_on(&runtime, serve(plan, received));
                // A DNS lookup may still be blocking.
                runtime.shutdown_background();
            }
            Err(error) => drop(report.send(error)),
        };
        let thread = std::thread::Builder::new().name("kafka-admin".to_owned());
        if let Err(error) = thread.spawn(run) {
            return Err(Error::Start(error.to_string()));
        }
        // The thread sends an error if it cannot build its runtime, and otherwise drops `report`.
        if let Ok(error) = started.recv() {
            return Err(Error::Start(error.to_string()));
        }
        Ok(Admin { calls })
    }

    /// Like [`build_admin`](Self::build_admin), in the current `LocalSet`. Tests on a paused clock
    /// use it.
    ///
    /// # Errors
    /// The configuration is invalid, or there is no `LocalSet`.
    pub fn spawn_admin_local(self) -> Result<Admin> {
        let plan = self.admin_plan()?;
        let (calls, received) = mpsc::unbounded_channel();
        // Tokio reveals a missing `LocalSet` only by panicking.
        catch_unwind(|| drop(actix_rt::spawn(async {}))).map_err(|_| {
            Error::Start(
                "spawn_admin_local requires a tokio LocalSet; enter one, or call build_admin"
                    .to_owned(),
            )
        })?;
        actix_rt::spawn(serve(plan, received));
        Ok(Admin { calls })
    }

    fn admin_plan(self) -> Result<Plan> {
        let named = match self.settings().client_id() {
            "" => self.client_id("admin"),
            _ => self,
        };
        let log = |warning| warn!("{warning}");
        named.without_group().plan(log, |custom, options| {
            custom.unwrap_or_else(|| Arc::new(TcpConnect::new(options)))
        })
    }
}

/// Runs the calls until the last handle is dropped, which cancels those that no caller awaits.
async fn serve(plan: Plan, mut calls: mpsc::UnboundedReceiver<AdminCall>) {
    let mut config = plan.cluster_config();
    // As in Java's admin client, the default does not cut a longer request short.
    if !is_set(&plan.config, "default.api.timeout.ms") {
        config.api_timeout = config.api_timeout.max(config.request_timeout);
    }
    // A call waits for rejected credentials until its own deadline.
    plan.set_patience(Patience::Unlimited);
    let client = Rc::new(ClusterClient::new(config, plan.link_options()));
    let mut running = JoinSet::new();
    while let Some(call) = calls.recv().await {
        while running.try_join_next().is_some() {}
        running.spawn_local(call(Rc::clone(&client)));
    }
}
