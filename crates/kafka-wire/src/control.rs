//! A client for all requests except fetches. It has its own connection, because a request queued
//! after a long poll would have to wait for it.

mod coordinator;
mod failover;
mod offset_commit;
mod offset_fetch;
mod pool;
mod produce;
#[cfg(test)]
mod sasl_tests;
mod task;
#[cfg(test)]
mod tests;
mod txn_offset_commit;

pub use self::coordinator::{find_coordinator, find_transaction_coordinator};
#[doc(hidden)]
pub use self::coordinator::{found_coordinator, group_coordinator_request};
pub use self::pool::{Link, LinkOptions, Pool};
#[doc(hidden)]
pub use self::produce::Acks;
use super::connect::{ClusterCheck, Connect, SetupHistory};
use super::connection::Connection;
use super::error::WireError;
use super::guard;
use super::header::{self, RequestHeader};
use super::negotiate::ApiVersionsMap;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use kafka_types::Peer;
use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

/// The default limit on the size of a [`ControlClient`]'s responses, in bytes. The metadata of a
/// million partitions with three replicas takes 42 MB.
pub const MAX_RESPONSE_BYTES: usize = 100 * 1024 * 1024;

/// The initial capacity of a request's buffer. A commit of some twenty partitions fits without
/// growing it.
const USUAL_REQUEST_BYTES: usize = 512;

/// Sends requests to one broker. Cheap to clone; the connection closes when the last clone is
/// dropped.
///
/// Requests are sent in call order, and responses arrive in the same order. If a call's future is
/// dropped, its request is still sent in full and its response is discarded. The task that owns the
/// connection validates and decodes the responses.
///
/// The first failure, such as a disconnect, a timeout or a malformed response, ends the connection.
/// All pending and later calls return that error, and the owner must create a new client.
///
/// The caller must honour a response's `throttle_time_ms`: the broker processes no request on this
/// connection until that time has passed (KIP-219).
#[derive(Debug, Clone)]
pub struct ControlClient {
    calls: mpsc::UnboundedSender<task::Call>,
    failure: watch::Receiver<Option<WireError>>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    peer: Peer,
    client_id: Box<str>,
    versions: ApiVersionsMap,
    next_correlation_id: AtomicI32,
    cluster_check: Option<Arc<ClusterCheck>>,
}

impl Shared {
    /// Shows the cluster check each Metadata response, whichever part of the client has requested
    /// it.
    fn check_cluster(&self, response: &dyn Any) -> Result<(), WireError> {
        match (&self.cluster_check, response.downcast_ref()) {
            (Some(check), Some(metadata)) => check.observe(&self.peer, metadata),
            _ => Ok(()),
        }
    }
}

/// How a request is sent, and how its response of type `T` is read.
struct Outgoing<T> {
    version: i16,
    /// The version in which the response is decoded.
    layout: i16,
    limit: Duration,
    timeout_start: task::TimeoutStart,
    /// The end of the body, which is written without a copy.
    rest: Vec<Bytes>,
    throttle: fn(&T) -> Duration,
}

impl<T> Outgoing<T> {
    fn new(version: i16, limit: Duration, timeout_start: task::TimeoutStart) -> Self {
        Self {
            version,
            layout: version,
            limit,
            timeout_start,
            rest: Vec::new(),
            throttle: |_| Duration::ZERO,
        }
    }
}

impl ControlClient {
    /// Opens a connection and starts the task that owns it. See [`Connection::open`] for `max_len`
    /// and `limit`.
    ///
    /// # Errors
    ///
    /// The errors of [`Connection::open`].
    ///
    /// # Panics
    ///
    /// Outside of a `LocalSet` or an actix arbiter.
    pub async fn connect(
        connector: &dyn Connect,
        peer: Peer,
        client_id: &str,
        max_len: usize,
        limit: Duration,
    ) -> Result<Self, WireError> {
        let opened = Connection::open(connector, peer.clone(), client_id, max_len, limit).await?;
        let history = connector.setup_history();
        let shared = Shared {
            cluster_check: history.and_then(SetupHistory::cluster_check).cloned(),
            peer,
            client_id: client_id.into(),
            versions: opened.versions.clone(),
            next_correlation_id: AtomicI32::new(opened.next_correlation_id),
        };
        let (calls, queue) = mpsc::unbounded_channel();
        let (failed, failure) = watch::channel(None);
        tokio::task::spawn_local(task::run(opened, queue, failed));
        Ok(Self {
            calls,
            failure,
            shared: Arc::new(shared),
        })
    }

    /// The broker.
    pub fn peer(&self) -> &Peer {
        &self.shared.peer
    }

    /// The API versions that the broker supports.
    pub fn versions(&self) -> &ApiVersionsMap {
        &self.shared.versions
    }

    /// The version that [`call`](Self::call) uses: the newest that both the broker and
    /// `kafka-protocol` support.
    ///
    /// # Errors
    ///
    /// [`UnsupportedVersion`](WireError::UnsupportedVersion).
    pub fn version<R: Request>(&self) -> Result<i16, WireError> {
        self.versions().choose(api::<R>(), R::VERSIONS)
    }

    /// Sends a request in the newest version that both sides support, and waits for the response.
    ///
    /// # Errors
    ///
    /// The errors of [`call_version`](Self::call_version), and
    /// [`UnsupportedVersion`](WireError::UnsupportedVersion).
    pub async fn call<R: Request>(
        &self,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, WireError>
    where
        R::Response: Send + 'static,
    {
        self.call_version(self.version::<R>()?, request, limit)
            .await
    }

    /// Sends a request in `version` and waits for the response. `limit` covers queueing, writing
    /// and the response. A timeout closes the connection, because the late response would be
    /// mistaken for that of the next call.
    ///
    /// # Errors
    ///
    /// [`Encode`](WireError::Encode) and [`Unguarded`](WireError::Unguarded) leave the connection
    /// usable; after any other error it is closed. Error codes inside the response are left to the
    /// caller.
    pub async fn call_version<R: Request>(
        &self,
        version: i16,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, WireError>
    where
        R::Response: Send + 'static,
    {
        self.call_with::<R, _>(version, version, limit, |out| {
            request
                .encode(out, version)
                .map_err(|error| error.to_string())
        })
        .await
    }

    /// Like [`call_version`](Self::call_version), on a connection that also carries large requests.
    /// The request is queued before this returns, and `limit` counts only the time in which neither
    /// it nor an earlier one advances.
    #[doc(hidden)]
    pub fn pipeline<R: Request<Response: Send + 'static>>(
        &self,
        version: i16,
        request: &R,
        limit: Duration,
    ) -> impl Future<Output = Result<R::Response, WireError>> + use<R> {
        self.pipeline_throttled(version, request, limit, |_| Duration::ZERO)
    }

    /// Like [`pipeline`](Self::pipeline). The response's `throttle` does not count against the
    /// `limit` of later requests.
    #[doc(hidden)]
    pub fn pipeline_throttled<R: Request<Response: Send + 'static>>(
        &self,
        version: i16,
        request: &R,
        limit: Duration,
        throttle: fn(&R::Response) -> Duration,
    ) -> impl Future<Output = Result<R::Response, WireError>> + use<R> {
        let write = |out: &mut BytesMut| {
            request
                .encode(out, version)
                .map_err(|error| error.to_string())
        };
        let call = Outgoing {
            throttle,
            ..Outgoing::new(version, limit, task::TimeoutStart::SinceProgress)
        };
        self.response(self.queue::<R, _>(call, write))
    }

    fn response<T>(
        &self,
        queued: Result<oneshot::Receiver<Result<T, WireError>>, WireError>,
    ) -> impl Future<Output = Result<T, WireError>> + use<T> {
        let client = self.clone();
        async move {
            queued?
                .await
                .unwrap_or_else(|_| Err(client.failure_or_shut_down()))
        }
    }

    /// Like [`call_version`](Self::call_version), with the body that `write` appends. The response
    /// is validated as `R`'s in `version`, and decoded as `T` in the version `layout`, which must
    /// have the same fields.
    async fn call_with<R: Request, T: Decodable + HeaderVersion + Send + 'static>(
        &self,
        version: i16,
        layout: i16,
        limit: Duration,
        write: impl FnOnce(&mut BytesMut) -> Result<(), String>,
    ) -> Result<T, WireError> {
        let call = Outgoing {
            layout,
            ..Outgoing::new(version, limit, task::TimeoutStart::SinceCall)
        };
        self.queue::<R, T>(call, write)?
            .await
            .unwrap_or_else(|_| Err(self.failure_or_shut_down()))
    }

    fn queue<R: Request, T: Decodable + HeaderVersion + Send + 'static>(
        &self,
        Outgoing {
            version,
            layout,
            limit,
            timeout_start,
            rest,
            throttle,
        }: Outgoing<T>,
        write: impl FnOnce(&mut BytesMut) -> Result<(), String>,
    ) -> Result<oneshot::Receiver<Result<T, WireError>>, WireError> {
        let api = api::<R>();
        let Some(schema) = guard::response(api) else {
            return Err(WireError::Unguarded { api });
        };
        let correlation_id = self
            .shared
            .next_correlation_id
            .fetch_add(1, Ordering::Relaxed);
        let header = RequestHeader {
            correlation_id,
            client_id: &self.shared.client_id,
        };
        let mut frame = BytesMut::with_capacity(USUAL_REQUEST_BYTES);
        header::append_body::<R>(self.peer(), api, version, header, &mut frame, write)?;
        let size = frame.len() + rest.iter().map(Bytes::len).sum::<usize>();
        header::set_length(self.peer(), api, version, &mut frame, size)?;
        let (sender, response) = oneshot::channel();
        let shared = Arc::clone(&self.shared);
        let call = task::Call {
            size,
            timeout_start,
            frame: (frame, rest),
            correlation_id,
            api: schema.api_name(),
            deadline: deadline(limit),
            limit,
            finish: Box::new(move |frame| {
                let decoded = frame.and_then(|frame| {
                    let response = decode_as(&shared.peer, api, schema, version, layout, frame)?;
                    shared.check_cluster(&response)?;
                    Ok(response)
                });
                let result = decoded.as_ref().map(throttle).map_err(Clone::clone);
                // Sending fails only if the caller dropped its future, which needs no response.
                let _ = sender.send(decoded);
                result
            }),
        };
        if self.calls.send(call).is_err() {
            return Err(self.failure_or_shut_down());
        }
        Ok(response)
    }

    /// The error that ended the connection; `None` while the client is usable.
    pub fn failure(&self) -> Option<WireError> {
        let failure = self.failure.borrow().clone();
        failure.or_else(|| self.calls.is_closed().then(|| self.failure_or_shut_down()))
    }

    /// Waits until the connection fails, which can also happen while it is idle.
    pub async fn failed(&self) -> WireError {
        let mut failure = self.failure.clone();
        match failure.wait_for(Option::is_some).await {
            Ok(failure) => failure
                .clone()
                .unwrap_or_else(|| self.failure_or_shut_down()),
            Err(_) => self.failure_or_shut_down(),
        }
    }

    fn failure_or_shut_down(&self) -> WireError {
        let failure = self.failure.borrow().clone();
        failure.unwrap_or_else(|| WireError::ShutDown {
            peer: self.peer().clone(),
        })
    }
}

fn api<R: Request>() -> ApiKey {
    ApiKey::try_from(R::KEY).expect("the crate knows the keys of its requests")
}

/// The deadline after `limit`. A limit that overflows the clock counts as one year.
pub(crate) fn deadline(limit: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(limit)
        .unwrap_or_else(|| now + Duration::from_secs(365 * 24 * 60 * 60))
}

/// Validates and decodes a response. `frame` starts after the correlation id.
pub(super) fn decode<T: Decodable + HeaderVersion>(
    peer: &Peer,
    api: ApiKey,
    schema: &'static guard::Schema,
    version: i16,
    frame: Bytes,
) -> Result<T, WireError> {
    decode_as(peer, api, schema, version, version, frame)
}

fn decode_as<T: Decodable + HeaderVersion>(
    peer: &Peer,
    api: ApiKey,
    schema: &'static guard::Schema,
    version: i16,
    layout: i16,
    mut frame: Bytes,
) -> Result<T, WireError> {
    let header_version = T::header_version(layout);
    let mut body = header::take_response_tags(&mut frame, schema.name(), version, header_version)
        .and_then(|()| guard::admit(schema, version, frame))
        .map_err(|source| WireError::Malformed {
            peer: peer.clone(),
            source,
        })?;
    T::decode(&mut body, layout).map_err(|error| WireError::Decode {
        peer: peer.clone(),
        api,
        version,
        reason: error.to_string().into(),
    })
}
