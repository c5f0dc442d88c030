//! Runs Valgrind's callgrind, which counts a program's instructions on a simulated CPU.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};

/// Runs callgrind, and keeps the profiles in a directory for `callgrind_annotate`.
pub(crate) struct Callgrind {
    profiles: PathBuf,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Cost {
    pub(crate) instructions: u64,
    pub(crate) allocations: u64,
}

/// Valgrind's version, without its name: `3.19.0`.
pub(crate) fn version() -> Result<String> {
    let text = Command::new("valgrind").arg("--version").output();
    let text = text.map_err(|error| {
        anyhow!(
            "instructions are counted by valgrind, which cannot be run here ({error}): install it, on Debian and Ubuntu with \
             `apt-get install valgrind`, or where you may not install, unpack it with `apt-get download valgrind && dpkg -x \
             valgrind_*.deb DIR`, put DIR/usr/bin into PATH and set VALGRIND_LIB=DIR/usr/libexec/valgrind"
        )
    })?;
    let text = String::from_utf8_lossy(&text.stdout);
    let version = text.trim().strip_prefix("valgrind-");
    Ok(version
        .with_context(|| format!("valgrind --version printed {text:?}"))?
        .to_owned())
}

impl Callgrind {
    pub(crate) fn new(profiles: &Path) -> Result<Self> {
        fs::create_dir_all(profiles).with_context(|| format!("create {}", profiles.display()))?;
        Ok(Self {
            profiles: profiles.to_owned(),
        })
    }

    fn profile(&self, name: &str) -> PathBuf {
        let file = self.profiles.join(name.replace(['/', ' '], "-"));
        file.with_extension("callgrind")
    }

    /// The command that writes the profile `name`, without the program to run.
    pub(crate) fn command(&self, name: &str) -> Command {
        let mut command = Command::new("valgrind");
        // The environment is stored on the stack, so its size would shift stack addresses and could change the count.
        command.env_clear();
        command.envs(
            ["PATH", "VALGRIND_LIB"]
                .iter()
                .filter_map(|&key| Some((key, std::env::var_os(key)?))),
        );
        command.args(["--tool=callgrind", "--compress-strings=no"]);
        command.arg(format!(
            "--callgrind-out-file={}",
            self.profile(name).display()
        ));
        command
    }

    /// The totals of the profile `name`.
    pub(crate) fn cost(&self, name: &str) -> Result<Cost> {
        let path = self.profile(name);
        let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        cost(&text)
            .with_context(|| format!("{} has no instructions or no allocations", path.display()))
    }

    /// Counts the instructions of one stage.
    pub(crate) fn count(&self, program: &Path, stage: &str) -> Result<u64> {
        let mut command = self.command(stage);
        command.arg(format!("--toggle-collect={}", stage_bench::WATCHED));
        command.arg(program).args([stage_bench::COUNT, stage]);
        let done = command
            .output()
            .with_context(|| format!("run {command:?}"))?;
        let text = String::from_utf8_lossy(&done.stderr);
        ensure!(
            done.status.success(),
            "{command:?}: {}\n{text}",
            done.status
        );
        let count = collected(&text)
            .with_context(|| format!("{command:?} did not print an instruction count:\n{text}"))?;
        ensure!(count > 0, "{command:?} did not see the stage begin");
        Ok(count)
    }
}

/// The number in `==123== Collected : 456`.
fn collected(text: &str) -> Option<u64> {
    let mut lines = text.lines();
    let number = lines.find_map(|line| line.split_once("Collected :"))?.1;
    number.trim().parse().ok()
}

/// In a profile, the line `calls=COUNT POSITION` follows the line that names the called function.
fn cost(profile: &str) -> Option<Cost> {
    const ALLOCATORS: [&str; 4] = [
        "cfn=malloc",
        "cfn=calloc",
        "cfn=realloc",
        "cfn=posix_memalign",
    ];
    let number = |line: &str, prefix| {
        line.strip_prefix(prefix)?
            .split(' ')
            .next()?
            .parse::<u64>()
            .ok()
    };
    let pairs = profile.lines().zip(profile.lines().skip(1));
    let calls = pairs.filter(|(callee, _)| ALLOCATORS.contains(callee));
    Some(Cost {
        instructions: profile.lines().find_map(|line| number(line, "totals: "))?,
        allocations: calls
            .filter_map(|(_, line)| number(line, "calls="))
            .reduce(u64::saturating_add)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocations_are_the_calls_of_the_allocator_from_all_callers() {
        let profile = "fn=a\ncfn=malloc\ncalls=3 0\n0 90\ncfn=free\ncalls=5 0\nfn=b\ncfn=realloc\ncalls=2 +7\ntotals: 400\n";
        let expected = Cost {
            instructions: 400,
            allocations: 5,
        };
        assert_eq!(cost(profile), Some(expected));
        assert_eq!(cost("totals: 400\n"), None);
    }

    #[test]
    fn the_count_is_parsed_from_callgrind_output() {
        let text = "==7== Events    : Ir\n==7== Collected : 1234\n==7== \n";
        assert_eq!(collected(text), Some(1234));
        assert_eq!(collected("==7== Events    : Ir\n"), None);
    }
}
