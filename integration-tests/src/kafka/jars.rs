//! The jars of Apache Kafka and the compiled helper.

use std::ffi::OsString;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::cache;
use super::error::{Context, Error, Result, last_lines};

/// The folder with `pom.xml` and the helper's sources.
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/java");

/// JVM options for short-lived programs, for which the optimizing JIT compiler costs more than it
/// saves.
pub(crate) const LIGHT: [&str; 3] = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

/// Apache Kafka as a class path.
#[derive(Clone, Debug)]
pub struct Jars {
    folder: PathBuf,
    class_path: OsString,
}

impl Jars {
    /// Returns the jars listed in `java/pom.xml` and the compiled helper. The first call downloads
    /// them with Maven and runs javac; later calls use the cache in the target folder. Several
    /// processes may call this concurrently.
    ///
    /// # Errors
    ///
    /// [`Error::MissingTool`] names what to install; [`Error::Fetch`] and [`Error::Compile`] carry
    /// the program's output.
    pub fn fetch() -> Result<Self> {
        let folder = kafka()?;
        Self::of(&classes(&folder)?, folder)
    }

    /// Returns the helper with the Java client 3.9.1 instead of Apache Kafka 4.4.0. Only classes
    /// that use the API common to both versions work with it.
    ///
    /// # Errors
    ///
    /// As [`fetch`](Self::fetch).
    pub fn fetch_client_3_9() -> Result<Self> {
        let client = dependencies("client-3.9.1/pom.xml", &[])?;
        Self::of(&classes(&kafka()?)?, client)
    }

    /// parallel-consumer 0.5.3.3 with the Java client that it depends on, and the class
    /// `ProcessorLab`.
    ///
    /// # Errors
    ///
    /// As [`fetch`](Self::fetch).
    pub fn fetch_parallel_consumer() -> Result<Self> {
        let jars = dependencies("parallel-consumer/pom.xml", &[])?;
        Self::with_lab(
            jars,
            &["timed/Timed.java", "parallel-consumer/ProcessorLab.java"],
        )
    }

    /// The Java client 4.4.0 with Java Avro 1.12.2, and the class `AvroLab`.
    ///
    /// # Errors
    ///
    /// As [`fetch`](Self::fetch).
    pub fn fetch_avro() -> Result<Self> {
        Self::with_lab(
            dependencies("avro/pom.xml", &[])?,
            &["timed/Timed.java", "avro/AvroLab.java"],
        )
    }

    fn with_lab(jars: PathBuf, sources: &[&str]) -> Result<Self> {
        let sources = Vec::from_iter(sources.iter().map(|name| Path::new(SOURCES).join(name)));
        Self::of(&compiled(&sources, &jars)?, jars)
    }

    pub(crate) fn fetch_broker(version: &str, scala: &str) -> Result<Self> {
        let broker = dependencies(
            "older-broker/pom.xml",
            &[&format!("-Dkafka={version}"), &format!("-Dscala={scala}")],
        )?;
        Self::of(&classes(&kafka()?)?, broker)
    }

    fn of(classes: &Path, folder: PathBuf) -> Result<Self> {
        let class_path = std::env::join_paths([classes, &folder.join("*")])
            .map_err(io::Error::other)
            .context(|| format!("make a class path of {}", folder.display()))?;
        Ok(Self { folder, class_path })
    }

    /// The folder that holds the jars.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// A command that runs `java` with the jars on the class path and a heap of at most 512 MiB;
    /// the caller adds options (a later one wins over an earlier one), the main class and its
    /// arguments.
    pub fn java(&self) -> Command {
        let mut command = Command::new("java");
        command.args(LIGHT).arg("-cp").arg(&self.class_path);
        command
    }
}

/// Runs a program to completion, or reports that it is not installed.
fn run(
    command: &mut Command,
    tool: &'static str,
    install: &'static str,
) -> Result<std::process::Output> {
    command
        .output()
        .map_err(|source| not_started(source, tool, install))
}

/// Like [`run`], and requires success. Returns the program's stdout.
pub(crate) fn output_of(
    command: &mut Command,
    tool: &'static str,
    install: &'static str,
) -> Result<Vec<u8>> {
    let output = run(command, tool, install)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(Error::Tool {
        tool: format!("{command:?}"),
        status: output.status,
        stderr: last_lines(&output.stderr),
    })
}

/// The error for a program that cannot be started.
pub(crate) fn not_started(source: io::Error, tool: &'static str, install: &'static str) -> Error {
    if source.kind() == io::ErrorKind::NotFound {
        Error::MissingTool { tool, install }
    } else {
        Error::Io {
            what: format!("start {tool}"),
            source,
        }
    }
}

/// The package that provides `java` and `javac`.
pub(crate) const JDK: &str = "a JDK of version 25 or newer (Debian: openjdk-25-jdk-headless)";

/// The folder with the jars of Apache Kafka 4.4.0.
fn kafka() -> Result<PathBuf> {
    dependencies("pom.xml", &[])
}

/// The folder with the compiled helper.
fn classes(kafka: &Path) -> Result<PathBuf> {
    compiled(&sources()?, kafka)
}

fn compiled(sources: &[PathBuf], jars: &Path) -> Result<PathBuf> {
    cache::once(&format!("classes-{}", digest(sources)?), |classes| {
        compile(sources, &jars.join("*"), classes)
    })
}

/// The folder with the jars that a `pom.xml` names.
pub(crate) fn dependencies(pom: &str, options: &[&str]) -> Result<PathBuf> {
    let pom: &Path = &Path::new(SOURCES).join(pom);
    let name = format!("jars-{}{}", digest(&[pom.to_owned()])?, options.concat());
    cache::once(&name, |folder| copy_dependencies(pom, options, folder))
}

fn copy_dependencies(pom: &Path, options: &[&str], folder: &Path) -> Result<()> {
    let mut maven = Command::new("mvn");
    maven
        .args(["--quiet", "--batch-mode", "--file"])
        .arg(pom)
        .args(options)
        .arg("dependency:copy-dependencies");
    maven.arg(format!("-DoutputDirectory={}", folder.display()));
    let output = run(&mut maven, "mvn", "Apache Maven 3.10 or newer")?;
    if output.status.success() {
        return Ok(());
    }
    Err(Error::Fetch {
        status: output.status,
        output: last_lines(&[output.stdout, output.stderr].concat()),
    })
}

fn sources() -> Result<Vec<PathBuf>> {
    let reading = || format!("read the folder {SOURCES}");
    let mut sources = Vec::new();
    for entry in fs::read_dir(SOURCES).context(reading)? {
        let path = entry.context(reading)?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "java")
        {
            sources.push(path);
        }
    }
    sources.sort();
    Ok(sources)
}

fn compile(sources: &[PathBuf], jars: &Path, classes: &Path) -> Result<()> {
    let mut javac = Command::new("javac");
    javac
        .args(["--release", "25", "-proc:none", "-d"])
        .arg(classes)
        .arg("-cp")
        .arg(jars)
        .args(sources);
    let output = run(&mut javac, "javac", JDK)?;
    if output.status.success() {
        return Ok(());
    }
    Err(Error::Compile {
        status: output.status,
        output: last_lines(&[output.stdout, output.stderr].concat()),
    })
}

/// Hashes the files' names and contents, so that any change results in a new cache entry.
pub(crate) fn digest(files: &[PathBuf]) -> Result<String> {
    let mut hasher = DefaultHasher::new();
    for file in files {
        file.file_name().hash(&mut hasher);
        fs::read(file)
            .context(|| format!("read {}", file.display()))?
            .hash(&mut hasher);
    }
    Ok(format!("{:016x}", hasher.finish()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_tool_is_named_with_what_to_install() {
        let missing = run(
            &mut Command::new("no-such-program-of-kafka"),
            "mvn",
            "Apache Maven",
        )
        .unwrap_err();
        assert!(
            matches!(missing, Error::MissingTool { tool: "mvn", .. }),
            "{missing}"
        );
        assert!(
            missing.to_string().contains("install Apache Maven"),
            "{missing}"
        );
    }

    #[test]
    fn a_compile_error_includes_the_javac_output() -> Result<()> {
        let folder = cache::folder()?.join(format!("test-compile-{}", std::process::id()));
        cache::create(&folder)?;
        let source = folder.join("Wrong.java");
        fs::write(&source, "class Wrong { int x = \"text\"; }").context(|| "write".into())?;
        let error = compile(&[source], Path::new("nothing"), &folder).unwrap_err();
        cache::remove(&folder)?;
        assert!(error.to_string().contains("incompatible types"), "{error}");
        Ok(())
    }
}
