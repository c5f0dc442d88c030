//! The connection of a share session. It is never closed for being idle, because that would release
//! the session's locks.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use buffer_actor::Memory;
use kafka_protocol::messages::ApiKey;
use kafka_wire::connection::Connection;
use kafka_wire::control::{LinkOptions, MAX_RESPONSE_BYTES};
use kafka_wire::share::{ShareRequest, ShareResponse, VERSIONS};
use kafka_wire::{Peer, RequestHeader, WireError, take_correlation_id};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout};

use crate::ShareConfig;
use crate::machine::LinkEvent;

pub(super) struct LeaderConnection {
    pub(super) peer: Peer,
    pub(super) config: Arc<ShareConfig>,
    pub(super) options: LinkOptions,
    pub(super) memory: Memory,
}

impl LeaderConnection {
    /// Connects and serves requests until the first failure.
    pub(super) async fn run(
        self,
        mut requests: UnboundedReceiver<ShareRequest>,
        report: impl Fn(LinkEvent),
    ) -> Result<Infallible, WireError> {
        let LinkOptions {
            connector,
            client_id,
            setup_timeout,
        } = &self.options;
        // A response may exceed the budget, because the broker returns its first batch whole.
        let max_len = self.budget().saturating_add(MAX_RESPONSE_BYTES);
        let mut connection = Connection::open(
            &**connector,
            self.peer.clone(),
            client_id,
            max_len,
            *setup_timeout,
        )
        .await?;
        let choose = |api| connection.versions.choose(api, VERSIONS);
        let version = choose(ApiKey::ShareFetch)?.min(choose(ApiKey::ShareAcknowledge)?);
        report(LinkEvent::Connected { version });
        loop {
            let request = tokio::select! {
                biased;
                // Reading between requests notices a broker restart. A broker sends nothing
                // unrequested, so a frame is an error too. Its id is not read, and is reported as
                // 0.
                unexpected = connection.reader.read_len() => {
                    unexpected?;
                    return Err(WireError::Correlation { peer: self.peer, expected: None, got: 0 });
                }
                Some(request) = requests.recv() => request,
            };
            let response = self
                .call(&mut connection, version, &request, &report)
                .await?;
            report(LinkEvent::Responded(response));
        }
    }

    /// Sends a request and reads its response. The timeout applies until the response begins, and
    /// then to each wait for more of it.
    async fn call(
        &self,
        connection: &mut Connection,
        version: i16,
        request: &ShareRequest,
        report: &impl Fn(LinkEvent),
    ) -> Result<ShareResponse, WireError> {
        let api = request.api();
        let peer = || self.peer.clone();
        let (what, max_wait) = match request.fetch {
            Some(limits) => ("ShareFetch", limits.max_wait),
            None => ("ShareAcknowledge", Duration::ZERO),
        };
        // The broker may hold a ShareFetch for `max_wait` before it responds.
        let after = self.config.request_timeout + max_wait;
        let timed_out = |_| WireError::Timeout {
            peer: peer(),
            what,
            after,
        };
        let correlation_id = connection.next_correlation_id;
        let length = timeout(after, self.send(connection, version, request))
            .await
            .map_err(timed_out)??;
        // The length comes from the broker, so no more than the budget is allocated in advance.
        let mut buffer = self.memory.reply(length.min(self.budget()));
        while let Some(body) = timeout(after, connection.reader.read_part_into(&mut *buffer))
            .await
            .map_err(timed_out)??
        {
            report(LinkEvent::Arriving(api, body));
        }
        // Freeing the buffer subtracts its size from the budget's usage, so it is added here.
        self.memory.charge(buffer.len() as u64);
        let mut frame = buffer.seal();
        // A frame that is too short for an id gets -1, which matches no request.
        let got = take_correlation_id(&mut frame).unwrap_or(-1);
        if got != correlation_id {
            return Err(WireError::Correlation {
                peer: peer(),
                expected: Some(correlation_id),
                got,
            });
        }
        ShareResponse::decode(api, version, &frame).map_err(|source| WireError::Malformed {
            peer: peer(),
            source,
        })
    }

    /// Sends a request, and returns the length of its response.
    async fn send(
        &self,
        connection: &mut Connection,
        version: i16,
        request: &ShareRequest,
    ) -> Result<usize, WireError> {
        let Connection { reader, writer, .. } = connection;
        // The broker closes a connection whose SASL session has expired (KIP-368), so the client
        // re-authenticates first if that is due.
        if let Some(authenticator) = &connection.authenticator
            && connection
                .authenticate_at
                .is_some_and(|at| at <= Instant::now())
        {
            authenticator.begin(writer);
            writer.flush().await?;
            connection.authenticate_at = authenticator.finish(reader, writer).await?;
        }
        let api = request.api();
        let peer = || self.peer.clone();
        let correlation_id = connection.next_correlation_id;
        connection.next_correlation_id = correlation_id.checked_add(1).unwrap_or(0);
        let header = RequestHeader {
            correlation_id,
            client_id: &self.options.client_id,
        };
        request
            .encode(
                version,
                header,
                &self.config.group_id,
                &self.config.member_id,
                writer.queue(),
            )
            .map_err(|error| WireError::Encode {
                peer: peer(),
                api,
                version,
                reason: error.to_string().into(),
            })?;
        writer.flush().await?;

        reader.read_len().await
    }

    /// The consumer's memory limit, in bytes.
    fn budget(&self) -> usize {
        self.memory.limit().try_into().unwrap_or(usize::MAX)
    }
}
