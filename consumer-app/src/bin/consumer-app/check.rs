//! `check`: diagnoses the connection to a cluster, step by step.

use std::time::Duration;

use anyhow::bail;
use clap::builder::NonEmptyStringValueParser;
use consumer_app::check::{Check, Finding, Report, Step};
use serde::Serialize;

use super::connect::{CommandSettings, Connection};
use super::usage::WrongUsage;
use super::{stdout, topic_name};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// A topic that must be readable; may be repeated.
    #[arg(short, long, value_parser = topic_name::parser())]
    topic: Vec<String>,
    /// A topic that must be writable, for a processor's outputs or dead letters; may be repeated.
    /// Nothing is written.
    #[arg(long, value_name = "TOPIC", value_parser = NonEmptyStringValueParser::new())]
    output_topic: Vec<String>,
    /// A consumer group that must be accessible; it is not joined. Defaults to group.id.
    #[arg(short, long, value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Also check what an exactly-once processor needs.
    #[arg(long)]
    exactly_once: bool,
    /// Timeout for connecting to a broker, and for each later request.
    #[arg(long, value_name = "MS", default_value_t = 4000, value_parser = clap::value_parser!(u32).range(1..))]
    timeout_ms: u32,
    /// Print one JSON object per step.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct JsonFinding<'a> {
    subject: String,
    step: String,
    status: String,
    detail: &'a str,
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let command = CommandSettings {
        overrides: arguments
            .group
            .iter()
            .map(|group| ("group.id", group.as_str()))
            .collect(),
        keeps_group: true,
        ..CommandSettings::default()
    };
    let timeout = Duration::from_millis(arguments.timeout_ms.into());
    let report = match arguments.connection.builder(&command) {
        Ok(builder) => {
            let check = Check::new(builder).output_topics(arguments.output_topic);
            let check = if arguments.exactly_once {
                check.exactly_once()
            } else {
                check
            };
            check.topics(arguments.topic).timeout(timeout).run().await?
        }
        Err(error) => Report::invalid_config(error),
    };
    let lines = if arguments.json {
        json(&report)?
    } else {
        text(&report)
    };
    // A closed pipe does not change the exit code.
    let _ = stdout::print(lines.join("\n"))?;
    match report.first_failure() {
        Some(failure) if failure.step == Step::Config => Err(WrongUsage::new(failure).into()),
        Some(failure) => bail!("{failure}"),
        None => Ok(()),
    }
}

fn text(report: &Report) -> Vec<String> {
    let row = |found: &Finding| format!("  {:9} {:8} {}", found.step, found.status, found.detail);
    let mut lines = Vec::new();
    for findings in report.findings.chunk_by(|a, b| a.subject == b.subject) {
        lines.push(findings[0].subject.to_string());
        lines.extend(findings.iter().map(row));
    }
    lines
}

fn json(report: &Report) -> serde_json::Result<Vec<String>> {
    let line = |finding: &Finding| {
        serde_json::to_string(&JsonFinding {
            subject: finding.subject.to_string(),
            step: finding.step.to_string().to_lowercase(),
            status: finding.status.to_string(),
            detail: &finding.detail,
        })
    };
    report.findings.iter().map(line).collect()
}
