//! Compares the options and events of our program with those of the Java tools.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use integration_tests::kafka::{Codec, ExplicitRecord, Process};
use serde_json::Value;

use crate::clients::{Client, Tool};
use crate::run::{LIMIT, Run, wait};

/// Our program's help lists every option that the Java tool's help does.
pub(crate) fn options(tool: Tool) -> Result<()> {
    let options_of = |client: Client| -> Result<BTreeSet<String>> {
        let help = String::from_utf8(client.command(tool)?.arg("--help").output()?.stdout)?;
        // Java wraps its descriptions within options, so only the usage lines are read.
        let lines = help.lines();
        let lines = lines.take_while(|line| client != Client::Java || !line.is_empty());
        let words = lines.flat_map(|line| line.split([' ', '[', ']', ',']));
        Ok(words
            .filter(|word| word.starts_with("--"))
            .map(str::to_owned)
            .collect())
    };
    let (java, ours) = (options_of(Client::Java)?, options_of(Client::Ours)?);
    ensure!(
        java.contains("--bootstrap-server"),
        "Java's options are {java:?}"
    );
    let missing = Vec::from_iter(java.difference(&ours));
    ensure!(missing.is_empty(), "our program lacks {missing:?}");
    Ok(())
}

/// A command line, for which both programs must print the same events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison {
    pub(crate) name: &'static str,
    tool: Tool,
    options: &'static str,
    /// The event after which the program receives SIGTERM; `None` if it must end without a signal.
    last: Option<&'static str>,
}

const fn consumer(
    name: &'static str,
    options: &'static str,
    last: Option<&'static str>,
) -> Comparison {
    Comparison {
        name,
        tool: Tool::Consumer,
        options,
        last,
    }
}

const fn share(
    name: &'static str,
    options: &'static str,
    last: Option<&'static str>,
) -> Comparison {
    Comparison {
        name,
        tool: Tool::ShareConsumer,
        options,
        last,
    }
}

const COMMITTED: Option<&str> = Some("offsets_committed");
const ACKNOWLEDGED: Option<&str> = Some("offsets_acknowledged");

pub(crate) const COMPARISONS: [Comparison; 9] = [
    consumer(
        "classic",
        "--verbose --session-timeout 30000 --close-timeout 20000",
        COMMITTED,
    ),
    consumer("consumer", "--verbose --group-protocol CONSUMER", COMMITTED),
    consumer(
        "autocommit",
        "--enable-autocommit --max-messages -1",
        Some("records_consumed"),
    ),
    consumer("max_messages", "--verbose --max-messages 3", None),
    consumer("fatal_error", "--reset-policy none", None),
    share("share_auto", "--verbose", ACKNOWLEDGED),
    share("share_async", "--acknowledgement-mode async", ACKNOWLEDGED),
    share(
        "share_max_messages",
        "--acknowledgement-mode sync --max-messages 5",
        None,
    ),
    share(
        "share_pattern",
        "--acknowledgement-mode sync --ack-pattern accept,reject",
        ACKNOWLEDGED,
    ),
];

/// Both programs read one batch of five records, and print the same events apart from their
/// timestamps.
pub(crate) fn events(run: &Run, comparison: Comparison) -> Result<()> {
    run.create_topic(1)?;
    let record = |key: Option<&[u8]>, value: Option<&[u8]>| ExplicitRecord {
        key: key.map(Vec::from),
        value: value.map(Vec::from),
        ..ExplicitRecord::default()
    };
    let records = [
        record(Some(b"key"), Some(b"value")),
        record(None, Some("\"größe\"\n".as_bytes())),
        record(Some(b""), None),
        record(Some(b"\xff"), Some(b"")),
        record(None, None),
    ];
    run.kafka()
        .produce_records(&run.name, Codec::None, &records)?;
    let java = events_of(run, Client::Java, comparison)?;
    let ours = events_of(run, Client::Ours, comparison)?;
    let text = |events: &[Value]| Vec::from_iter(events.iter().map(Value::to_string)).join("\n");
    ensure!(java.len() > 2, "Java printed only\n{}", text(&java));
    ensure!(
        ours == java,
        "ours printed\n{}\nand Java\n{}",
        text(&ours),
        text(&java)
    );
    Ok(())
}

fn events_of(run: &Run, client: Client, comparison: Comparison) -> Result<Vec<Value>> {
    let group = format!("{}-{client:?}", run.name);
    let output = run.folder.join(format!("{client:?}.json"));
    let mut command = client.command_for(comparison.tool, run)?;
    command
        .args(["--group-id", &group])
        .args(comparison.options.split(' '));
    if matches!(comparison.tool, Tool::ShareConsumer) {
        command.args(["--offset-reset-strategy", "earliest"]);
    }
    let mut process = Process::spawn(&command, &output, &output.with_extension("log"))?;
    if let Some(last) = comparison.last {
        wait(format_args!("{last} from {client:?}"), || {
            Ok(fs::read_to_string(&output)?.contains(last))
        })?;
        process.signal("TERM")?;
    }
    process
        .wait(LIMIT)?
        .with_context(|| format!("{client:?} did not exit"))?;
    let mut events = Vec::new();
    for line in fs::read_to_string(&output)?.lines() {
        let mut event: serde_json::Map<_, _> = serde_json::from_str(line)?;
        let timestamp = event
            .remove("timestamp")
            .and_then(|timestamp| timestamp.as_u64());
        ensure!(
            timestamp.is_some_and(|timestamp| timestamp.ilog10() == 12),
            "{client:?} printed no timestamp in milliseconds: {line}"
        );
        // Java prints acknowledged offsets in the order of a hash set.
        if let Some(Value::Array(partitions)) = event.get_mut("partitions") {
            for offsets in partitions
                .iter_mut()
                .filter_map(|set| set.get_mut("offsets")?.as_array_mut())
            {
                offsets.sort_by_key(Value::as_i64);
            }
        }
        let is_last = event["name"] == "shutdown_complete";
        events.push(event.into());
        // Java's shutdown hook also prints `shutdown_requested` when the tool has ended without a
        // signal.
        if is_last {
            break;
        }
    }
    Ok(events)
}
