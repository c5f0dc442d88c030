//! Counts a process's instructions with Valgrind's callgrind, from [`start_counting`] until it exits. Virtual machines
//! often lack the CPU's own counters.

use std::path::PathBuf;
use std::process::{self, Command};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

/// Callgrind writes a part of the profile after this many basic blocks, so that the count is known while it grows.
const BLOCKS_PER_PART: u64 = 100_000_000;

/// The folder with one process's profile, which is kept beside this program for `callgrind_annotate`.
pub(crate) struct Profile(PathBuf);

impl Profile {
    pub(crate) fn create(name: &str) -> Result<Self> {
        let profiles = env::current_exe()?.with_file_name("scale-profiles");
        let folder = profiles.join(name);
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        Ok(Self(folder))
    }

    /// A command that runs `program` under callgrind.
    pub(crate) fn command(&self, program: &Command) -> Command {
        let file = self.0.join("callgrind.out");
        let mut command = Command::new("valgrind");
        command.args(["--quiet", "--tool=callgrind", "--instr-atstart=no"]);
        command.arg(format!("--dump-every-bb={BLOCKS_PER_PART}"));
        command.arg(format!("--callgrind-out-file={}", file.display()));
        command.arg(program.get_program()).args(program.get_args());
        command
    }

    /// The instructions in the parts that are written so far.
    pub(crate) fn instructions(&self) -> Result<u64> {
        let mut sum = 0;
        for part in fs::read_dir(&self.0)? {
            let text = fs::read(part?.path())?;
            sum += total(&String::from_utf8_lossy(&text)).unwrap_or(0);
        }
        Ok(sum)
    }
}

/// Switches on the instrumentation of this process. Until then it runs several times faster.
pub(crate) fn start_counting() -> Result<()> {
    let mut command = Command::new("vgdb");
    command.arg(format!("--pid={}", process::id()));
    let done = command.args(["instrumentation", "on"]).output();
    let done = done.context("run vgdb, which is a part of valgrind")?;
    let text = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{command:?}: {text}");
    Ok(())
}

/// The number in the last line of a complete part.
fn total(part: &str) -> Option<u64> {
    let (_, number) = part.rsplit_once("\ntotals:")?;
    number.trim().parse().ok()
}
