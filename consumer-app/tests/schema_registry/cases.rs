//! Runs each file of `cases/` through the command line. A file holds the registry's schemas, one
//! record and the right result.

use std::path::Path;
use std::process::{Command, Output};

use serde::Deserialize;
use serde_json::{Map, Value, json};
use test_broker::{ProducerRecord, TestBroker};

use crate::support::{Registry, output};

const TIGHT_LIMIT: &str = "ulimit -v 262144";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    registry: Vec<Registered>,
    /// The value with its framing.
    record: Vec<Piece>,
    #[serde(default)]
    args: Vec<String>,
    /// The limit for the process's address space. Such a case also runs under [`TIGHT_LIMIT`].
    memory_mib: Option<u32>,
    /// Any of these is right.
    expected: Vec<Outcome>,
}

#[derive(Deserialize)]
struct Registered {
    id: u32,
    /// Defaults to that of the topic's values.
    subject: Option<String>,
    context: Option<String>,
    /// The text, or the JSON that it holds.
    schema: Value,
    /// Further fields of the response.
    #[serde(flatten)]
    fields: Map<String, Value>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Piece {
    Hex(String),
    Repeated(String, usize),
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Json(Value),
    /// An object with at least these members.
    JsonHas(Map<String, Value>),
    /// An array of this length.
    Items(usize),
    /// Exit code 1, no output, and a message that contains this text.
    Error(String),
}

impl Piece {
    fn bytes(&self) -> Vec<u8> {
        let (hex, count) = match self {
            Self::Hex(hex) => (hex, 1),
            Self::Repeated(hex, count) => (hex, *count),
        };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        Vec::from_iter((0..hex.len()).step_by(2).map(byte)).repeat(count)
    }
}

impl Outcome {
    fn matches(&self, output: &Output) -> bool {
        let printed = || output.status.success().then_some(&output.stdout);
        let json = || serde_json::from_slice::<Value>(printed()?).ok();
        match self {
            Self::Json(expected) => json().as_ref() == Some(expected),
            Self::JsonHas(members) => {
                json().is_some_and(|json| members.iter().all(|(name, value)| json[name] == *value))
            }
            Self::Items(count) => printed()
                .and_then(|text| serde_json::from_slice::<Vec<serde::de::IgnoredAny>>(text).ok())
                .is_some_and(|items| items.len() == *count),
            Self::Error(text) => {
                let message = String::from_utf8_lossy(&output.stderr).to_lowercase();
                output.status.code() == Some(1)
                    && output.stdout.is_empty()
                    && message.contains(text)
            }
        }
    }
}

/// As in Confluent's registry, an id is found in any context through its subject, and otherwise
/// only in the default context.
fn serve(registry: &Registry, schemas: Vec<Registered>) {
    let routes = &mut registry.state().routes;
    routes.clear();
    for schema in schemas {
        let name = schema.subject.as_deref().unwrap_or("t-value");
        let subject = match &schema.context {
            Some(context) => format!(":{context}:{name}"),
            None => name.to_owned(),
        };
        let mut body = Value::Object(schema.fields);
        body["schema"] = match schema.schema {
            Value::String(text) => json!(text),
            other => json!(other.to_string()),
        };
        let by_id = format!("/schemas/ids/{}", schema.id);
        if schema.context.is_none() {
            routes.insert(by_id.clone(), body.clone());
        }
        body["subject"] = json!(subject);
        routes.insert(format!("{by_id}?subject={name}"), body.clone());
        routes.insert(format!("/subjects/{subject}/versions/1"), body);
    }
}

async fn run(path: &Path) -> Result<(), String> {
    let case: Case = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let registry = Registry::start();
    serve(&registry, case.registry);
    let broker = TestBroker::builder().start().await.unwrap();
    broker
        .create_topic_with("t", 1, [("max.message.bytes", "10000000")])
        .unwrap();
    let value = Vec::from_iter(case.record.iter().flat_map(Piece::bytes));
    broker
        .produce("t", 0, [ProducerRecord::new(value)])
        .unwrap();
    let limits = match case.memory_mib.filter(|_| cfg!(target_os = "linux")) {
        Some(mib) => vec![format!("ulimit -v {}", mib << 10), TIGHT_LIMIT.to_owned()],
        None => vec!["true".to_owned()],
    };
    for limit in limits {
        let mut command = Command::new("sh");
        command
            .env_remove("MALLOC_ARENA_MAX")
            .args(["-c", &format!("{limit} && exec \"$@\""), "sh"])
            .arg(env!("CARGO_BIN_EXE_consumer-app"))
            .args(["-C", "-b", &broker.bootstrap_servers(), "-t", "t", "-e"])
            .args(["-r", &registry.url, "-s", "value=avro"])
            .args(&case.args);
        let output = output(command).await;
        if !case.expected.iter().any(|right| right.matches(&output)) {
            return Err(format!(
                "{} ({limit}): expected {:?}, but got {}\n{:.300}\n{:.600}",
                path.display(),
                case.expected,
                output.status,
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr)
            ));
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_command_line_prints_the_right_result_of_each_case() {
    let files = std::fs::read_dir("tests/schema_registry/cases").unwrap();
    let paths = Vec::from_iter(files.map(|file| file.unwrap().path()));
    assert!(!paths.is_empty());
    let mut failures = Vec::new();
    for path in paths {
        failures.extend(run(&path).await.err());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
