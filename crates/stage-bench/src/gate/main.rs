//! Counts each stage's instructions under callgrind and compares them with `counts.toml`. A stage
//! fails if it exceeds its recorded count by more than 5 %. With `UPDATE_COUNTS=1` in the
//! environment, the program rewrites that file instead. See integration-tests/README.md.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};

mod log_end;
mod programs;
mod record;
mod verdict;

use record::{Record, Tools};

const UPDATE: &str = "UPDATE_COUNTS";

fn main() -> Result<ExitCode> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let workspace = package.ancestors().nth(2).context("the workspace")?;
    let path = package.join("counts.toml");
    let tools = Tools {
        rustc: programs::rustc_version()?,
        valgrind: callgrind_profile::version()?,
        target: format!("{}-{}", std::env::consts::ARCH, std::env::consts::OS),
    };
    let profiles = workspace.join("target/instruction-counts");
    let mut counted = Record::new(tools);
    let fetch = log_end::count(&profiles, &programs::build_command_line(package)?)?;
    for (suffix, count) in [
        ("", fetch.instructions),
        (", allocations", fetch.allocations),
    ] {
        let name = format!("{}{suffix}", log_end::NAME);
        println!("{name:<44} {count:>12}");
        counted.instructions.insert(name, count);
    }
    for program in programs::build(package)? {
        for stage in programs::stages(&program)? {
            let count = programs::count(&profiles, &program, &stage.name)?;
            let each = count as f64 / stage.count as f64;
            println!(
                "{:<44} {count:>12}  {each:>9.2} per {}",
                stage.name, stage.unit
            );
            counted.instructions.insert(stage.name, count);
        }
    }
    println!();
    if std::env::var_os(UPDATE).is_some_and(|value| value == "1") {
        counted.write(&path)?;
        println!("recorded in {}", path.display());
        return Ok(ExitCode::SUCCESS);
    }
    let recorded = Record::read(&path)?;
    let report = verdict::compare(&recorded, &counted);
    print!("{report}");
    Ok(if report.passes() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
