//! librdkafka's mock cluster, from the Python package `confluent-kafka`. The Java client cannot
//! connect to it, so librdkafka is the producer and the oracle.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::cache::{self, RunFolder};
use super::error::{Context, Result, tail};
use super::jars::output_of;
use super::node::START_STOP;
use super::process::Process;
use super::produce::Codec;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/brokers/librdkafka_mock.py");
const PYTHON: &str = "Python 3.15 with pip";
const LOG: &str = "mock.log";

/// Three mock brokers with their default settings. Dropping this kills their process.
#[derive(Debug)]
pub struct MockCluster {
    _process: Process,
    package: PathBuf,
    bootstrap_servers: String,
    run: RunFolder,
}

/// A record whose key, value and headers are text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct MockRecord {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The key.
    pub key: Option<String>,
    /// The value.
    pub value: Option<String>,
    /// Headers, in order.
    pub headers: Vec<(String, Option<String>)>,
}

impl MockCluster {
    /// The number of partitions of every topic.
    pub const PARTITIONS: i32 = 4;

    /// The version of `confluent-kafka` that produces and is the oracle. It contains librdkafka
    /// 2.16.0.
    pub const CURRENT: &str = "2.16.2";

    /// Starts the mock of this version of `confluent-kafka`, which the first call installs into the
    /// target folder.
    pub fn start(version: &str) -> Result<Self> {
        let package = install(Self::CURRENT, &[])?;
        // Every version has a wheel for this Python, and the mock needs only the wheel's C library.
        let mock = install(version, &["--python-version=3.11"])?;
        let run = RunFolder::create()?;
        let (out, log) = (run.path().join("mock.out"), run.path().join(LOG));
        let mut serve = script(&package);
        serve.arg("serve").arg(mock);
        let mut process = Process::spawn(&serve, &out, &log)?;
        let bootstrap_servers = process
            .first_line(&out, START_STOP)
            .context(|| format!("start the mock, whose log ends with:\n{}", tail(&log)))?;
        Ok(Self {
            _process: process,
            package,
            bootstrap_servers,
            run,
        })
    }

    /// The value for `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Creates the topic if necessary, and writes `count` records with distinct keys to each
    /// partition.
    pub fn produce(&self, topic: &str, codec: Codec, count: i64) -> Result<()> {
        let codec = format!("{codec:?}").to_lowercase();
        self.call("produce", &[topic, &codec, &count.to_string()])
            .map(drop)
    }

    /// The topic's records as librdkafka reads them, by partition and offset.
    pub fn records(&self, topic: &str) -> Result<Vec<MockRecord>> {
        self.query("records", &[topic])
    }

    /// The group's committed offsets as librdkafka reads them, by partition.
    pub fn committed(&self, topic: &str, group: &str) -> Result<BTreeMap<i32, i64>> {
        self.query("committed", &[topic, group])
    }

    fn query<T: DeserializeOwned>(&self, command: &str, arguments: &[&str]) -> Result<T> {
        serde_json::from_slice(&self.call(command, arguments)?)
            .map_err(io::Error::from)
            .context(|| format!("read the output of {command} {arguments:?}"))
    }

    fn call(&self, command: &str, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut script = script(&self.package);
        script.args([command, &self.bootstrap_servers]);
        output_of(script.args(arguments), "python3", PYTHON)
    }
}

impl Drop for MockCluster {
    fn drop(&mut self) {
        if thread::panicking() {
            let log = tail(&self.run.path().join(LOG));
            eprintln!("the test failed; the end of the mock's log:\n{log}\n");
        }
    }
}

/// Returns the folder with this version of `confluent-kafka`.
fn install(version: &str, options: &[&str]) -> Result<PathBuf> {
    let name = format!("confluent-kafka-{version}{}", options.concat());
    cache::once(&name, |folder| {
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--only-binary=:all:"]);
        pip.args(options).arg("--target").arg(folder);
        pip.arg(format!("confluent-kafka=={version}"));
        output_of(&mut pip, "python3", PYTHON).map(drop)
    })
}

/// The variable is set through `env`, because [`Process`] passes only arguments.
fn script(package: &Path) -> Command {
    let mut command = Command::new("env");
    command.arg(format!("PYTHONPATH={}", package.display()));
    command.args(["python3", SCRIPT]);
    command
}
