//! The task that sends the machine's requests, and the last push at close.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actor_kit::Inspect;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use coordinator_actor::messages::GetMemberId;
use kafka_protocol::messages::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};
use kafka_types::ErrorCode;
use kafka_wire::WireError;
use kafka_wire::control::{ControlClient, Link, LinkOptions};
use share_actor::ShareReport;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use super::machine::{Machine, Next};
use super::otlp::Attribute;
use super::payload::{Push, Totals};
use crate::config::ConsumerConfig;
use crate::facade::{Plan, Ports, TelemetryTask};

/// Starts the reporter in the current `LocalSet`.
pub(crate) fn start(ports: &Ports, plan: &Plan) -> TelemetryTask {
    let mut reporter = Reporter {
        ports: ports.clone(),
        config: plan.config.clone(),
        options: plan.link_options(),
        machine: Machine::new(),
        client: None,
        started: SystemTime::now(),
        totals: Totals::default(),
        has_warned_of_size: false,
    };
    TelemetryTask::spawn(|closing| async move {
        tokio::select! {
            biased;
            Ok(queued) = closing => reporter.terminate(queued).await,
            () = reporter.serve() => {}
        }
    })
}

struct Reporter {
    ports: Ports,
    config: ConsumerConfig,
    options: LinkOptions,
    machine: Machine,
    /// The connection. KIP-714 recommends keeping to one broker, which then holds the client's
    /// state.
    client: Option<ControlClient>,
    started: SystemTime,
    totals: Totals,
    has_warned_of_size: bool,
}

impl Reporter {
    /// Sends requests until the machine stops.
    async fn serve(&mut self) {
        let mut next = Next::Subscribe(Duration::ZERO);
        loop {
            let outcome = match next {
                Next::Subscribe(delay) => {
                    // While no metric is requested, a client should not hold a connection for
                    // minutes between two requests.
                    if !delay.is_zero() {
                        self.client = None;
                        sleep(delay).await;
                    }
                    self.subscribe().await
                }
                Next::Push(delay) => {
                    if self
                        .config
                        .connections_max_idle()
                        .is_some_and(|max_idle| delay > max_idle)
                    {
                        self.client = None;
                    }
                    sleep(delay).await;
                    self.push().await
                }
                Next::Stop(error) => {
                    warn!(%error, "the broker has rejected the telemetry, so no more is sent; check its telemetry plugin");
                    return;
                }
            };
            next = outcome.unwrap_or_else(|error| {
                debug!(%error, "telemetry request failed; retrying with backoff");
                self.client = None;
                self.machine.handle_failure(fastrand::u64(..))
            });
        }
    }

    async fn connect(&mut self) -> Result<ControlClient, WireError> {
        if let Some(client) = self.open_connection() {
            return Ok(client.clone());
        }
        let receivers = &self.ports.telemetry.receivers;
        let link = Link::new(receivers.choose().await, self.options.clone());
        let client = link
            .client()
            .await
            .inspect_err(|_| receivers.unreachable(link.peer()))?;
        Ok(self.client.insert(client.clone()).clone())
    }

    fn open_connection(&self) -> Option<&ControlClient> {
        self.client
            .as_ref()
            .filter(|client| client.failure().is_none())
    }

    async fn subscribe(&mut self) -> Result<Next, WireError> {
        let client = self.connect().await?;
        let request = GetTelemetrySubscriptionsRequest::default()
            .with_client_instance_id(self.machine.instance_id());
        let response = client.call(&request, self.config.request_timeout()).await?;
        let next = self
            .machine
            .handle_subscription(response, fastrand::u64(..));
        let id = self.machine.instance_id();
        if !id.is_nil() {
            self.ports.telemetry.instance_id.get_or_init(|| {
                let client_instance_id = BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes());
                info!(client_instance_id, "registered for client telemetry");
                client_instance_id
            });
        }
        Ok(next)
    }

    async fn push(&mut self) -> Result<Next, WireError> {
        let client = self.connect().await?;
        let Some((request, totals)) = self.collect().await else {
            // An actor has stopped, so the consumer has failed or is closing.
            return pending().await;
        };
        // A push without a response may have been applied, so its deltas are not sent again.
        let previous = std::mem::replace(&mut self.totals, totals);
        let response = client.call(&request, self.config.request_timeout()).await?;
        let error = ErrorCode(response.error_code);
        if error != ErrorCode::NONE {
            debug!(%error, "telemetry push rejected");
            self.totals = previous;
        }
        Ok(self.machine.handle_push(&response, request.metrics.len()))
    }

    /// Sends the last push, if a connection is open, and drops `queued`.
    async fn terminate(&mut self, queued: oneshot::Sender<()>) {
        let Some(client) = self.open_connection().cloned() else {
            return;
        };
        if let Some((request, _)) = self.collect().await {
            // The facade runs on this thread, so it continues only after the call has queued the
            // request.
            drop(queued);
            let request = request.with_terminating(true);
            let _ = client.call(&request, self.config.request_timeout()).await;
        }
    }

    /// Builds a push from the current metrics; `None` without a subscription, or if an actor has
    /// stopped.
    async fn collect(&mut self) -> Option<(PushTelemetryRequest, Totals)> {
        let subscription = self.machine.subscription()?;
        let metrics = self.ports.metrics(&self.config).await.ok()?;
        let push = Push {
            subscription,
            resource: &self.resource().await,
            previous: &self.totals,
            started: self.started,
            now: SystemTime::now(),
        };
        let payload = push.encode(&metrics);
        if payload.omitted > 0 && !self.has_warned_of_size {
            self.has_warned_of_size = true;
            warn!(
                omitted = payload.omitted,
                limit = subscription.max_bytes,
                "the requested metrics do not fit into a telemetry push; request fewer, or raise the broker's telemetry.max.bytes"
            );
        }
        let request = PushTelemetryRequest::default()
            .with_client_instance_id(self.machine.instance_id())
            .with_subscription_id(subscription.id)
            .with_metrics(payload.bytes.into());
        Some((request, payload.totals))
    }

    /// The resource attributes that KIP-714 defines for a consumer.
    async fn resource(&self) -> Vec<Attribute> {
        let member_id = self.member_id().await;
        let all = [
            ("client_rack", Some(self.config.client_rack())),
            ("group_id", self.config.group_id()),
            ("group_instance_id", self.config.group_instance_id()),
            ("group_member_id", member_id.as_deref()),
        ];
        let known = all
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?.to_owned())));
        known.filter(|(_, value)| !value.is_empty()).collect()
    }

    async fn member_id(&self) -> Option<Arc<str>> {
        if let Some(share) = &self.ports.share {
            let report = share.send(Inspect::<ShareReport>::default()).await.ok()?;
            return Some(report.member?.0);
        }
        let coordinator = self.ports.coordinator.as_ref()?;
        coordinator.send(GetMemberId::default()).await.ok()
    }
}
