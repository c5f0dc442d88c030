//! Streams to brokers.
//!
//! Everything above takes any [`Stream`], so TCP, TLS, a simulated network and a pipe to a broker in the same process are
//! alike to it.

mod adaptive;
mod authenticated;
mod refusal;
mod rotation;
mod tcp;
#[cfg(feature = "tls")]
pub mod tls;

pub use adaptive::{Adaptive, SetupHistory};
pub use authenticated::Authenticated;
pub use refusal::Refusal;
pub(super) use rotation::Probation;
pub use tcp::{Resolve, ResolveFuture, TcpConnect, TcpOptions};

use std::io;
use std::pin::Pin;

use super::sasl::Credentials;
use tokio::io::{AsyncRead, AsyncWrite};

/// What a connection runs over.
pub trait AsyncReadWrite: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + ?Sized> AsyncReadWrite for T {}

/// A connected stream of whatever kind.
pub type Stream = Box<dyn AsyncReadWrite>;

/// What [`Connect::connect`] returns. Runs on the thread of the consumer's actors.
pub type ConnectFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Stream>> + 'a>>;

/// Makes streams to brokers.
///
/// A pipe to a broker in the same process:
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
    /// Connects to a broker by the name or address that the configuration or the metadata gives. Names are resolved anew each
    /// time, since brokers move.
    ///
    /// # Errors
    ///
    /// Whatever kept the connection from being made, in words that tell the user what to check. A panic is taken for one.
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a>;

    /// Like [`connect`](Self::connect), for a stream that a [`FrameReader`](super::frame::FrameReader) reads directly. A large
    /// read of such a stream may wait until its buffer can be filled, which saves wake-ups.
    ///
    /// A wrapper may forward this method only if it passes reads through unchanged. The default is always correct.
    ///
    /// # Errors
    ///
    /// Those of [`connect`](Self::connect).
    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.connect(host, port)
    }

    /// Where connection attempts are recorded. A consumer wraps its connector in [`Adaptive`], which provides this.
    fn setup_history(&self) -> Option<&SetupHistory> {
        None
    }

    /// Who this client is on these connections: it says so on each before anything else is asked. `None` where nobody wants to know.
    fn credentials(&self) -> Option<&Credentials> {
        None
    }
}
