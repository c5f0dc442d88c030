use super::TestBroker;
use crate::builder::bind;
use crate::error::Error;
use crate::link::Link;
use crate::shared::Phase;

impl TestBroker {
    /// Puts all nodes behind one simulated network link, whose bandwidth they share.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(broker: &test_broker::TestBroker) {
    /// let link = test_broker::Link::default().round_trip(Duration::from_millis(100));
    /// broker.set_link(link.bytes_per_second(1_000_000));
    /// # }
    /// ```
    ///
    /// A later call also changes the open connections. Only those that were opened before their
    /// node's first link stay direct.
    pub fn set_link(&self, link: Link) {
        let nodes = Vec::from_iter(self.shared().cluster().settings.nodes.keys().copied());
        self.shared().links.set(nodes, link);
    }

    /// Like [`set_link`](Self::set_link), but gives one node a link of its own.
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub fn set_node_link(&self, node: i32, link: Link) -> Result<(), Error> {
        self.shared()
            .node(node)
            .ok_or_else(|| self.unknown_node(node))?;
        self.shared().links.set([node], link);
        Ok(())
    }

    /// Kills a node, dropping its listeners, connections and sessions. Partitions that it led get a
    /// new epoch and move to an in-sync replica, or have no leader. Its groups and transactional
    /// ids move to another node. Does nothing if the node is down.
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub async fn kill_node(&self, node: i32) -> Result<(), Error> {
        let tasks = self.shared().node(node);
        let tasks = tasks.ok_or_else(|| self.unknown_node(node))?;
        let _transition = tasks.transition.lock().await;
        if tasks.phase() == Phase::Down {
            return Ok(());
        }
        tasks.set_phase(Phase::Down);
        self.current_cluster().shares.node_killed(node);
        tasks.shutdown().await;
        let now = self.shared().now();
        self.shared().cluster().node_died(node, now);
        Ok(())
    }

    /// Restarts a killed node on the same port. It leads its leaderless partitions again, with a
    /// new epoch. Pass custom listeners to [`serve`](Self::serve) again. Does nothing if the node
    /// is up.
    ///
    /// # Errors
    /// [`Error::UnknownNode`]; [`Error::Bind`] if the port is in use.
    pub async fn restart_node(&self, node: i32) -> Result<(), Error> {
        let tasks = self.shared().node(node);
        let tasks = tasks.ok_or_else(|| self.unknown_node(node))?;
        let _transition = tasks.transition.lock().await;
        if tasks.phase() != Phase::Down {
            return Ok(());
        }
        let listener = match tasks.bound() {
            Some(address) => Some(bind(node, address).await?),
            None => None,
        };
        let now = self.shared().now();
        self.shared().cluster().node_returned(node, now);
        tasks.set_phase(Phase::Running);
        if let Some((listener, address)) = listener {
            self.listen(node, listener, address);
        }
        Ok(())
    }

    /// Changes a node's advertised address (`advertised.listeners`). Keeps existing connections and
    /// does not listen on the new address; see [`serve`](Self::serve) and
    /// [`node_at`](Self::node_at). Nodes may share an address.
    ///
    /// # Errors
    /// [`Error::UnknownNode`].
    pub fn advertise(&self, node: i32, host: impl Into<String>, port: u16) -> Result<(), Error> {
        let mut cluster = self.shared().cluster();
        if let Some(known) = cluster.nodes.get_mut(&node) {
            (known.host, known.port) = (host.into(), port);
            return Ok(());
        }
        // `unknown_node` takes the cluster lock too.
        drop(cluster);
        Err(self.unknown_node(node))
    }

    /// Freezes a node, like SIGSTOP: it accepts connections and reads requests, but never responds.
    /// Its partitions do not fail over.
    ///
    /// # Errors
    /// [`Error::UnknownNode`]; [`Error::NodeDown`].
    pub fn freeze_node(&self, node: i32) -> Result<(), Error> {
        self.set_phase(node, Phase::Frozen)
    }

    /// Resumes a frozen node, which serves its pending requests.
    ///
    /// # Errors
    /// [`Error::UnknownNode`]; [`Error::NodeDown`].
    pub fn unfreeze_node(&self, node: i32) -> Result<(), Error> {
        self.set_phase(node, Phase::Running)
    }

    fn set_phase(&self, node: i32, phase: Phase) -> Result<(), Error> {
        self.check_up(node)?;
        if let Some(tasks) = self.shared().node(node) {
            tasks.set_phase(phase);
        }
        Ok(())
    }
}
