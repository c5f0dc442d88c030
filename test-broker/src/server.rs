use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::connection::Connection;
use crate::link::MAX_CHUNK;
use crate::listener::Listener;
use crate::shared::Shared;

/// The backoff after a failed accept, for example with too many open files.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Accepts a listener's connections for `node` until the node stops.
pub(crate) fn serve<L: Listener>(shared: &Arc<Shared>, node: i32, mut listener: L) {
    let Some(tasks) = shared.node(node) else {
        return;
    };
    let for_task = Arc::clone(shared);
    tasks.spawn(async move {
        loop {
            match listener.accept().await {
                Ok(stream) => connect(&for_task, node, stream),
                Err(error) => {
                    tracing::warn!(node, %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    });
}

/// Serves one connection to `node`, over its link if it has one.
pub(crate) fn connect<S>(shared: &Arc<Shared>, node: i32, stream: S)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Some(tasks) = shared.node(node).filter(|_| shared.links.has(node)) else {
        return spawn(shared, node, stream);
    };
    let (near, far) = tokio::io::duplex(MAX_CHUNK);
    spawn(shared, node, far);
    let shared = Arc::clone(shared);
    tasks.spawn(async move { shared.links.carry(node, stream, near).await });
}

/// Spawns the task that reads a connection's requests.
fn spawn<S>(shared: &Arc<Shared>, node: i32, stream: S)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Some(tasks) = shared.node(node) else {
        return;
    };
    let shared = Arc::clone(shared);
    #[cfg(feature = "tls")]
    let tls = shared.cluster().settings.tls.clone();
    #[cfg(feature = "tls")]
    if let Some(config) = tls {
        tasks.spawn(async move {
            match tokio_rustls::TlsAcceptor::from(config).accept(stream).await {
                Ok(stream) => Connection::open(shared, node, stream).run().await,
                Err(error) => tracing::debug!(node, %error, "TLS handshake failed"),
            }
        });
        return;
    }
    tasks.spawn(Connection::open(shared, node, stream).run());
}
