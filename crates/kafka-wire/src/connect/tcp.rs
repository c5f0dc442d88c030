//! Opens TCP connections: DNS, socket options, keepalive and the timeout of the connect.
//!
//! Keepalive is on because JoinGroup may block for `max.poll.interval.ms`, and TCP does not notice
//! a vanished coordinator meanwhile. A shorter JoinGroup timeout would cause extra rebalances,
//! querying another broker would miss a network partition, and `TCP_USER_TIMEOUT` covers only
//! unacknowledged data.

use super::rotation::FailedAddresses;
use super::{Connect, ConnectFuture, Stream};
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::timeout;

#[cfg(target_os = "linux")]
mod low_water;

const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(20))
    .with_interval(Duration::from_secs(5))
    .with_retries(3);

/// TCP settings, named after the Java client's keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TcpOptions {
    /// `send.buffer.bytes`, 131,072 by default; `None` (-1) leaves it to the operating system.
    pub send_buffer_bytes: Option<u32>,
    /// `receive.buffer.bytes`, left to the operating system by default: Java's 64 KiB cap a 100 ms
    /// link near 1 MB/s.
    pub receive_buffer_bytes: Option<u32>,
    /// `socket.connection.setup.timeout.ms`, 10 s by default: the connect timeout per address.
    pub setup_timeout: Duration,
    /// `socket.connection.setup.timeout.max.ms`, 30 s by default: consecutive failures double the
    /// timeout up to this.
    pub setup_timeout_max: Duration,
}

impl Default for TcpOptions {
    fn default() -> Self {
        Self {
            send_buffer_bytes: Some(131_072),
            receive_buffer_bytes: None,
            setup_timeout: Duration::from_secs(10),
            setup_timeout_max: Duration::from_secs(30),
        }
    }
}

/// The future of [`Resolve::resolve`].
pub type ResolveFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'a>>;

/// A host name resolver.
pub trait Resolve: Send + Sync {
    /// Returns all addresses of a host, in the order to try them.
    ///
    /// # Errors
    /// The name is unknown or the resolver is unreachable.
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> ResolveFuture<'a>;
}

/// The operating system's resolver.
struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> ResolveFuture<'a> {
        Box::pin(async move { Ok(lookup_host((host, port)).await?.collect()) })
    }
}

/// Connects over TCP. Like the Java client, it resolves the name on every attempt, tries every
/// address (`client.dns.lookup=use_all_dns_ips`) and enables `TCP_NODELAY` and keep-alive. Probes
/// start after 20 s instead of the usual two hours, so a dead host is detected within 35 s, even
/// while JoinGroup waits for `max.poll.interval.ms`.
///
/// An address that fails, or that accepts the connection and then does not respond as a broker, is
/// tried last next time.
pub struct TcpConnect {
    options: TcpOptions,
    resolver: Box<dyn Resolve>,
    failed_addresses: FailedAddresses,
    /// The number of consecutive failed or cancelled attempts, by host and port. A success removes
    /// the entry.
    failures: Mutex<HashMap<(Box<str>, u16), u32>>,
}

impl TcpConnect {
    /// Uses the system resolver.
    pub fn new(options: TcpOptions) -> Self {
        Self::with_resolver(options, Box::new(SystemResolver))
    }

    /// Uses a custom resolver.
    pub fn with_resolver(options: TcpOptions, resolver: Box<dyn Resolve>) -> Self {
        Self {
            options,
            resolver,
            failed_addresses: FailedAddresses::default(),
            failures: Mutex::default(),
        }
    }

    async fn attempt(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let resolved = self.resolver.resolve(host, port).await;
        let mut addresses = resolved.map_err(|error| {
            let text = format!(
                "the name {host:?} does not resolve ({error}); check the host name and DNS"
            );
            io::Error::new(io::ErrorKind::NotFound, text)
        })?;
        let limit = self.setup_timeout(host, port);
        self.failed_addresses.sort(&mut addresses);
        // Count the attempt as failed until it succeeds, because this future may be dropped.
        self.record_attempt(host, port, true);
        let mut failed = Vec::new();
        for address in addresses {
            let probation = self.failed_addresses.begin(address);
            match timeout(limit, self.dial(address)).await {
                Ok(Ok(stream)) => {
                    self.record_attempt(host, port, false);
                    probation.hand_over();
                    return Ok(stream);
                }
                Ok(Err(error)) => failed.push((address, error)),
                Err(_) => {
                    let text = format!(
                        "timed out after {} ms (socket.connection.setup.timeout.ms)",
                        limit.as_millis()
                    );
                    failed.push((address, io::Error::new(io::ErrorKind::TimedOut, text)));
                }
            }
        }
        Err(all_failed(host, &failed))
    }

    async fn dial(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
        if let Some(bytes) = self.options.send_buffer_bytes {
            socket.set_send_buffer_size(bytes)?;
        }
        if let Some(bytes) = self.options.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        socket.connect(address).await
    }

    fn setup_timeout(&self, host: &str, port: u16) -> Duration {
        let options = &self.options;
        let doublings = self.failures(host, port).min(16);
        let grown = options.setup_timeout.saturating_mul(1 << doublings);
        // A maximum below the initial timeout must not shorten that timeout.
        grown.min(options.setup_timeout_max.max(options.setup_timeout))
    }

    /// The number of consecutive failed attempts.
    fn failures(&self, host: &str, port: u16) -> u32 {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.get(&(Box::from(host), port)).copied().unwrap_or(0)
    }

    fn record_attempt(&self, host: &str, port: u16, failed: bool) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (Box::from(host), port);
        if failed {
            let consecutive = failures.entry(key).or_default();
            *consecutive = consecutive.saturating_add(1);
        } else {
            failures.remove(&key);
        }
    }
}

impl Connect for TcpConnect {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move { Ok(Box::new(self.attempt(host, port).await?) as Stream) })
    }

    #[cfg(target_os = "linux")]
    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let stream = self.attempt(host, port).await?;
            Ok(Box::new(low_water::LowWater::new(stream)) as Stream)
        })
    }
}

/// Builds one error that lists every address tried. It has the kind of the last failure.
fn all_failed(host: &str, failed: &[(SocketAddr, io::Error)]) -> io::Error {
    let Some((_, last)) = failed.last() else {
        let text = format!("the name {host:?} has no address");
        return io::Error::new(io::ErrorKind::NotFound, text);
    };
    // The caller names the host, which is the only address if it is a literal.
    if failed.len() == 1 && host.parse::<IpAddr>().is_ok() {
        return io::Error::new(last.kind(), last.to_string());
    }
    let each: Vec<_> = failed
        .iter()
        .map(|(address, error)| format!("{address}: {error}"))
        .collect();
    io::Error::new(last.kind(), each.join("; "))
}

#[cfg(test)]
mod tests;
