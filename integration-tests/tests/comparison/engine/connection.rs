//! A connection to a broker, which sends requests and reads their responses in order.

use std::collections::VecDeque;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// The limit for any response. It exceeds every wait that a case requests, even on a slow machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoResponse {
    Closed,
    Late,
    Malformed(String),
}

impl fmt::Display for NoResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("the connection was closed"),
            Self::Late => write!(f, "nothing within {RESPONSE_TIMEOUT:?}"),
            Self::Malformed(why) => write!(f, "it cannot be read: {why}"),
        }
    }
}

/// A response or the reason for its absence, with the time since the request was sent.
#[derive(Debug)]
pub(crate) struct Received<T> {
    pub(crate) response: Result<T, NoResponse>,
    pub(crate) took: Duration,
}

#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    correlation_id: i32,
    /// The correlation ids and send times of the requests that await a response.
    in_flight: VecDeque<(i32, Instant)>,
    last_used: Instant,
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address)
            .await
            .with_context(|| format!("connect to {address}"))?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            correlation_id: 0,
            in_flight: VecDeque::new(),
            last_used: Instant::now(),
        })
    }

    pub(crate) fn idle(&self) -> Duration {
        self.last_used.elapsed()
    }

    pub(crate) async fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<Received<R::Response>> {
        self.send(request, version).await?;
        self.receive::<R>(version).await
    }

    pub(crate) async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<()> {
        let mut body = BytesMut::new();
        request
            .encode(&mut body, version)
            .with_context(|| format!("encode version {version} of API {}", R::KEY))?;
        self.send_as(R::KEY, version, R::header_version(version), &body)
            .await
    }

    /// Sends a request that has no response, such as Produce with acks=0.
    pub(crate) async fn send_without_response<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<()> {
        self.send(request, version).await?;
        self.in_flight.pop_back();
        Ok(())
    }

    /// Sends a body under any API key and version.
    pub(crate) async fn send_as(
        &mut self,
        api_key: i16,
        version: i16,
        header_version: i16,
        body: &[u8],
    ) -> Result<()> {
        self.correlation_id += 1;
        let header = RequestHeader::default()
            .with_request_api_key(api_key)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(StrBytes::from_static_str("comparison")));
        let mut request = BytesMut::new();
        header.encode(&mut request, header_version)?;
        request.put_slice(body);
        let mut frame = BytesMut::new();
        frame.put_i32(i32::try_from(request.len())?);
        frame.put(request);
        let now = Instant::now();
        self.in_flight.push_back((self.correlation_id, now));
        self.last_used = now;
        self.stream.write_all(&frame).await?;
        Ok(())
    }

    /// Reads the response to the oldest request in flight.
    pub(crate) async fn receive<R: Request>(
        &mut self,
        version: i16,
    ) -> Result<Received<R::Response>> {
        self.receive_edited::<R>(version, |frame| frame).await
    }

    /// Like [`receive`](Self::receive), for a frame that must be converted to `version` first.
    pub(crate) async fn receive_edited<R: Request>(
        &mut self,
        version: i16,
        edit: impl FnOnce(Bytes) -> Bytes,
    ) -> Result<Received<R::Response>> {
        let (correlation_id, sent) = self
            .in_flight
            .pop_front()
            .context("no request is in flight")?;
        let frame = match timeout(RESPONSE_TIMEOUT, self.frame()).await {
            Ok(frame) => frame.map(edit),
            Err(_) => Err(NoResponse::Late),
        };
        self.last_used = Instant::now();
        let took = self.last_used.duration_since(sent);
        let response = match frame {
            Ok(frame) => {
                decode::<R>(frame, version, correlation_id)?.map_err(NoResponse::Malformed)
            }
            Err(none) => Err(none),
        };
        Ok(Received { response, took })
    }

    async fn frame(&mut self) -> Result<Bytes, NoResponse> {
        let closed = |_| NoResponse::Closed;
        let length = self.stream.read_i32().await.map_err(closed)?;
        let length = usize::try_from(length)
            .map_err(|_| NoResponse::Malformed(format!("{length} bytes long")))?;
        let mut frame = vec![0; length];
        self.stream.read_exact(&mut frame).await.map_err(closed)?;
        Ok(frame.into())
    }
}

fn decode<R: Request>(
    mut frame: Bytes,
    version: i16,
    correlation_id: i32,
) -> Result<Result<R::Response, String>> {
    let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version))?;
    ensure!(
        header.correlation_id == correlation_id,
        "received the response to request {}, expected {correlation_id}",
        header.correlation_id
    );
    let response = R::Response::decode(&mut frame, version);
    Ok(match response {
        Ok(_) if frame.has_remaining() => Err(format!("{} bytes are left over", frame.remaining())),
        response => response.map_err(|error| error.to_string()),
    })
}
