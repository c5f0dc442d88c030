//! A fault for each promise, put into a copy of the product on purpose. A checker that misses its fault proves nothing.
//!
//! All faults share one build, in which the variable `MUTATION` turns one of them on.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

struct Mutation {
    promise: u8,
    /// Relative to the workspace.
    file: &'static str,
    original: &'static str,
    /// `MUTATED` stands for the condition that this fault is on.
    replacement: &'static str,
    /// To save time, only the generated pairs with these values run.
    within: &'static str,
}

const MUTATIONS: [Mutation; 8] = [
    // A record that meets an outage counts as finished.
    Mutation {
        promise: 1,
        file: "processor-machine/src/scheduler.rs",
        original: "} else if outcome.is_finish() {",
        replacement: "} else if outcome.is_finish() || MUTATED && outcome == Outcome::Outage {",
        within: "handler=SomeKeysDown",
    },
    // A new owner ignores the finished offsets in the commit metadata.
    Mutation {
        promise: 2,
        file: "consumer-app/src/processor/driver/takeover.rs",
        original: "finished.failing_since.take_if(|_| !has_deadline);",
        replacement: "finished.failing_since.take_if(|_| !has_deadline); if MUTATED { finished.ranges.clear(); }",
        within: "handler=SomeKeysDown",
    },
    // A key's later records overtake one that is retried.
    Mutation {
        promise: 3,
        file: "consumer-app/src/processor/driver/intake.rs",
        original: "Order::Key => Some(",
        replacement: "Order::Key if MUTATED => None, Order::NonNullKey | Order::Key => Some(",
        within: "handler=Flaky",
    },
    // A job ends when its own partitions are finished.
    Mutation {
        promise: 4,
        file: "consumer-app/src/processor/driver/until_end.rs",
        original: "let is_complete = is_finished && obstacle.is_none();",
        replacement: "let is_complete = is_finished && (MUTATED || obstacle.is_none());",
        within: "topic=InputMissing",
    },
    // One record's backoff delays all calls.
    Mutation {
        promise: 5,
        file: "processor-machine/src/scheduler/wait.rs",
        original: "self.route_wait(route).is_none() &&",
        replacement: "self.route_wait(route).is_none() && !(MUTATED && self.next_retry().is_some()) &&",
        within: "handler=RetryAfter",
    },
    // The processor takes a hundred times its budget.
    Mutation {
        promise: 6,
        file: "consumer-app/src/processor/shared.rs",
        original: "let bytes = consumer.config().buffer_memory();",
        replacement: "let bytes = consumer.config().buffer_memory() * if MUTATED { 100 } else { 1 };",
        within: "load=SmallBudget",
    },
    // The backoff exceeds its maximum.
    Mutation {
        promise: 7,
        file: "consumer-app/src/processor/model/settings.rs",
        original: "self.backoff = Some(Backoff {",
        replacement: "let (initial, max) = if MUTATED { (10 * max, 10 * max) } else { (initial, max) }; self.backoff = Some(Backoff {",
        within: "handler=AllDown",
    },
    // The health never calls a record stuck.
    Mutation {
        promise: 8,
        file: "consumer-app/src/health/partition.rs",
        original: "self.is_stuck.then(",
        replacement: "(self.is_stuck && !MUTATED).then(",
        within: "handler=Hang",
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

/// Copies the sources with all mutations. A file that would not change keeps its time, so that Cargo reuses the previous build.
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
                mutation.promise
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
    for (promise, mutation) in (1..).zip(&MUTATIONS) {
        let source = fs::read_to_string(mutation.path()).unwrap();
        assert_eq!(
            (mutation.promise, source.matches(mutation.original).count()),
            (promise, 1),
            "{}",
            mutation.original
        );
    }
}

#[test]
#[ignore = "builds a copy of the workspace; .ci/full matrix runs it"]
fn each_mutation_is_caught() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("mutations");
    copy(workspace(), &directory.join("source"));
    for mutation in &MUTATIONS {
        let output = Command::new(env!("CARGO"))
            .args([
                "test",
                "--workspace",
                "--locked",
                "--test=simulation",
                "every_pair_of",
                "--",
                "--ignored",
            ])
            .current_dir(directory.join("source"))
            .env("CARGO_TARGET_DIR", directory.join("target"))
            .env("MUTATION", mutation.promise.to_string())
            .env("WITHIN", mutation.within)
            .output()
            .unwrap();
        let (report, start) = (
            String::from_utf8_lossy(&output.stdout),
            format!("promise {}, ", mutation.promise),
        );
        let Some(finding) = report.lines().find(|line| line.starts_with(&start)) else {
            panic!(
                "the mutation for {start}is not caught:\n{report}{}",
                String::from_utf8_lossy(&output.stderr)
            );
        };
        println!("{finding}");
    }
}
