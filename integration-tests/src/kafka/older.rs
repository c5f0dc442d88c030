//! Brokers before Kafka 4.4. The Java client stays at 4.4.

use std::fs;
use std::path::Path;

use super::error::{Context, Result};
use super::jars::Jars;
use super::process::Process;

/// A release for [`Builder::older`](super::Builder::older).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OlderRelease {
    /// 2.1.1, with ZooKeeper.
    V2_1,
    /// 2.5.1, with ZooKeeper. It is the oldest release on which this client runs transactions.
    V2_5,
    /// 2.8.2, with ZooKeeper.
    V2_8,
    /// 3.5.2, with ZooKeeper. It is the last release whose leaders do not verify a transaction's
    /// partitions.
    V3_5,
    /// 3.9.1, with KRaft.
    V3_9,
    /// 3.9.1, with ZooKeeper.
    V3_9ZooKeeper,
    /// 4.1.1, with its preview of share groups enabled.
    V4_1,
    /// 4.2.0, the first release with complete share groups.
    V4_2,
    /// 4.3.2. It rejects a commit after its own abort with another code than 4.4.0 (KAFKA-20785).
    V4_3,
}

impl OlderRelease {
    pub(crate) fn jars(self) -> Result<Jars> {
        match self {
            Self::V2_1 => Jars::fetch_broker("2.1.1", "2.12"),
            Self::V2_5 => Jars::fetch_broker("2.5.1", "2.12"),
            Self::V2_8 => Jars::fetch_broker("2.8.2", "2.12"),
            Self::V3_5 => Jars::fetch_broker("3.5.2", "2.13"),
            Self::V3_9 | Self::V3_9ZooKeeper => Jars::fetch_broker("3.9.1", "2.12"),
            Self::V4_1 => Jars::fetch_broker("4.1.1", "2.13"),
            Self::V4_2 => Jars::fetch_broker("4.2.0", "2.13"),
            Self::V4_3 => Jars::fetch_broker("4.3.2", "2.13"),
        }
    }

    pub(crate) fn needs_zookeeper(self) -> bool {
        matches!(
            self,
            Self::V2_1 | Self::V2_5 | Self::V2_8 | Self::V3_5 | Self::V3_9ZooKeeper
        )
    }
}

/// Returns at once; the brokers retry until ZooKeeper is ready.
pub(crate) fn start_zookeeper(jars: &Jars, run: &Path, port: u16) -> Result<Process> {
    let (config, log) = (run.join("zookeeper.properties"), run.join("zookeeper.log"));
    let data = run.display();
    let text = format!(
        "dataDir={data}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
    );
    fs::write(&config, text).context(|| format!("write {}", config.display()))?;
    let mut java = jars.java();
    java.arg("-Dzookeeper.jmx.log4j.disable=true")
        .arg("org.apache.zookeeper.server.ZooKeeperServerMain")
        .arg(config);
    Process::spawn(&java, &log, &log)
}
