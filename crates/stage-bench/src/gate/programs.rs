//! Builds the benchmark programs as users build the library, and lists and counts their stages.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use callgrind_profile::{Profile, Span};
use serde::Deserialize;

/// A stage, as a benchmark program lists it.
pub(crate) struct Stage {
    pub(crate) name: String,
    /// The number of units that the stage processes, such as records.
    pub(crate) count: u64,
    pub(crate) unit: String,
}

/// One of Cargo's JSON messages. Only those about built artifacts have an executable.
#[derive(Deserialize)]
struct Message {
    target: Option<Target>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    kind: Vec<String>,
}

/// The compiler's version, without its name: `1.95.0 (59807616e 2026-04-14)`.
pub(crate) fn rustc_version() -> Result<String> {
    let text = output(Command::new("rustc").arg("--version"))?;
    Ok(text.trim().trim_start_matches("rustc ").to_owned())
}

/// Builds this package's benchmarks with the `bench` profile, which is optimized like `release`.
pub(crate) fn build(package: &Path) -> Result<Vec<PathBuf>> {
    executables(
        package,
        "bench --no-run --benches --features schemas",
        "bench",
    )
}

/// Builds the command line with the profile of the published benchmarks.
pub(crate) fn build_command_line(package: &Path) -> Result<PathBuf> {
    let arguments = "build --profile dist -p consumer-app --no-default-features --features cli";
    Ok(executables(package, arguments, "bin")?.remove(0))
}

/// Runs Cargo, and returns its programs of one kind of target, of which there is at least one.
fn executables(package: &Path, arguments: &str, kind: &str) -> Result<Vec<PathBuf>> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(package);
    cargo.args(arguments.split(' ')).arg("--locked");
    cargo.args(["--message-format", "json-render-diagnostics"]);
    let mut programs = Vec::new();
    for line in output(&mut cargo)?.lines() {
        let message: Message = serde_json::from_str(line).context("a message of cargo")?;
        let is_wanted = |target: Target| target.kind.iter().any(|own| own == kind);
        if let (Some(true), Some(program)) = (message.target.map(is_wanted), message.executable) {
            programs.push(program);
        }
    }
    programs.sort();
    ensure!(!programs.is_empty(), "cargo has built no {kind} program");
    Ok(programs)
}

/// Lists a program's stages.
pub(crate) fn stages(program: &Path) -> Result<Vec<Stage>> {
    let listed = output(Command::new(program).arg(stage_bench::LIST))?;
    let stages: Vec<Stage> = listed.lines().map(stage).collect::<Result<_>>()?;
    ensure!(!stages.is_empty(), "{} has no stage", program.display());
    Ok(stages)
}

/// Counts the instructions of one stage.
pub(crate) fn count(profiles: &Path, program: &Path, stage: &str) -> Result<u64> {
    let profile = Profile::create(profiles, stage)?;
    let mut command = profile.command(Span::Function(stage_bench::WATCHED), program);
    output(command.args([stage_bench::COUNT, stage]))?;
    let count = profile.cost()?.instructions;
    ensure!(count > 0, "{command:?} did not see the stage begin");
    Ok(count)
}

fn stage(line: &str) -> Result<Stage> {
    let fields: Vec<&str> = line.split('\t').collect();
    let [name, count, unit] = fields[..] else {
        anyhow::bail!("a stage is NAME, COUNT, UNIT: {line:?}");
    };
    Ok(Stage {
        name: name.to_owned(),
        count: count
            .parse()
            .with_context(|| format!("a count: {line:?}"))?,
        unit: unit.to_owned(),
    })
}

/// Runs a command that must succeed, and returns its standard output.
fn output(command: &mut Command) -> Result<String> {
    let done = command.stderr(Stdio::inherit()).output();
    let done = done.with_context(|| format!("run {command:?}"))?;
    ensure!(done.status.success(), "{command:?}: {}", done.status);
    String::from_utf8(done.stdout).with_context(|| format!("the output of {command:?}"))
}
