//! Builds the peer programs and their command lines.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use integration_tests::kafka::{Cluster, Jars};

use crate::peers::broker;
use crate::peers::peer::{Peer, Program};
use crate::peers::topic::{Topic, Workload};

/// The root of the peers workspace.
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers");

/// The built programs.
pub(crate) struct Programs {
    target: PathBuf,
    jars: Jars,
}

impl Programs {
    /// Builds the programs that `peers` need. Each is built separately, so that Cargo does not
    /// unify their dependencies' features.
    pub(crate) fn build(peers: &[&Peer]) -> Result<Self> {
        let programs = Self {
            target: Path::new(SOURCES).join("target"),
            jars: Jars::fetch()?,
        };
        fs::create_dir_all(programs.folder())?;
        let wanted: BTreeSet<Program> = peers.iter().map(|peer| peer.program).collect();
        for program in wanted {
            programs.build_one(program)?;
        }
        Ok(programs)
    }

    /// Builds only our program, from another checkout of this project and into that checkout's
    /// target folder.
    pub(crate) fn build_ours_in(checkout: &Path) -> Result<Self> {
        let sources = checkout.join("integration-tests/peers");
        let programs = Self {
            target: sources.join("target"),
            jars: Jars::fetch()?,
        };
        programs.cargo(&sources, "peer-ours")?;
        Ok(programs)
    }

    fn build_one(&self, program: Program) -> Result<()> {
        let cargo = |package| self.cargo(Path::new(SOURCES), package);
        match program {
            Program::Floor => cargo("peer-floor"),
            Program::Ours => cargo("peer-ours"),
            Program::Librdkafka => cargo("peer-librdkafka"),
            Program::Krafka => cargo("peer-krafka"),
            Program::Confluent => cargo("peer-confluent"),
            Program::Kacrab => cargo("peer-kacrab"),
            Program::Partitionline => cargo("peer-partitionline"),
            Program::Java => {
                let mut javac = Command::new("javac");
                javac.args(["--release", "25", "-d"]).arg(self.folder());
                javac.arg("-cp").arg(self.jars.folder().join("*"));
                let sources = ["java/Peer.java", "java/TimedPass.java"];
                javac.args(sources.map(|file| Path::new(SOURCES).join(file)));
                run(javac, "a JDK of version 25 or newer")
            }
            Program::Franz => {
                let mut go = Command::new("go");
                go.current_dir(Path::new(SOURCES).join("franz"));
                go.args(["build", "-o"]).arg(self.folder().join("franz"));
                go.arg(".");
                run(go, "Go 1.27 or newer")
            }
        }
    }

    fn cargo(&self, sources: &Path, package: &str) -> Result<()> {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let mut command = Command::new(cargo);
        command.args(["build", "--release", "--package", package]);
        command
            .arg("--manifest-path")
            .arg(sources.join("Cargo.toml"));
        command.arg("--target-dir").arg(&self.target);
        run(
            command,
            "Rust, and for librdkafka a C compiler, make and the OpenSSL headers",
        )
        .with_context(|| format!("build {package}"))
    }

    /// The output folder of the Java and Go programs.
    fn folder(&self) -> PathBuf {
        self.target.join("peers")
    }

    /// A peer's command, with the arguments that do not depend on the workload.
    pub(crate) fn launcher(&self, peer: &Peer, passes: usize) -> Result<Command> {
        let binary = |name: &str| Command::new(self.target.join("release").join(name));
        let mut command = match peer.program {
            Program::Floor => binary("peer-floor"),
            Program::Ours => binary("peer-ours"),
            Program::Librdkafka => binary("peer-librdkafka"),
            Program::Krafka => binary("peer-krafka"),
            Program::Confluent => binary("peer-confluent"),
            Program::Kacrab => binary("peer-kacrab"),
            Program::Partitionline => binary("peer-partitionline"),
            Program::Franz => Command::new(self.folder().join("franz")),
            Program::Java => {
                let classes = std::env::join_paths([self.folder(), self.jars.folder().join("*")])?;
                let mut java = Command::new("java");
                java.args(["-Xmx1g", "-XX:+UseSerialGC"]);
                java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
                java.arg("-cp").arg(classes).arg("Peer");
                java
            }
        };
        // Capturing a backtrace for each handled error would distort a client's CPU time.
        command.env_remove("RUST_BACKTRACE");
        command.env_remove("RUST_LIB_BACKTRACE");
        command.args(["--passes", &passes.to_string()]);
        command.args(["--limit", &LIMIT.to_string()]);
        if !peer.mode.is_empty() {
            command.args(["--mode", peer.mode]);
        }
        Ok(command)
    }

    /// The command with which a peer reads `records` records of the topic `name`, which has the
    /// shape of `topic`.
    pub(crate) fn command(
        &self,
        peer: &Peer,
        kafka: &Cluster,
        topic: &Topic,
        (name, records): (&str, u64),
        passes: usize,
    ) -> Result<Command> {
        let mut command = self.launcher(peer, passes)?;
        let Some(properties) = peer.properties(topic) else {
            bail!("{} does not read {}", peer.name, topic.name);
        };
        if topic.workload == Workload::Tls {
            let (address, ca) = broker::tls(kafka)?;
            command
                .args(["--bootstrap-server", &address, "--ca"])
                .arg(ca);
        } else {
            command.args(["--bootstrap-server", kafka.bootstrap_servers()]);
        }
        command.args(["--topic", name]);
        command.args(["--partitions", &topic.partitions.to_string()]);
        command.args(["--records", &records.to_string()]);
        for (key, value) in properties {
            command.args(["--set", &format!("{key}={value}")]);
        }
        Ok(command)
    }
}

/// The time limit of a pass, in seconds. The slowest takes 20 s on an idle machine.
pub(crate) const LIMIT: u64 = 180;

fn run(mut command: Command, needed: &str) -> Result<()> {
    let tool = command.get_program().to_string_lossy().into_owned();
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => bail!("{tool} failed ({status})"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!(
                "{tool} was not found: install {needed}, or leave out the peers that need it (--peers)"
            )
        }
        Err(error) => Err(error).context(tool),
    }
}
