//! Cargo features, configuration keys, metrics, commands and their options, and the inspector's
//! routes and series. Each line of `names.txt` is one released name.
//!
//! At a release, `UPDATE_RELEASED=1 cargo test --test released_api` adds the new names. It never
//! removes one.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use consumer_app::config::KeyStatus;
use consumer_app::inspector::Inspector;
use consumer_app::processor::{BoxError, Delivery, Output};
use consumer_app::testing::{self, TestBroker};
use serde_json::Value;
use tokio::task::spawn_local;
use tokio::time::sleep;
use tower_service::Service;

/// A router cannot list its routes, so a new one is added here.
const ROUTES: [&str; 5] = [
    "/",
    "/health/live",
    "/health/ready",
    "/metrics",
    "/snapshot",
];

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
    // For some unset keys, the page shows the value that applies instead.
    for key in consumer_app::ConsumerConfig::keys() {
        if key.status() == KeyStatus::Supported && key.default_value().is_none() {
            names.insert(format!("key {} = none", key.name()));
        }
    }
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
                [key, default, _, _] if page.ends_with("configuration.md") => {
                    names.extend([format!("key {key} = {default}")])
                }
                [name, tags, kind, _, _] => {
                    // The page omits the tag that all metrics have.
                    let tags = format!("client-id, {tags}");
                    let tags = tags.trim_end_matches(", ");
                    names.extend([format!("metric {group} {name} {kind} ({tags})")])
                }
                _ => {}
            }
        }
    }
}

fn help(command: &str) -> String {
    let arguments: Vec<_> = command.split_whitespace().chain(["-h"]).collect();
    let help = stdout(env!("CARGO_BIN_EXE_consumer-app"), &arguments);
    // With long option names, clap puts each description on the next line.
    help.replace("\n          ", "  ")
}

fn commands(names: &mut BTreeSet<String>) {
    options("", names);
    let help = help("");
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    for command in lines.map_while(|line| line.split_whitespace().next()) {
        names.insert(format!("command {command}"));
        if command != "help" {
            options(command, names);
        }
    }
}

/// The items of a note such as `[possible values: text, json]`.
fn listed<'a>(line: &'a str, label: &str) -> impl Iterator<Item = &'a str> {
    let list = line
        .split_once(label)
        .and_then(|(_, rest)| rest.split_once(']'));
    list.into_iter().flat_map(|(items, _)| items.split(", "))
}

fn options(command: &str, names: &mut BTreeSet<String>) {
    let help = help(command);
    let lines = help.lines().map(str::trim);
    for line in lines.filter(|line| line.starts_with('-')) {
        let words = line.split_whitespace();
        let flags: Vec<_> = words.take_while(|word| word.starts_with('-')).collect();
        let long = format!("option {command} {}", flags.last().unwrap());
        let values = listed(line, "[possible values: ");
        names.extend(values.map(|value| format!("{long}={value}")));
        let aliases = listed(line, "[alias: ").chain(listed(line, "[aliases: "));
        names.extend(aliases.map(|alias| format!("option {command} {alias}")));
        names.extend([long, format!("option {command} {}", flags.join(" "))]);
    }
}

/// Requests each route from the inspector of an exactly-once processor, which has every kind of
/// processor series.
fn routes_and_series(names: &mut BTreeSet<String>) {
    testing::run(async {
        let broker = TestBroker::builder().topic("in", 1).topic("out", 1);
        let broker = broker.start_in_memory().unwrap();
        broker.produce("in", 0, ["record"]).unwrap();
        let processor = testing::builder(&broker).group_id("g").processor(["in"]);
        let processor = processor.local().exactly_once();
        let mut router: Router = Inspector::for_processor(processor.handle()).router();
        spawn_local(
            processor.run_transform(async |_: Delivery| Ok::<_, BoxError>([Output::to("out")])),
        );
        sleep(Duration::from_secs(10)).await;
        for route in ROUTES {
            let request = Request::get(route).body(Body::empty()).unwrap();
            let response = router.call(request).await.unwrap();
            if response.status().is_success() {
                names.insert(format!("route {route}"));
            }
            let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
            let lines = str::from_utf8(&body).unwrap().lines();
            let series = lines.filter_map(|line| line.strip_prefix("# TYPE "));
            names.extend(series.map(|series| format!("series {series}")));
        }
    });
}

#[test]
fn released_names_still_exist() {
    const FILE: &str = "tests/released_api/names.txt";
    let mut names = BTreeSet::new();
    features(&mut names);
    keys_and_metrics(&mut names);
    commands(&mut names);
    routes_and_series(&mut names);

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
