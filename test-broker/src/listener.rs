use std::io;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

/// A source of connections for [`TestBroker::serve`](crate::TestBroker::serve): TCP or any other
/// byte stream.
///
/// This listener accepts the in-memory pipes that are sent to it:
///
/// ```
/// use std::io;
/// use test_broker::Listener;
/// use tokio::io::DuplexStream;
/// use tokio::sync::mpsc;
///
/// struct Pipes(mpsc::UnboundedReceiver<DuplexStream>);
///
/// impl Listener for Pipes {
///     type Stream = DuplexStream;
///
///     async fn accept(&mut self) -> io::Result<DuplexStream> {
///         match self.0.recv().await {
///             Some(stream) => Ok(stream),
///             // After an error, the broker would call `accept` again.
///             None => std::future::pending().await,
///         }
///     }
/// }
/// ```
pub trait Listener: Send + 'static {
    /// A connection.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Waits for the next connection.
    fn accept(&mut self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}

impl Listener for TcpListener {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<TcpStream> {
        let (stream, _) = Self::accept(self).await?;
        // Responses are written whole, so Nagle's algorithm would only add latency.
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}
