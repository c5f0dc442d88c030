//! Cargo features, configuration keys, metrics and command-line options. Each line of `names.txt` is one released name.
//!
//! At a release, `UPDATE_RELEASED=1 cargo test --test released_api` adds the new names. It never removes one.

use std::collections::BTreeSet;
use std::process::Command;
use std::{env, fs};

use serde_json::Value;

fn stdout(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The workspace's members, as `cargo metadata` describes them.
pub(crate) fn packages() -> Vec<Value> {
    let json = stdout(
        env!("CARGO"),
        &["metadata", "--no-deps", "--format-version=1"],
    );
    let metadata: Value = serde_json::from_str(&json).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

fn features(names: &mut BTreeSet<String>) {
    for package in packages() {
        let (name, features) = (package["name"].as_str().unwrap(), &package["features"]);
        for feature in features.as_object().unwrap().keys() {
            names.insert(format!("feature {name}/{feature}"));
        }
        for feature in features["default"].as_array().into_iter().flatten() {
            names.insert(format!(
                "feature {name}/{} by default",
                feature.as_str().unwrap()
            ));
        }
    }
}

/// Reads the generated reference pages, which the `documentation` tests compare with the code.
fn keys_and_metrics(names: &mut BTreeSet<String>) {
    names.extend(consumer_app::ConsumerConfig::keys().map(|key| format!("key {}", key.name())));
    for page in ["../docs/configuration.md", "../docs/metrics.md"] {
        let mut group = "";
        for line in fs::read_to_string(page).unwrap().lines() {
            if let Some(heading) = line.strip_prefix("## ") {
                group = heading.split([',', ' ']).next().unwrap();
            }
            let Some(row) = line.strip_prefix("| `") else {
                continue;
            };
            let cells: Vec<_> = row
                .split(" | ")
                .map(|cell| cell.trim_matches('`'))
                .collect();
            match cells[..] {
                [key, _, default, _, _] if page.ends_with("configuration.md") => {
                    names.extend([format!("key {key} = {default}")])
                }
                [name, tags, kind, _, _] => {
                    names.extend([format!("metric {group} {name} {kind} ({tags})")])
                }
                _ => {}
            }
        }
    }
}

fn options(names: &mut BTreeSet<String>) {
    for command in ["", "quickstart", "broker", "consume", "perf", "lag"] {
        let arguments: Vec<_> = command.split_whitespace().chain(["-h"]).collect();
        let help = stdout(env!("CARGO_BIN_EXE_consumer-app"), &arguments);
        // With long option names, clap puts each description on the next line.
        let help = help.replace("\n          ", "  ");
        for line in help
            .lines()
            .map(str::trim)
            .filter(|line| line.starts_with('-'))
        {
            let words = line
                .split_whitespace()
                .take_while(|word| word.starts_with('-'));
            let flags: Vec<_> = words.collect();
            let long = format!("option {command} {}", flags.last().unwrap());
            if let Some((_, values)) = line.split_once("[possible values: ") {
                let values = values.trim_end_matches(']').split(", ");
                names.extend(values.map(|value| format!("{long}={value}")));
            }
            names.extend([long, format!("option {command} {}", flags.join(" "))]);
        }
    }
}

#[test]
fn released_names_still_exist() {
    const FILE: &str = "tests/released_api/names.txt";
    let mut names = BTreeSet::new();
    features(&mut names);
    keys_and_metrics(&mut names);
    options(&mut names);

    let released = fs::read_to_string(FILE).unwrap();
    let missing: Vec<_> = released
        .lines()
        .filter(|name| !names.contains(*name))
        .collect();
    assert!(
        missing.is_empty(),
        "released, but now missing: {missing:#?}"
    );
    if env::var_os("UPDATE_RELEASED").is_some() {
        fs::write(FILE, Vec::from_iter(names).join("\n") + "\n").unwrap();
    }
}
