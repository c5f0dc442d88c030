//! The direction of dependencies between the workspace's crates, and between the processor's folders.

use std::fs;
use std::path::{Path, PathBuf};

/// Lowest first.
const LAYERS: [&[&str]; 8] = [
    &["kafka-types", "actor-kit", "manual-macro"],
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

#[test]
fn crates_depend_only_on_lower_layers() {
    for package in crate::names::packages() {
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

/// The folders of the processor, lowest first.
const FOLDERS: [&str; 6] = ["model", "shared", "attempt", "commit", "driver", "entry"];

/// The lines of a module and of its submodules, without comments.
fn code_of(module: &Path) -> Vec<String> {
    let source = fs::read_to_string(module.with_extension("rs")).unwrap();
    let lines = source
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("//"));
    let files = fs::read_dir(module)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    let modules = files.filter(|path| path.extension().is_some_and(|extension| extension == "rs"));
    let nested = modules.flat_map(|path| code_of(&path.with_extension("")));
    lines.map(str::to_owned).chain(nested).collect()
}

fn processor() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/processor")
}

#[test]
fn the_processors_folders_use_only_lower_folders() {
    assert_eq!(
        fs::read_dir(processor()).unwrap().count(),
        2 * FOLDERS.len()
    );
    for (index, folder) in FOLDERS.iter().enumerate() {
        let top = fs::read_to_string(processor().join(folder).with_extension("rs")).unwrap();
        assert!(
            !top.contains("super::"),
            "{folder}.rs must name the folder that it uses"
        );
        for line in code_of(&processor().join(folder)) {
            assert!(
                !line.contains("super::super"),
                "{folder} must name the folder that it uses: {line}"
            );
            for path in line.split("crate::processor::").skip(1) {
                let is_lower = FOLDERS[..=index]
                    .iter()
                    .any(|lower| path.starts_with(lower));
                assert!(
                    is_lower,
                    "{folder} may use only the folders below it: {line}"
                );
            }
        }
    }
}

#[test]
fn the_consumer_and_its_monitoring_do_not_use_the_processor() {
    for module in [
        "builder", "consumer", "handle", "health", "metrics", "reader",
    ] {
        for line in code_of(&processor().with_file_name(module)) {
            assert!(!line.contains("crate::processor"), "{module}: {line}");
        }
    }
}
