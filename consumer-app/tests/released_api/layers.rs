//! The direction of dependencies between the workspace's crates.

/// Lowest first.
const LAYERS: [&[&str]; 8] = [
    &["kafka-types", "actor-kit"],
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
    &["integration-tests", "stage-bench"],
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
