//! The direction of dependencies between the workspace's crates, the modules of `consumer-app`, and
//! the processor's folders.

mod imports;

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use self::imports::{Import, Root};

/// Lowest first.
const LAYERS: [&[&str]; 8] = [
    &[
        "kafka-types",
        "actor-kit",
        "manual-macro",
        "callgrind-profile",
    ],
    &["kafka-wire", "record-batch", "schema-registry"],
    &["buffer-actor", "test-broker", "kafka-auth"],
    &["metadata-actor", "consumer-config"],
    &[
        "session-actor",
        "coordinator-actor",
        "producer-actor",
        "share-actor",
    ],
    &["fetch-actor", "processor-machine"],
    &["consumer-app"],
    &["integration-tests", "stage-bench", "test-features"],
];

fn layer(name: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&name))
}

/// The workspace's members, as `cargo metadata` describes them.
fn packages() -> Vec<Value> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--format-version=1"]);
    let output = cargo.output().unwrap();
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

#[test]
fn crates_depend_only_on_lower_layers() {
    for package in packages() {
        let from = package["name"].as_str().unwrap();
        assert!(layer(from).is_some(), "add {from} to LAYERS");
        for dependency in package["dependencies"].as_array().unwrap() {
            let to = dependency["name"].as_str().unwrap();
            let allowed = match (from, to) {
                _ if dependency["kind"] == "dev" => true,
                ("buffer-actor" | "test-broker", "kafka-wire") => false,
                ("kafka-types" | "kafka-wire" | "record-batch", "actix" | "actor-kit") => false,
                _ => layer(to) < layer(from),
            };
            assert!(allowed, "{from} must not depend on {to}");
        }
    }
}

/// The layers of `consumer-app` with their top-level modules, lowest first.
const MODULES: [(&str, &[&str]); 6] = [
    (
        "model",
        &[
            "auth",
            "backlog",
            "config",
            "connect",
            "counters",
            "decode",
            "error",
            "message",
            "output",
            "producer_keys",
            "records",
            "reports",
            "sasl",
            "status",
            "stream_signals",
            "topic_name",
            "wall_clock",
        ],
    ),
    ("runtime", &["facade", "signal"]),
    ("monitoring", &["health", "metrics", "telemetry"]),
    (
        "clients",
        &[
            "admin", "builder", "consumer", "gap", "group", "handle", "producer", "reader",
            "share", "streams",
        ],
    ),
    ("processor", &["processor", "schema"]),
    ("tools", &["check", "inspector", "testing"]),
];

fn module_layer(name: &str) -> usize {
    let layer = MODULES
        .iter()
        .position(|(_, modules)| modules.contains(&name));
    layer.unwrap_or_else(|| panic!("add {name} to MODULES"))
}

#[test]
fn each_module_is_in_one_layer() {
    let mut listed = MODULES.map(|(_, modules)| modules).concat();
    let mut declared = Root::read().modules;
    listed.sort_unstable();
    declared.sort_unstable();
    assert_eq!(listed, declared, "MODULES must list the modules of lib.rs");
}

#[test]
fn no_module_imports_from_a_higher_layer() {
    for Import { from, to } in Root::read().imports() {
        let (own, other) = (module_layer(&from[0]), module_layer(&to[0]));
        assert!(
            other <= own,
            "{} ({}) must not import {} ({}); move what both need to the lower layer",
            from.join("::"),
            MODULES[own].0,
            to.join("::"),
            MODULES[other].0
        );
    }
}

#[test]
fn the_top_level_modules_form_no_cycle() {
    let imports = Root::read().imports();
    let edges = imports
        .iter()
        .map(|import| (&import.from[0], &import.to[0]));
    let mut edges: BTreeSet<_> = edges.filter(|(from, to)| from != to).collect();
    // An edge of a cycle has another edge before it and after it.
    while !edges.is_empty() {
        let (importers, imported): (BTreeSet<_>, BTreeSet<_>) = edges.iter().copied().unzip();
        let before = edges.len();
        edges.retain(|(from, to)| imported.contains(from) && importers.contains(to));
        assert!(
            edges.len() < before,
            "these imports form a cycle: {edges:?}"
        );
    }
}

/// The folders of the processor, lowest first.
const FOLDERS: [&str; 6] = ["model", "shared", "attempt", "commit", "driver", "entry"];

#[test]
fn the_processors_folders_use_only_lower_folders() {
    let processor = concat!(env!("CARGO_MANIFEST_DIR"), "/src/processor");
    assert_eq!(
        std::fs::read_dir(processor).unwrap().count(),
        2 * FOLDERS.len()
    );
    // `processor.rs` re-exports from all folders, so it is above them.
    let rank = |path: &[String]| {
        let folder = path
            .get(1)
            .and_then(|name| FOLDERS.iter().position(|folder| folder == name));
        folder.unwrap_or(FOLDERS.len())
    };
    for Import { from, to } in Root::read().imports() {
        if from[0] == "processor" && to[0] == "processor" {
            assert!(
                rank(&to) <= rank(&from),
                "{} may use only the folders below it, by name: {}",
                from.join("::"),
                to.join("::")
            );
        }
    }
}
