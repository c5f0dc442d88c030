//! Transports for broker connections.
//!
//! The client works over any [`Stream`]: TCP, TLS, a simulated network or an in-memory pipe.

mod adaptive;
mod authenticated;
mod cluster_check;
mod logins;
mod meter;
mod refusal;
mod rotation;
mod tcp;
#[cfg(feature = "tls-core")]
pub mod tls;

pub use adaptive::{Adaptive, SetupHistory};
pub use authenticated::Authenticated;
#[doc(hidden)]
pub use cluster_check::{ClusterCheck, Stay};
pub(super) use cluster_check::{Expected, require_cluster};
pub(super) use logins::Logins;
#[doc(hidden)]
pub use logins::{LoginPolicy, Patience};
#[doc(hidden)]
pub use meter::Meter;
pub(super) use refusal::ProvisionalRefusal;
pub use refusal::Refusal;
pub(super) use rotation::Probation;
pub use tcp::{Resolve, ResolveFuture, TcpConnect, TcpOptions};

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use super::sasl::{Credentials, Provider};
use super::{ApiVersionsMap, Peer};
use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream.
pub trait AsyncReadWrite: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + ?Sized> AsyncReadWrite for T {}

/// A boxed, connected stream.
pub type Stream = Box<dyn AsyncReadWrite>;

/// The future of [`Connect::connect`]. Runs on the actors' thread.
pub type ConnectFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Stream>> + 'a>>;

/// Opens streams to brokers.
///
/// A pipe to an in-process broker:
///
/// ```
/// use kafka_wire::connect::{Connect, ConnectFuture, Stream};
///
/// struct Pipe;
///
/// impl Connect for Pipe {
///     fn connect<'a>(&'a self, _host: &'a str, _port: u16) -> ConnectFuture<'a> {
///         let (client, broker) = tokio::io::duplex(64 * 1024);
///         drop(broker); // or rather: hand it to the broker
///         Box::pin(async move { Ok(Box::new(client) as Stream) })
///     }
/// }
/// ```
pub trait Connect: Send + Sync {
    /// Connects to a configured or advertised address. Resolve the name on every call, since
    /// brokers move.
    ///
    /// # Errors
    /// The cause, with a message that says what to check. A panic is treated as an error.
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a>;

    /// Like [`connect`](Self::connect), for a stream that a
    /// [`FrameReader`](super::frame::FrameReader) reads directly. A large read of such a stream may
    /// wait until its buffer can be filled, which saves wake-ups.
    ///
    /// A wrapper may forward this method only if its large reads request no more bytes than are
    /// certain to arrive. The default is always correct.
    ///
    /// # Errors
    ///
    /// The errors of [`connect`](Self::connect).
    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.connect(host, port)
    }

    /// The history of connection attempts. A consumer wraps its connector in [`Adaptive`], which
    /// provides one.
    fn setup_history(&self) -> Option<&SetupHistory> {
        None
    }

    /// The SASL credentials that authenticate each new connection; `None` without SASL.
    fn credentials(&self) -> Option<&Credentials> {
        None
    }

    /// The SASL mechanism that authenticates each new connection if there are no
    /// [`credentials`](Self::credentials).
    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        None
    }

    /// For diagnostics: called on the outermost connector after ApiVersions has succeeded, before
    /// authentication.
    fn negotiated(&self, _versions: &ApiVersionsMap) {}

    /// Called on the outermost connector for each new stream. A consumer wraps its connector in one
    /// that returns a meter.
    #[doc(hidden)]
    fn meter(&self, _peer: &Peer) -> Option<Arc<dyn Meter>> {
        None
    }

    /// Reports a failed attempt to connect, negotiate and authenticate.
    #[doc(hidden)]
    fn setup_failed(&self, _peer: &Peer) {}
}
