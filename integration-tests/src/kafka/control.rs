//! Stops, kills, freezes and restarts nodes.

use std::io;
use std::net::TcpStream;
use std::time::Duration;

use super::cluster::Cluster;
use super::error::{Context, Error, Result};
use super::probe;

/// # Nodes
///
/// Each command returns once it has taken effect. It fails with [`Error::UnknownNode`] if the node does not exist,
/// [`Error::NodeState`] if the node is in the wrong state, and [`Error::NodeTimeout`] if the node does not exit or
/// become ready within 90 s.
impl Cluster {
    /// Shuts a node down gracefully (SIGTERM) and waits until it has exited. Leadership first moves to other replicas,
    /// where they exist.
    ///
    /// # Errors
    ///
    /// See above.
    pub fn stop(&self, node: i32) -> Result<()> {
        self.node(node)?.stop()
    }

    /// Kills a node (SIGKILL) to simulate a crash. The node may be frozen.
    ///
    /// # Errors
    ///
    /// See above.
    pub fn kill(&self, node: i32) -> Result<()> {
        self.node(node)?.kill()
    }

    /// Starts a stopped or killed node with the same data and ports, and waits until it responds and is registered. The
    /// controller accepts the broker only after its old session has expired, which takes 9 s even after a graceful
    /// stop. Suites that restart nodes often should lower `broker.session.timeout.ms` and
    /// `broker.heartbeat.interval.ms`.
    ///
    /// # Errors
    ///
    /// See above.
    pub fn start_node(&self, node: i32) -> Result<()> {
        let node = self.node(node)?;
        node.spawn(&self.broker_jars, self.jvm_options())?;
        self.await_ready(node)
    }

    /// Continues to wait for a node whose [start](Self::start_node) has timed out.
    ///
    /// # Errors
    ///
    /// See above.
    pub fn await_node(&self, node: i32) -> Result<()> {
        self.await_ready(self.node(node)?)
    }

    /// Stops a node and starts it again.
    ///
    /// # Errors
    ///
    /// See above.
    pub fn restart(&self, node: i32) -> Result<()> {
        self.stop(node)?;
        self.start_node(node)
    }

    /// Suspends a node (SIGSTOP). Its connections stay open and the kernel accepts new ones, but no request gets a
    /// response.
    ///
    /// # Errors
    ///
    /// See above.
    pub fn freeze(&self, node: i32) -> Result<()> {
        self.node(node)?.freeze()
    }

    /// Resumes a frozen node (SIGCONT).
    ///
    /// # Errors
    ///
    /// See above.
    pub fn thaw(&self, node: i32) -> Result<()> {
        self.node(node)?.thaw()
    }

    /// Whether a node's process is running and not frozen.
    ///
    /// # Errors
    ///
    /// See above.
    pub fn is_running(&self, node: i32) -> Result<bool> {
        Ok(self.node(node)?.is_running())
    }

    /// Sends ApiVersions to a node on a new connection, without waiting for the response.
    ///
    /// # Errors
    ///
    /// [`Error::Io`] if the connection fails.
    #[doc(alias = "probe")]
    pub fn ask(&self, node: i32) -> Result<Asked> {
        let address = self.address(node)?;
        let stream = probe::send_request(address, CONNECT)
            .context(|| format!("send ApiVersions to {address}"))?;
        Ok(Asked { stream })
    }
}

/// The timeout for connecting to a local port.
const CONNECT: Duration = Duration::from_secs(10);

/// An ApiVersions request in flight to a node. Created by [`Cluster::ask`].
#[derive(Debug)]
#[doc(alias = "PendingRequest")]
pub struct Asked {
    stream: TcpStream,
}

impl Asked {
    /// Whether the response arrives within `limit`. After `false`, the method may be called again.
    ///
    /// # Errors
    ///
    /// [`Error::Io`] if the connection is closed or the data is not the expected response.
    pub fn is_answered(&mut self, limit: Duration) -> Result<bool> {
        match probe::read_response(&mut self.stream, limit) {
            Ok(()) => Ok(true),
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
                ) =>
            {
                Ok(false)
            }
            Err(source) => Err(Error::Io {
                what: "read the answer to ApiVersions".into(),
                source,
            }),
        }
    }
}
