//! The path of a request: decoding, the request log, fault selection, the API handler and any wait.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use tokio::time::{sleep, sleep_until};

use crate::api::{self, DelayedFetch, DelayedGroup, DelayedShareFetch, RequestContext, Step};
use crate::cluster::{Cluster, PartitionId, Waiter};
use crate::fault::{FaultId, Plan};
use crate::request::Request;
use crate::request_log::{RequestRecord, RequestSummary};
use crate::sasl::Client;
use crate::shared::Shared;
use crate::wire::{Malformed, Payload, RequestHeader};

/// Dispatches the requests of one connection.
pub(crate) struct Dispatcher {
    pub(crate) shared: Arc<Shared>,
    pub(crate) node: i32,
    /// The connection's number in the request log.
    pub(crate) connection: u64,
}

/// A decoded request and the faults planned for it.
pub(crate) struct Admitted {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) client_id: Option<String>,
    pub(crate) request: Request,
    pub(crate) plan: Plan,
}

/// The reason why a request is rejected and its connection closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejected {
    #[error("api key {key} version {version} is not supported")]
    NotServed { key: i16, version: i16 },
    #[error("a request that expects no response failed")]
    NoResponse,
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl Dispatcher {
    /// Checks the request's version. Returns a response only for an unsupported ApiVersions
    /// version; any other unsupported request is rejected.
    pub(crate) fn version_unknown(
        &self,
        header: &RequestHeader,
    ) -> Result<Option<Payload>, Rejected> {
        let (key, version) = (header.api_key, header.api_version);
        let mut cluster = self.shared.cluster();
        let versions = &cluster.settings.versions;
        match versions.api(key) {
            Some(api) if versions.serves(api, version) => Ok(None),
            Some(api @ ApiKey::ApiVersions) => {
                self.record_request(&mut cluster, header, api, None, RequestSummary::Other);
                match api::unknown_api_versions(&cluster, header) {
                    Step::Respond(response) => Ok(Some(response)),
                    _ => Err(Rejected::NotServed { key, version }),
                }
            }
            _ => Err(Rejected::NotServed { key, version }),
        }
    }

    /// Decodes a request, logs it and selects the faults that apply to it.
    pub(crate) fn admit(
        &self,
        header: &RequestHeader,
        mut body: Bytes,
    ) -> Result<Admitted, Rejected> {
        let (key, version) = (header.api_key, header.api_version);
        let mut cluster = self.shared.cluster();
        let api = cluster.settings.versions.api(key);
        let api = api.ok_or(Rejected::NotServed { key, version })?;
        let flexible = api.request_header_version(version) >= 2;
        let client_id = RequestHeader::take_client_id(&mut body, flexible)?;
        let request = Request::decode(api, version, body)?;

        let summary = match cluster.requests.is_kept() {
            true => request.summary(&cluster.topics),
            false => RequestSummary::Other,
        };
        self.record_request(&mut cluster, header, api, client_id.clone(), summary);
        let mut faults = std::mem::take(&mut cluster.faults);
        let plan = faults.plan(self.node, api, |topic, partition| {
            request.concerns(&cluster, self.node, topic, partition)
        });
        cluster.faults = faults;
        Ok(Admitted {
            api,
            version,
            correlation_id: header.correlation_id,
            client_id,
            request,
            plan,
        })
    }

    /// Counts and logs a request, and wakes callers of `wait_for_requests`.
    fn record_request(
        &self,
        cluster: &mut Cluster,
        header: &RequestHeader,
        api: ApiKey,
        client_id: Option<String>,
        summary: RequestSummary,
    ) {
        cluster.requests.push(RequestRecord {
            node: self.node,
            connection: self.connection,
            api_key: api,
            api_version: header.api_version,
            correlation_id: header.correlation_id,
            client_id,
            time: self.shared.now(),
            summary,
        });
        if let Some(node) = cluster.nodes.get_mut(&self.node) {
            node.counters.requests += 1;
            node.counters.fetch_requests += u64::from(api == ApiKey::Fetch);
        }
        self.shared.arrived.send_modify(|count| *count += 1);
    }

    /// Holds back a Produce that must wait for the markers of the previous transaction.
    pub(crate) async fn wait_for_markers(&self, request: &Request, version: i16) {
        let Request::Produce(request) = request else {
            return;
        };
        let until = api::held_until(&self.shared.cluster(), request, version, self.shared.now());
        if let Some(until) = until {
            sleep_until(self.shared.instant(until)).await;
            self.thawed().await;
        }
    }

    /// Applies a request and waits for its response; `None` if it expects none.
    pub(crate) async fn apply(
        &self,
        client: &mut Client,
        context: &RequestContext,
        request: Request,
    ) -> Result<Option<Payload>, Rejected> {
        let step = {
            let mut cluster = self.shared.cluster();
            cluster.groups.advance(context.now);
            match api::handle(&mut cluster, client, context, request) {
                Step::Respond(response) => return Ok(Some(response)),
                Step::RespondAfter(delay, response) => Pending::Held(delay, response),
                Step::NoResponse => return Ok(None),
                Step::Close => return Err(Rejected::NoResponse),
                // The waiter registers under the same lock as the read, so that no change is missed
                // in between.
                Step::Wait(delayed) => {
                    Pending::Fetch(self.watch(&mut cluster, delayed.partitions()), delayed)
                }
                Step::WaitForShare(delayed) => {
                    Pending::ShareFetch(self.watch(&mut cluster, delayed.partitions()), delayed)
                }
                Step::WaitForGroup(delayed) => Pending::Group(delayed),
            }
        };
        match step {
            Pending::Held(delay, response) => {
                sleep(delay).await;
                Ok(Some(response))
            }
            Pending::Fetch(waiting, delayed) => Ok(Some(self.wait(*delayed, waiting).await)),
            Pending::ShareFetch(waiting, delayed) => {
                Ok(Some(self.wait_for_share(*delayed, waiting).await))
            }
            Pending::Group(delayed) => match self.wait_for_group(delayed, context).await {
                Step::Respond(response) => Ok(Some(response)),
                _ => Err(Rejected::NoResponse),
            },
        }
    }

    /// Waits for a JoinGroup or SyncGroup response, firing the group timers meanwhile.
    async fn wait_for_group(&self, delayed: DelayedGroup, context: &RequestContext) -> Step {
        let response = delayed.respond(context);
        tokio::pin!(response);
        loop {
            tokio::select! {
                biased;
                step = &mut response => {
                    self.thawed().await;
                    return step;
                }
                () = self.shared.fire_next_group_timers() => {}
            }
        }
    }

    async fn wait(&self, delayed: DelayedFetch, waiting: Waiting) -> Payload {
        let deadline = sleep_until(self.shared.instant(delayed.deadline()));
        tokio::pin!(deadline);
        loop {
            let woken = tokio::select! {
                biased;
                () = waiting.waiter.woken.notified() => true,
                () = &mut deadline => false,
                never = self.shared.fire_transaction_timers() => match never {},
            };
            self.thawed().await;
            let mut cluster = self.shared.cluster();
            if !woken || delayed.is_complete(&cluster) {
                return delayed.respond(&mut cluster);
            }
        }
    }

    async fn wait_for_share(&self, delayed: DelayedShareFetch, waiting: Waiting) -> Payload {
        loop {
            let until = {
                let (mut cluster, now) = (self.shared.cluster(), self.shared.now());
                match delayed.waits_until(&mut cluster, now) {
                    Some(until) => self.shared.instant(until),
                    None => return delayed.respond(&mut cluster, now),
                }
            };
            tokio::select! {
                biased;
                () = waiting.waiter.woken.notified() => {}
                () = sleep_until(until) => {}
                never = self.shared.fire_transaction_timers() => match never {},
            }
            self.thawed().await;
        }
    }

    fn watch(&self, cluster: &mut Cluster, partitions: Vec<PartitionId>) -> Waiting {
        Waiting {
            shared: Arc::clone(&self.shared),
            waiter: cluster.purgatory.enter(partitions),
        }
    }

    /// Waits while the node is frozen.
    pub(crate) async fn thawed(&self) {
        if let Some(tasks) = self.shared.node(self.node) {
            tasks.thawed().await;
        }
    }

    /// Applies byte-level faults to a response. Also returns whether to close the connection after
    /// sending it.
    pub(crate) fn corrupt(&self, faults: &[FaultId], mut response: Payload) -> (Payload, bool) {
        if faults.is_empty() {
            return (response, false);
        }
        let mut cluster = self.shared.cluster();
        let (bytes, close) = cluster.faults.corrupt_bytes(faults, response.join());
        (Payload::from(bytes), close)
    }
}

/// A request whose response is not due yet.
enum Pending {
    Held(Duration, Payload),
    Fetch(Waiting, Box<DelayedFetch>),
    ShareFetch(Waiting, Box<DelayedShareFetch>),
    Group(DelayedGroup),
}

/// Removes its waiter from the purgatory on drop, even if the connection is aborted during the
/// wait.
struct Waiting {
    shared: Arc<Shared>,
    waiter: Waiter,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.shared.cluster().purgatory.leave(&self.waiter);
    }
}
