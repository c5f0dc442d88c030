//! The connection options that the subcommands share, and the order in which settings override each
//! other.

mod file;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig, Error, ShareConsumer};

use super::log;
use super::usage::WrongUsage;

/// The options that select a cluster and configure the consumer.
#[derive(Debug, clap::Args)]
pub(super) struct Connection {
    /// Bootstrap servers, as comma-separated host:port. Overrides bootstrap.servers from --config,
    /// --env or --property; required if none sets it.
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// Set a configuration key (Java or librdkafka names); may be repeated. Overrides --config and
    /// --env.
    #[arg(short = 'X', long, value_name = "KEY=VALUE", visible_aliases = ["consumer-property", "command-property"])]
    property: Vec<String>,
    /// Settings from a file or pipe of at most 1 MiB: Java or librdkafka properties, or .toml or
    /// .json.
    #[arg(short = 'F', long, value_name = "FILE", visible_aliases = ["consumer.config", "command-config"])]
    config: Option<PathBuf>,
    /// Read settings from environment variables, such as KAFKA_BOOTSTRAP_SERVERS; PREFIX replaces
    /// KAFKA_. Overrides --config.
    #[arg(long, value_name = "PREFIX", num_args = 0..=1, default_missing_value = "KAFKA_")]
    env: Option<String>,
    /// Read all settings as librdkafka does, and use its defaults, such as
    /// isolation.level=read_uncommitted.
    #[arg(long)]
    librdkafka: bool,
}

/// Splits `KEY=VALUE`. A clap parser would print a rejected argument, which may contain a password.
fn pair(text: &str) -> Result<(&str, &str), WrongUsage> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim(), value)),
        _ => {
            let is_end = |letter: char| letter.is_whitespace() || matches!(letter, ':' | '=');
            let is_key = |word: &&str| ConsumerConfig::keys().any(|key| key.name() == *word);
            let name = text.split(is_end).next().filter(is_key).unwrap_or_default();
            Err(WrongUsage(format!(
                "--property {name}…: expected KEY=VALUE"
            )))
        }
    }
}

/// The settings that a subcommand adds to the user's.
#[derive(Debug, Default)]
pub(super) struct CommandSettings<'a> {
    /// These apply unless the user sets the key.
    pub(super) defaults: Vec<(&'static str, &'a str)>,
    /// These override the user's settings.
    pub(super) overrides: Vec<(&'static str, &'a str)>,
    /// Whether a `group.id` from the settings applies without `--group`.
    pub(super) keeps_group: bool,
    /// Turns `enable.partition.eof` on.
    pub(super) needs_partition_eof: bool,
    /// Overrides `enable.auto.offset.store`.
    pub(super) auto_offset_store: Option<bool>,
}

impl<'a> CommandSettings<'a> {
    /// Joins a share group and accepts no record implicitly.
    pub(super) fn set_share_group(&mut self, group: &'a str) {
        self.overrides.extend([
            ("group.id", group),
            ("share.acknowledgement.mode", "explicit"),
        ]);
    }
}

/// Starts the consumer. Invalid settings are a usage error.
pub(super) async fn build(builder: ConsumerBuilder) -> anyhow::Result<Consumer> {
    builder.build().await.map_err(start_error)
}

/// Like [`build`], for a share group.
pub(super) async fn build_share(builder: ConsumerBuilder) -> anyhow::Result<ShareConsumer> {
    builder.build_share().await.map_err(start_error)
}

pub(super) fn start_error(error: Error) -> anyhow::Error {
    match error {
        Error::Config(errors) => WrongUsage::new(errors).into(),
        other => other.into(),
    }
}

impl Connection {
    /// Starts the consumer. Invalid settings are a usage error.
    pub(super) async fn open(&self, command: &CommandSettings<'_>) -> anyhow::Result<Consumer> {
        build(self.builder(command)?).await
    }

    /// Applies all sources of settings, each overriding the previous one.
    pub(super) fn builder(
        &self,
        command: &CommandSettings<'_>,
    ) -> Result<ConsumerBuilder, WrongUsage> {
        let mut builder = Consumer::builder();
        for (key, value) in &command.defaults {
            builder = builder.set(key, value);
        }
        let mut config = match self.librdkafka {
            true => ConsumerConfig::librdkafka(),
            false => ConsumerConfig::default(),
        };
        if let Some(path) = &self.config {
            config = file::read(config, path)?;
        }
        if let Some(prefix) = &self.env {
            config = config
                .with_env(prefix, std::env::vars_os())
                .map_err(|errors| WrongUsage(format!("--env: {errors}")))?;
        }
        let mut names_group = config.group_id().is_some();
        builder = builder.config(&config);
        for property in &self.property {
            let (key, value) = pair(property)?;
            names_group |= key == "group.id";
            builder = builder.set(key, value);
        }
        // Ends the source, so that the options below override a property under any alias.
        builder = builder.config(&ConsumerConfig::default());
        if let Some(servers) = &self.bootstrap_server {
            builder = builder.bootstrap_servers(servers);
        }
        // The settings may be those of a service, whose offsets only --group may use or move.
        if !command.keeps_group && !command.overrides.iter().any(|(key, _)| *key == "group.id") {
            if names_group {
                log::note(
                    "group.id is ignored without --group: no committed offset is used or changed",
                );
            }
            builder = builder.without_group();
        }
        for (key, value) in &command.overrides {
            builder = builder.set(key, value);
        }
        if command.needs_partition_eof {
            builder = builder.enable_partition_eof(true);
        }
        if let Some(is_enabled) = command.auto_offset_store {
            builder = builder.enable_auto_offset_store(is_enabled);
        }
        Ok(builder)
    }
}
