//! A fault for each promise and guarantee, put into a copy of the product on purpose. A checker
//! that misses its fault proves nothing.
//!
//! All faults share one build, in which the variable `MUTATION` turns one of them on.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use self::Target::{Guarantee, Promise};

#[derive(Clone, Copy)]
enum Target {
    /// To save time, only the generated pairs with these values run.
    Promise(u8, &'static str),
    /// One of the producer's.
    Guarantee(u8),
}

impl Target {
    /// How the lines of its findings begin.
    fn label(self) -> String {
        match self {
            Promise(number, _) => format!("promise {number}, "),
            Guarantee(number) => format!("G{number}: "),
        }
    }
}

struct Mutation {
    breaks: Target,
    /// Relative to the workspace.
    file: &'static str,
    original: &'static str,
    /// `MUTATED` stands for the condition that this fault is on.
    replacement: &'static str,
}

const MUTATIONS: [Mutation; 17] = [
    // A record that meets an outage counts as finished.
    Mutation {
        breaks: Promise(1, "handler=SomeKeysDown"),
        file: "crates/processor-machine/src/scheduler.rs",
        original: "} else if outcome.is_finish() {",
        replacement: "} else if outcome.is_finish() || MUTATED && outcome == Outcome::Outage {",
    },
    // A new owner ignores the finished offsets in the commit metadata.
    Mutation {
        breaks: Promise(2, "handler=SomeKeysDown"),
        file: "consumer-app/src/processor/driver/takeover.rs",
        original: "if !has_deadline {",
        replacement: "if MUTATED { finished.ranges.clear(); } if !has_deadline {",
    },
    // A key's later records overtake one that is retried.
    Mutation {
        breaks: Promise(3, "handler=Flaky"),
        file: "consumer-app/src/processor/driver/intake.rs",
        original: "Order::Key => Some(",
        replacement: "Order::Key if MUTATED => None, Order::NonNullKey | Order::Key => Some(",
    },
    // A job ends when its own partitions are finished.
    Mutation {
        breaks: Promise(4, "topic=InputMissing"),
        file: "consumer-app/src/processor/driver/until_end.rs",
        original: "let is_complete = is_finished && obstacle.is_none();",
        replacement: "let is_complete = is_finished && (MUTATED || obstacle.is_none());",
    },
    // One record's backoff delays all calls.
    Mutation {
        breaks: Promise(5, "handler=RetryAfter"),
        file: "crates/processor-machine/src/scheduler/wait.rs",
        original: "self.route_wait(route).is_none() &&",
        replacement: "self.route_wait(route).is_none() && !(MUTATED && self.next_retry().is_some()) &&",
    },
    // The processor takes a hundred times its budget.
    Mutation {
        breaks: Promise(6, "load=SmallBudget"),
        file: "consumer-app/src/processor/shared.rs",
        original: "let bytes = consumer.config().buffer_memory();",
        replacement: "let bytes = consumer.config().buffer_memory() * if MUTATED { 100 } else { 1 };",
    },
    // The backoff exceeds its maximum.
    Mutation {
        breaks: Promise(7, "handler=AllDown"),
        file: "consumer-app/src/processor/model/settings.rs",
        original: "self.backoff = Some(Backoff {",
        replacement: "let (initial, max) = if MUTATED { (10 * max, 10 * max) } else { (initial, max) }; self.backoff = Some(Backoff {",
    },
    // The health never calls a record stuck.
    Mutation {
        breaks: Promise(8, "handler=Hang"),
        file: "consumer-app/src/health/partition.rs",
        original: "self.is_stuck.then(",
        replacement: "(self.is_stuck && !MUTATED).then(",
    },
    // A deadline begins a second after the admission.
    Mutation {
        breaks: Guarantee(1),
        file: "crates/producer-actor/src/machine/batch.rs",
        original: "admitted: now,",
        replacement: "admitted: now + std::time::Duration::from_secs((MUTATED).into()),",
    },
    // All runs of a batch get its first offset.
    Mutation {
        breaks: Guarantee(2),
        file: "crates/producer-actor/src/intake/machine.rs",
        original: "first.advanced(run.position)",
        replacement: "first.advanced(if MUTATED { 0 } else { run.position })",
    },
    // No batch is ever in doubt.
    Mutation {
        breaks: Guarantee(3),
        file: "crates/producer-actor/src/machine/pipeline.rs",
        original: "if !rejection.error.precedes_append() {",
        replacement: "if !rejection.error.precedes_append() && !MUTATED {",
    },
    // The parts of a rebuilt batch change places.
    Mutation {
        breaks: Guarantee(4),
        file: "crates/producer-actor/src/machine/queue.rs",
        original: "self.unsent.insert(index, new);",
        replacement: "self.unsent.insert(if MUTATED { 0 } else { index }, new);",
    },
    // A flush learns of no failure.
    Mutation {
        breaks: Guarantee(5),
        file: "crates/producer-actor/src/intake/machine.rs",
        original: "if self.tallies_failures {",
        replacement: "if self.tallies_failures && !MUTATED {",
    },
    // A byte is never released.
    Mutation {
        breaks: Guarantee(6),
        file: "crates/producer-actor/src/machine/writer/requests.rs",
        original: "self.held = 0;",
        replacement: "self.held = usize::from(MUTATED);",
    },
    // An oversized record fails its whole batch.
    Mutation {
        breaks: Guarantee(7),
        file: "crates/producer-actor/src/machine/writer/recovery.rs",
        original: "1 => Remedy::FailRecord,",
        replacement: "records if records == 1 || MUTATED => Remedy::FailRecord,",
    },
    // An abort does not rewind the consumer.
    Mutation {
        breaks: Guarantee(8),
        file: "consumer-app/src/producer/inputs.rs",
        original: ".filter(Read::is_assigned)",
        replacement: ".filter(|read| read.is_assigned() && !MUTATED)",
    },
    // The health names no problem.
    Mutation {
        breaks: Guarantee(9),
        file: "consumer-app/src/health/producer.rs",
        original: "Self::new(problems)",
        replacement: "Self::new(if MUTATED { Vec::new() } else { problems })",
    },
];

impl Mutation {
    fn path(&self) -> PathBuf {
        workspace().join(self.file)
    }
}

fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Copies the sources with all mutations. A file that would not change keeps its time, so that
/// Cargo reuses the previous build.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let name = entry.unwrap().file_name();
        let (source, copied) = (from.join(&name), to.join(&name));
        if source.is_dir() {
            if !["target", ".git", "node_modules"]
                .iter()
                .any(|skipped| name == *skipped)
            {
                copy(&source, &copied);
            }
            continue;
        }
        let mut content = fs::read(&source).unwrap();
        for mutation in MUTATIONS
            .iter()
            .filter(|mutation| mutation.path() == source)
        {
            let condition = format!(
                r#"std::env::var("MUTATION").is_ok_and(|on| on == "{}")"#,
                mutation.breaks.label()
            );
            let replacement = mutation.replacement.replace("MUTATED", &condition);
            content = String::from_utf8(content)
                .unwrap()
                .replace(mutation.original, &replacement)
                .into_bytes();
        }
        if fs::read(&copied).ok().as_ref() != Some(&content) {
            fs::write(&copied, content).unwrap();
        }
    }
}

#[test]
fn each_promise_has_a_mutation_that_still_applies() {
    let targets = (1..=8)
        .map(|number| Promise(number, ""))
        .chain((1..=9).map(Guarantee));
    for (target, mutation) in targets.zip(&MUTATIONS) {
        let source = fs::read_to_string(mutation.path()).unwrap();
        assert_eq!(
            (
                mutation.breaks.label(),
                source.matches(mutation.original).count()
            ),
            (target.label(), 1),
            "{}",
            mutation.original
        );
    }
}

/// Returns the path of the test program. Optimized code outweighs its build, as in `.ci/full`.
fn build(directory: &Path) -> PathBuf {
    copy(workspace(), &directory.join("source"));
    let output = Command::new(env!("CARGO"))
        .args(["test", "--locked", "--no-run", "--message-format=json"])
        .args([
            "-pintegration-tests",
            "--features=consumer-app/test-util",
            "--test=simulation",
        ])
        .args([
            "--config=profile.dev.opt-level=1",
            r#"--config=profile.dev.lto="off""#,
        ])
        .current_dir(directory.join("source"))
        .env("CARGO_TARGET_DIR", directory.join("target"))
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stdout)
    );
    let messages =
        serde_json::Deserializer::from_slice(&output.stdout).into_iter::<serde_json::Value>();
    let program = messages.map(Result::unwrap).find_map(|message| {
        let path = message["executable"].as_str()?;
        (message["target"]["name"] == "simulation").then(|| path.into())
    });
    program.unwrap()
}

#[test]
#[ignore = "builds a copy of the workspace; .ci/full matrix runs it"]
fn each_mutation_is_caught() {
    let program = build(&Path::new(env!("CARGO_TARGET_TMPDIR")).join("mutations"));
    for mutation in &MUTATIONS {
        let (test, within) = match mutation.breaks {
            Promise(_, within) => ("every_pair_of", within),
            Guarantee(_) => ("all_pairs", ""),
        };
        let label = mutation.breaks.label();
        let mut run = Command::new(&program)
            .args([test, "--ignored", "--nocapture"])
            .envs([
                ("MUTATION", &*label),
                ("WITHIN", within),
                ("NO_SHRINK", "1"),
            ])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(run.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        // The first finding suffices.
        let finding = lines.find(|line| line.starts_with(&label));
        run.kill().unwrap();
        run.wait().unwrap();
        println!(
            "{}",
            finding.unwrap_or_else(|| panic!("the mutation for {label}is not caught"))
        );
    }
}
