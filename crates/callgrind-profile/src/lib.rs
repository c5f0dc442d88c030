//! Counts a program's instructions with Valgrind's callgrind, which simulates the CPU. Virtual
//! machines often lack the CPU's own counters.

#![expect(clippy::missing_errors_doc, reason = "any error ends the measurement")]

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{self, Command};

use anyhow::{Context, Result, ensure};

/// With [`Span::FromStart`], callgrind writes a part of the profile after this many basic blocks,
/// so that the count is known while it grows.
const BLOCKS_PER_PART: u64 = 100_000_000;

const ALLOCATORS: [&str; 4] = [
    "cfn=malloc",
    "cfn=calloc",
    "cfn=realloc",
    "cfn=posix_memalign",
];

/// The instructions of a program that count.
#[derive(Clone, Copy, Debug)]
pub enum Span<'a> {
    /// All of them.
    Whole,
    /// Those within the function of this name.
    Function(&'a str),
    /// Those after the program has called [`start_counting`].
    FromStart,
}

/// What a program has used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Its instructions.
    pub instructions: u64,
    /// Its calls of the allocator.
    pub allocations: u64,
}

/// The folder with one process's profile, which is kept for `callgrind_annotate`.
#[derive(Debug)]
pub struct Profile(PathBuf);

impl Profile {
    /// Replaces the profile `name` in the folder `profiles`.
    pub fn create(profiles: &Path, name: &str) -> Result<Self> {
        let folder = profiles.join(name.replace(['/', ' '], "-"));
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        Ok(Self(folder))
    }

    /// A command that runs `program` under callgrind.
    pub fn command(&self, span: Span<'_>, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("valgrind");
        // The environment is stored on the stack, so its size would shift stack addresses and could
        // change the count.
        let kept = std::env::vars_os().filter(|(key, _)| key == "PATH" || key == "VALGRIND_LIB");
        command.env_clear().envs(kept);
        command.args(["--quiet", "--tool=callgrind", "--compress-strings=no"]);
        command.arg(format!(
            "--callgrind-out-file={}",
            self.0.join("callgrind.out").display()
        ));
        match span {
            Span::Whole => &mut command,
            Span::Function(name) => command.arg(format!("--toggle-collect={name}")),
            Span::FromStart => (command.arg("--instr-atstart=no"))
                .arg(format!("--dump-every-bb={BLOCKS_PER_PART}")),
        }
        .arg(program);
        command
    }

    /// The sum of the parts that are complete so far.
    pub fn cost(&self) -> Result<Cost> {
        let mut sum = Cost::default();
        for part in fs::read_dir(&self.0)? {
            let part = cost(&String::from_utf8_lossy(&fs::read(part?.path())?)).unwrap_or_default();
            sum.instructions += part.instructions;
            sum.allocations += part.allocations;
        }
        Ok(sum)
    }
}

/// The line `calls=COUNT POSITION` follows the line that names the called function, and the totals
/// end a part.
fn cost(part: &str) -> Option<Cost> {
    let number = |line: &str, prefix| {
        line.strip_prefix(prefix)?
            .split(' ')
            .next()?
            .parse::<u64>()
            .ok()
    };
    let pairs = part.lines().zip(part.lines().skip(1));
    let calls = pairs.filter(|(callee, _)| ALLOCATORS.contains(callee));
    Some(Cost {
        instructions: number(part.lines().next_back()?, "totals: ")?,
        allocations: calls.filter_map(|(_, line)| number(line, "calls=")).sum(),
    })
}

/// Switches on the instrumentation of this process. Until then it runs several times faster.
pub fn start_counting() -> Result<()> {
    let mut command = Command::new("vgdb");
    command.arg(format!("--pid={}", process::id()));
    let done = command.args(["instrumentation", "on"]).output();
    let done = done.context("run vgdb, which is a part of valgrind")?;
    let text = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "{command:?}: {text}");
    Ok(())
}

/// Valgrind's version, without its name: `3.19.0`.
pub fn version() -> Result<String> {
    let done = Command::new("valgrind").arg("--version").output();
    let done = done.context("cannot run valgrind, which counts the instructions; install it, as with `apt-get install valgrind`")?;
    let text = String::from_utf8_lossy(&done.stdout);
    let version = text.trim().strip_prefix("valgrind-");
    Ok(version
        .with_context(|| format!("valgrind --version printed {text:?}"))?
        .to_owned())
}

#[test]
fn allocations_are_the_calls_of_the_allocator_from_all_callers() {
    let part =
        "fn=a\ncfn=malloc\ncalls=3 0\n0 90\ncfn=free\ncalls=5 0\nfn=b\ncfn=realloc\ncalls=2 +7\n";
    assert_eq!(cost(part), None);
    let expected = Cost {
        instructions: 400,
        allocations: 5,
    };
    assert_eq!(cost(&format!("{part}totals: 400\n")), Some(expected));
}
