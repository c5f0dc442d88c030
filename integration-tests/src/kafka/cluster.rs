//! Configures, starts and stops a cluster.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::cache::RunFolder;
use super::error::{Context, Error, Result, tail};
use super::helper::Helper;
use super::jars::Jars;
use super::kfake::Kfake;
use super::node::{Node, START_STOP};
use super::older::{OlderRelease, start_zookeeper};
use super::ports::Port;
use super::process::Process;
use super::properties::{Listener, NodeProperties, PLAIN};

/// Clusters can share one id, because they never connect to each other.
const DEFAULT_ID: &str = "AAAAAAAAQACAAAAAAAAAAQ";

/// Configures a cluster before it starts. Created by [`Cluster::builder`].
#[derive(Clone, Debug)]
#[must_use = "call `start` to run the cluster"]
pub struct Builder {
    id: String,
    nodes: usize,
    isolates_controller: bool,
    older: Option<OlderRelease>,
    /// The flags of kfake, if it replaces Apache Kafka.
    kfake: Option<Vec<String>>,
    properties: Vec<(Option<i32>, String, String)>,
    listeners: Vec<Listener>,
    advertised: Vec<(i32, String, String)>,
    jvm_options: Vec<String>,
}

impl Builder {
    /// Sets the number of nodes (default 1). Node 1 is a broker and the only controller, and the
    /// others are brokers: kill node 2 to lose a broker, or node 1 to lose the controller too.
    /// Internal topics have min(nodes, 3) replicas.
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets the cluster id, a UUID in base64, for a test whose clients meet several clusters.
    /// With ZooKeeper, each cluster generates its own instead.
    pub fn id(mut self, id: &str) -> Self {
        self.id = id.into();
        self
    }

    /// Makes node 1 only a controller, so that any broker can fail without it. The brokers are the
    /// nodes from 2 on.
    pub fn isolated_controller(mut self) -> Self {
        self.isolates_controller = true;
        self
    }

    /// Runs the brokers of an older release instead of 4.4.
    pub fn older(mut self, release: OlderRelease) -> Self {
        self.older = Some(release);
        self
    }

    /// Runs franz-go's kfake instead of Apache Kafka, with these flags of `brokers/kfake/main.go`.
    /// Its brokers 0 to 2 share one process, so the cluster has no node to stop or inspect. Of the
    /// other settings, only [`property`](Self::property) applies.
    pub fn kfake(mut self, flags: &[&str]) -> Self {
        self.kfake = Some(flags.iter().map(|&flag| flag.into()).collect());
        self
    }

    /// Sets a broker property on every node, in place of the harness's default or Kafka's.
    pub fn property(mut self, key: &str, value: &str) -> Self {
        self.properties.push((None, key.into(), value.into()));
        self
    }

    /// Sets a broker property, such as `broker.rack`, on one node.
    pub fn node_property(mut self, node: i32, key: &str, value: &str) -> Self {
        self.properties.push((Some(node), key.into(), value.into()));
        self
    }

    /// Adds a listener to every node, on a free port; `protocol` is `PLAINTEXT`, `SSL`,
    /// `SASL_PLAINTEXT` or `SASL_SSL`. Configure it with [`property`](Self::property)
    /// (`listener.name.secure.…`). The brokers and the harness keep using the `PLAINTEXT` listener.
    pub fn listener(mut self, name: &str, protocol: &str) -> Self {
        self.listeners.push(Listener {
            name: name.into(),
            protocol: protocol.into(),
        });
        self
    }

    /// Sets the address (`host:port`) that a node advertises for a listener, typically that of a
    /// proxy that forwards to [`Cluster::listener_address`]. For the default listener, `PLAINTEXT`,
    /// this also redirects the harness and the other brokers. A host without a port keeps the
    /// listener's port.
    pub fn advertised(mut self, node: i32, listener: &str, address: &str) -> Self {
        self.advertised
            .push((node, listener.into(), address.into()));
        self
    }

    /// Adds an option to the brokers' JVMs. The defaults are small (`-Xmx512m -XX:+UseSerialGC
    /// -XX:TieredStopAtLevel=1`). A later option overrides an earlier one, so benchmarks pass
    /// `-Xmx1g` and `-XX:TieredStopAtLevel=4`.
    pub fn jvm_option(mut self, option: &str) -> Self {
        self.jvm_options.push(option.into());
        self
    }

    /// Sets the level of one of the brokers' loggers (`trace` to `error`); others log at `info`.
    /// See [`Cluster::log`].
    pub fn log_level(self, logger: &str, level: &str) -> Self {
        self.jvm_option(&format!("-Dorg.slf4j.simpleLogger.log.{logger}={level}"))
    }

    /// Formats and starts all nodes, and waits until each responds to requests and is registered.
    ///
    /// # Errors
    ///
    /// A missing `java` or `mvn` is [`Error::MissingTool`]. If a node exits or is not ready within
    /// 90 s, the error includes the tail of its log.
    pub fn start(self) -> Result<Cluster> {
        self.check()?;
        let jars = Jars::fetch()?;
        let run = RunFolder::create()?;
        let controller_port = Port::take()?;
        let (nodes, kfake, bootstrap_servers);
        if let Some(flags) = &self.kfake {
            let properties = self.properties.iter();
            let properties = properties.map(|(_, key, value)| (key.as_str(), value.as_str()));
            let (started, servers) = Kfake::start(flags, properties, run.path())?;
            (nodes, kfake, bootstrap_servers) = (Vec::new(), Some(started), servers);
        } else {
            nodes = (1..=i32::try_from(self.nodes).unwrap_or(i32::MAX))
                .map(|id| self.prepare(id, &run, &controller_port))
                .collect::<Result<Vec<Node>>>()?;
            let brokers = &nodes[usize::from(self.isolates_controller)..];
            (kfake, bootstrap_servers) = (None, addresses(brokers));
        }
        let helper = Helper::start(&jars, &bootstrap_servers, &run.path().join("helper.log"))?;
        let broker_jars = self.older.map_or_else(Jars::fetch, OlderRelease::jars)?;
        let zookeeper = self
            .older
            .is_some_and(OlderRelease::needs_zookeeper)
            .then(|| start_zookeeper(&broker_jars, run.path(), controller_port.number()))
            .transpose()?;
        let cluster = Cluster {
            nodes,
            isolates_controller: self.isolates_controller,
            zookeeper,
            kfake,
            broker_jars,
            helper,
            jars,
            listeners: self.listeners,
            jvm_options: self.jvm_options,
            bootstrap_servers,
            run,
            controller_port,
        };
        for node in &cluster.nodes {
            if cluster.zookeeper.is_none() {
                cluster.format(node, &self.id, self.older)?;
            }
            node.spawn(&cluster.broker_jars, &cluster.jvm_options)?;
        }
        for node in &cluster.nodes {
            cluster.await_ready(node)?;
        }
        Ok(cluster)
    }

    /// Rejects settings for nodes or listeners that do not exist, which would otherwise be ignored
    /// silently.
    fn check(&self) -> Result<()> {
        let named = self.properties.iter().filter_map(|(node, _, _)| *node);
        let advertised = self.advertised.iter().map(|(node, _, _)| *node);
        let exists =
            |node: i32| usize::try_from(node).is_ok_and(|node| (1..=self.nodes).contains(&node));
        if let Some(node) = [1]
            .into_iter()
            .chain(named)
            .chain(advertised)
            .find(|node| !exists(*node))
        {
            return Err(Error::UnknownNode {
                node,
                nodes: self.nodes,
            });
        }
        let mut known = vec![PLAIN.to_owned()];
        known.extend(self.listeners.iter().map(|listener| listener.name.clone()));
        match self
            .advertised
            .iter()
            .find(|(_, listener, _)| !known.contains(listener))
        {
            Some((_, name, _)) => Err(Error::UnknownListener {
                name: name.clone(),
                known,
            }),
            None => Ok(()),
        }
    }

    fn prepare(&self, id: i32, run: &RunFolder, controller_port: &Port) -> Result<Node> {
        let folder = run.path().join(format!("node-{id}"));
        fs::create_dir(&folder).context(|| format!("create the folder {}", folder.display()))?;
        let ports = (0..=self.listeners.len())
            .map(|_| Port::take())
            .collect::<Result<Vec<Port>>>()?;
        let node = Node::new(id, ports, Port::take()?, &folder);
        let numbers: Vec<u16> = node.ports.iter().map(Port::number).collect();
        let advertised = self.advertised.iter().filter(|(of, _, _)| *of == id);
        let advertised: Vec<(&str, &str)> = advertised
            .map(|(_, listener, address)| (listener.as_str(), address.as_str()))
            .collect();
        let properties = NodeProperties {
            id,
            nodes: self.nodes,
            isolates_controller: self.isolates_controller,
            data: &node.data,
            controller_port: controller_port.number(),
            zookeeper: self.older.is_some_and(OlderRelease::needs_zookeeper),
            ports: &numbers,
            listeners: &self.listeners,
            advertised: &advertised,
        };
        let for_this_node = self
            .properties
            .iter()
            .filter(|(of, _, _)| of.is_none_or(|of| of == id));
        let text =
            properties.text(for_this_node.map(|(_, key, value)| (key.as_str(), value.as_str())));
        fs::write(&node.properties, text)
            .context(|| format!("write {}", node.properties.display()))?;
        Ok(node)
    }
}

/// A running cluster. Dropping it kills every process and removes all data.
///
/// Methods come in groups: nodes (below), topics and offsets, [`produce`](Self::produce),
/// [`java_consume`](Self::java_consume), [`metric`](Self::metric), [`compact`](Self::compact),
/// [`tool`](Self::tool).
#[derive(Debug)]
pub struct Cluster {
    // Fields are dropped in this order, so the processes are killed before their files are removed.
    nodes: Vec<Node>,
    isolates_controller: bool,
    zookeeper: Option<Process>,
    kfake: Option<Kfake>,
    pub(crate) broker_jars: Jars,
    pub(crate) helper: Helper,
    pub(crate) jars: Jars,
    listeners: Vec<Listener>,
    jvm_options: Vec<String>,
    bootstrap_servers: String,
    pub(crate) run: RunFolder,
    controller_port: Port,
}

impl Cluster {
    /// Returns a builder for one node with Kafka's defaults, except that topics are not
    /// auto-created, a group's first rebalance is not delayed, and sizes suit a small machine.
    pub fn builder() -> Builder {
        Builder {
            id: DEFAULT_ID.into(),
            nodes: 1,
            isolates_controller: false,
            older: None,
            kfake: None,
            properties: Vec::new(),
            listeners: Vec::new(),
            advertised: Vec::new(),
            jvm_options: Vec::new(),
        }
    }

    /// The `PLAINTEXT` listeners of all brokers, as a value for `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// The address of a node's plain listener. It stays the same when the node is restarted.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownNode`].
    pub fn address(&self, node: i32) -> Result<SocketAddr> {
        Ok(self.node(node)?.plain_address())
    }

    /// The address of the controller listener, which speaks the Kafka protocol but is not a broker.
    pub fn controller_address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.controller_port.number()))
    }

    /// The address of a node's listener that was added with [`Builder::listener`]; `None` if there
    /// is none of this name.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownNode`].
    pub fn listener_address(&self, node: i32, name: &str) -> Result<Option<SocketAddr>> {
        let place = self
            .listeners
            .iter()
            .position(|listener| listener.name == name);
        let node = self.node(node)?;
        Ok(place.and_then(|place| node.address(place + 1)))
    }

    /// The log file of a node: what it wrote to stdout and stderr, restarts included.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownNode`].
    pub fn log(&self, node: i32) -> Result<&Path> {
        Ok(&self.node(node)?.log)
    }

    /// The log file of kfake; `None` if the cluster is Apache Kafka.
    pub fn kfake_log(&self) -> Option<&Path> {
        self.kfake.as_ref().map(|kfake| kfake.log.as_path())
    }

    /// The folder with a node's partitions (`log.dirs`), for tools that read segments.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownNode`].
    pub fn data(&self, node: i32) -> Result<&Path> {
        Ok(&self.node(node)?.data)
    }

    /// The ids of all processes that run for this cluster.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes
            .iter()
            .filter_map(Node::pid)
            .chain(self.zookeeper.as_ref().map(Process::pid))
            .chain(self.kfake.as_ref().map(|kfake| kfake.process.pid()))
            .chain([self.helper.pid()])
            .collect()
    }

    pub(crate) fn node(&self, id: i32) -> Result<&Node> {
        self.nodes
            .iter()
            .find(|node| node.id == id)
            .ok_or(Error::UnknownNode {
                node: id,
                nodes: self.nodes.len(),
            })
    }

    pub(crate) fn jvm_options(&self) -> &[String] {
        &self.jvm_options
    }

    fn format(&self, node: &Node, id: &str, older: Option<OlderRelease>) -> Result<()> {
        if older.is_some() {
            // The helper would write a metadata version that this broker does not know.
            let file = node.properties.to_string_lossy();
            let mut arguments = vec!["format", "-t", id, "-c", &file];
            arguments.extend((node.id == 1).then_some("--standalone"));
            arguments
                .extend((older == Some(OlderRelease::V4_1)).then_some("--feature=share.version=1"));
            let java = self.broker_jars.java();
            self.run_tool(java, "kafka.tools.StorageTool", &arguments)?;
            return Ok(());
        }
        let arguments = json!({
            "cluster_id": id,
            "properties": node.properties,
            // The metadata log starts with node 1 as its only voter (KIP-853).
            "standalone": node.id == 1,
        });
        // The first command also waits for the helper's JVM to start.
        self.helper.call::<String>(
            "format",
            &format!("node {}", node.id),
            arguments,
            START_STOP,
        )?;
        Ok(())
    }

    /// Waits until a node responds to requests and appears in the cluster's broker list.
    pub(crate) fn await_ready(&self, node: &Node) -> Result<()> {
        if self.isolates_controller && node.id == 1 {
            // It has no broker listener. The registration of the brokers shows that it is ready.
            return node.check_alive();
        }
        node.await_ready()?;
        let end = Instant::now() + START_STOP;
        loop {
            node.check_alive()?;
            let brokers: Vec<i32> = self.helper.call("brokers", "", json!({}), START_STOP)?;
            if brokers.contains(&node.id) {
                return Ok(());
            }
            if Instant::now() >= end {
                return Err(node.timeout(
                    "register",
                    format!("the cluster has the brokers {brokers:?}"),
                ));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            if let Some(log) = self.kfake_log() {
                eprintln!("the test failed; the end of kfake's log:\n{}\n", tail(log));
            }
            for node in &self.nodes {
                eprintln!(
                    "the test failed; the end of the log of node {}:\n{}\n",
                    node.id,
                    tail(&node.log)
                );
            }
        }
    }
}

fn addresses(nodes: &[Node]) -> String {
    let addresses: Vec<String> = nodes
        .iter()
        .map(|node| node.plain_address().to_string())
        .collect();
    addresses.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_for_an_unknown_node_or_listener_are_rejected() {
        let rejection = |builder: Builder| builder.check().unwrap_err().to_string();
        let builder = || Cluster::builder().nodes(2).listener("OUTSIDE", "SSL");
        assert!(
            builder()
                .node_property(2, "broker.rack", "r")
                .advertised(1, "OUTSIDE", "a:1")
                .check()
                .is_ok()
        );
        let no_node = "there is no node 3: the cluster has the nodes 1 to 2";
        assert_eq!(
            rejection(builder().node_property(3, "broker.rack", "r")),
            no_node
        );
        assert_eq!(
            rejection(builder().advertised(3, "OUTSIDE", "a:1")),
            no_node
        );
        let no_listener = "there is no listener INSIDE: the cluster has PLAINTEXT, OUTSIDE";
        assert_eq!(
            rejection(builder().advertised(1, "INSIDE", "a:1")),
            no_listener
        );
        assert!(matches!(
            builder().nodes(0).check(),
            Err(Error::UnknownNode { node: 1, nodes: 0 })
        ));
    }
}
