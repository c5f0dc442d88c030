//! Stops, kills, freezes and restarts nodes.

use super::cluster::Cluster;
use super::error::Result;

/// # Nodes
///
/// Each command returns once it has taken effect. It fails with
/// [`UnknownNode`](super::Error::UnknownNode) if the node does not exist,
/// [`NodeState`](super::Error::NodeState) if the node is in the wrong state, and
/// [`NodeTimeout`](super::Error::NodeTimeout) if the node does not exit or become ready within
/// 90 s.
impl Cluster {
    /// Shuts a node down gracefully (SIGTERM) and waits until it has exited. Leadership first moves
    /// to other replicas, where they exist.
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

    /// Starts a stopped or killed node with the same data and ports, and waits until it responds
    /// and is registered. The controller accepts the broker only after its old session has expired,
    /// which takes 9 s even after a graceful stop. Suites that restart nodes often should lower
    /// `broker.session.timeout.ms` and `broker.heartbeat.interval.ms`.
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

    /// Suspends a node (SIGSTOP). Its connections stay open and the kernel accepts new ones, but no
    /// request gets a response.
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
}
