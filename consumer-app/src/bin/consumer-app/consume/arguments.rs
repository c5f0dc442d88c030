//! The options of `consume`, and the consumer settings that they imply.

use std::time::Duration;

use clap::ArgGroup;
use clap::builder::NonEmptyStringValueParser;
use consumer_app::ConsumerConfig;
use regex::Regex;

use super::format::Format;
use crate::connect::{CommandSettings, Connection};
use crate::inspect::Inspect;
use crate::output::Dialect;
use crate::start_from::{Bound, StartFrom};
use crate::topic_name;
use crate::usage::WrongUsage;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, args_override_self = true)]
#[command(group = ArgGroup::new("source").required(true).multiple(true))]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(super) connection: Connection,
    /// Use kcat's defaults and exact output: start at the beginning, and print
    /// nothing for a null.
    #[arg(short = 'C', long)]
    kcat: bool,
    /// A topic to read; may be repeated.
    #[arg(short, long, group = "source", value_parser = topic_name::parser())]
    topic: Vec<String>,
    /// With -G: the topics to read. One that starts with ^ is a regular expression.
    #[arg(group = "source", requires = "kcat_group", value_parser = NonEmptyStringValueParser::new())]
    topics: Vec<String>,
    /// Read the topics whose whole name matches.
    #[arg(long, group = "source", value_name = "REGEX")]
    include: Option<Regex>,
    /// Read only this partition of each topic; may be repeated.
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    pub(super) partition: Vec<i32>,
    /// Join this consumer group, resume from its committed offsets and commit the printed records.
    /// Limit them with --max-records, not with head: what is written to a pipe counts as printed.
    /// --from applies to partitions without a committed offset.
    #[arg(short, long, conflicts_with = "partition", value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Join this group as kcat does: with kcat's output, and -o overrides the committed offsets.
    /// Limit the records with -c, not with head.
    #[arg(short = 'G', value_name = "GROUP", conflicts_with_all = ["partition", "group"], value_parser = NonEmptyStringValueParser::new())]
    pub(super) kcat_group: Option<String>,
    /// Join this share group and accept the printed records. Limit them with --max-records, not
    /// with head: what is written to a pipe counts as printed. The group's own settings determine
    /// the start and the isolation level.
    #[arg(
        long,
        value_name = "GROUP",
        conflicts_with_all = ["partition", "group", "kcat_group", "kcat", "topics", "include", "from", "from_beginning", "exit_at_end", "isolation_level"],
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub(super) share_group: Option<String>,
    /// Where to start: beginning (earliest), latest (end), stored, an offset, -N from the end, an
    /// RFC 3339 time or s@MS. Another -o e@MS stops at that time. Defaults to auto.offset.reset if
    /// set, otherwise to latest, or to beginning with --group or --exit-at-end.
    #[arg(
        short = 'o',
        long,
        visible_alias = "offset",
        value_name = "POSITION",
        allow_negative_numbers = true
    )]
    from: Vec<Bound>,
    /// The same as --from beginning.
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,
    /// Exit after this many records.
    #[arg(short = 'c', long, visible_alias = "max-messages", value_name = "N")]
    max_records: Option<u64>,
    /// Exit once every partition (with --group: every assigned one) reaches the end offset it had
    /// at startup.
    #[arg(short = 'e', long)]
    pub(super) exit_at_end: bool,
    /// Exit when no record has arrived for this long; with 1 if no broker can be reached.
    #[arg(long, value_name = "MS")]
    timeout_ms: Option<u64>,
    /// Whether to read the records of open and aborted transactions.
    #[arg(long, value_name = "LEVEL", value_parser = ["read_committed", "read_uncommitted"])]
    isolation_level: Option<String>,
    /// Print only errors to stderr, unless RUST_LOG is set.
    #[arg(short, long)]
    pub(crate) quiet: bool,
    #[command(flatten)]
    pub(super) inspect: Inspect,
    #[command(flatten)]
    pub(super) format: Format,
}

const EXAMPLES: &str = "\
Short options are kcat's. Examples:
  follow new records:              consume -b localhost:9092 -t orders
  read to the end, then exit:      consume -b localhost:9092 -t orders -e --output json
  ten records with their keys:     consume -b localhost:9092 -t orders -p 0 -o 1000 -c 10 -K '\\t'
  a kcat command line:             consume -C -b localhost:9092 -t orders -o -5 -e -f '%p %o %s\\n'";

impl Arguments {
    /// Whether `-C` or `-G` selects one of kcat's consumers.
    pub(crate) const fn has_kcat_mode(&self) -> bool {
        self.kcat || self.kcat_group.is_some()
    }

    pub(super) const fn dialect(&self) -> Dialect {
        if self.has_kcat_mode() {
            Dialect::Kcat
        } else {
            Dialect::Native
        }
    }

    /// The group to join.
    pub(super) fn group(&self) -> Option<&str> {
        self.group.as_deref().or(self.kcat_group.as_deref())
    }

    /// The topics that are given by name.
    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        let names = self.topics.iter().filter(|name| !name.starts_with('^'));
        self.topic.iter().chain(names)
    }

    /// One expression for all topics, if any is given as a pattern.
    pub(super) fn pattern(&self) -> Result<Option<Regex>, WrongUsage> {
        // librdkafka's patterns need not match to the end of the name.
        let prefixes = self.topics.iter().filter(|name| name.starts_with('^'));
        let mut alternatives: Vec<_> = prefixes.map(|prefix| format!("(?:{prefix}).*")).collect();
        alternatives.extend(self.include.iter().map(|whole| format!("(?:{whole})")));
        if alternatives.is_empty() {
            return Ok(None);
        }
        alternatives.extend(self.topics().map(|name| regex::escape(name)));
        let pattern = Regex::new(&format!("^(?:{})$", alternatives.join("|")));
        pattern.map(Some).map_err(WrongUsage::new)
    }

    /// `None` leaves the start to committed offsets and `auto.offset.reset`.
    pub(super) fn start(&self) -> Option<StartFrom> {
        let given = self.from.iter().rev().find_map(|bound| match bound {
            Bound::Start(start) => Some(*start),
            Bound::StopTime(_) => None,
        });
        let is_beginning = self.from_beginning || (self.kcat && self.group().is_none());
        given.or(is_beginning.then_some(StartFrom::Beginning))
    }

    /// Each partition ends before its first record with at least this timestamp.
    pub(super) fn stop_time(&self) -> Option<i64> {
        self.from.iter().rev().find_map(|bound| match bound {
            Bound::Start(_) => None,
            Bound::StopTime(time) => Some(*time),
        })
    }

    pub(super) fn max_records(&self) -> Option<u64> {
        // To kcat, 0 means no limit.
        self.max_records
            .filter(|&most| most > 0 || self.dialect() == Dialect::Native)
    }

    /// How long the command waits for a record.
    pub(super) fn max_idle(&self) -> Duration {
        self.timeout_ms.map_or(Duration::MAX, Duration::from_millis)
    }

    /// Whether a poll can return records that are not to be printed.
    pub(super) fn is_bounded(&self) -> bool {
        self.exit_at_end || self.max_records().is_some() || self.stop_time().is_some()
    }

    /// Whether the program commits the printed offsets itself, in place of auto-commit.
    pub(super) fn commits_printed(&self, config: &ConsumerConfig) -> bool {
        self.is_bounded()
            && match self.dialect() {
                Dialect::Native => self.group.is_some(),
                Dialect::Kcat => config.group_id().is_some() && config.enable_auto_commit(),
            }
    }

    pub(super) fn command_settings(&self) -> Result<CommandSettings<'_>, WrongUsage> {
        if self.group.is_some() && matches!(self.start(), Some(StartFrom::Offset(_))) {
            return Err(WrongUsage::new(
                "--from: an offset cannot be used with --group; use beginning, latest or a time",
            ));
        }
        let mut command = CommandSettings::default();
        self.set_reset(&mut command);
        self.set_group(&mut command);
        if let Some(group) = &self.share_group {
            command.set_share_group(group);
        }
        if self.dialect() == Dialect::Kcat {
            // Any key of librdkafka selects its dialect, in which a bare host has port 9092.
            command.defaults.push(("fetch.wait.max.ms", "500"));
        }
        if let Some(url) = &self.format.registry {
            command.overrides.push(("schema.registry.url", url));
        }
        if let Some(level) = &self.isolation_level {
            command.overrides.push(("isolation.level", level));
        }
        command.needs_partition_eof = self.exit_at_end;
        Ok(command)
    }

    fn set_reset(&self, command: &mut CommandSettings<'_>) {
        // The broker chooses where a share group starts.
        if self.share_group.is_some() {
            return;
        }
        let is_native = self.dialect() == Dialect::Native;
        let has_group = self.group.is_some() || self.start() == Some(StartFrom::Stored);
        let reads_backlog = has_group || self.exit_at_end;
        let (settings, reset) = match self.start() {
            Some(StartFrom::Beginning | StartFrom::BeforeEnd(_) | StartFrom::Time(_)) => {
                (&mut command.overrides, "earliest")
            }
            Some(StartFrom::Latest) => (&mut command.overrides, "latest"),
            // The resulting error moves an out-of-range offset to the nearest one, with a note.
            Some(StartFrom::Offset(_)) if is_native => (&mut command.overrides, "none"),
            None | Some(StartFrom::Stored) if is_native && reads_backlog => return,
            // Without a group or an end, the command follows new records, as kcat does.
            None | Some(StartFrom::Stored | StartFrom::Offset(_)) => {
                (&mut command.defaults, "latest")
            }
        };
        settings.push(("auto.offset.reset", reset));
    }

    fn set_group<'a>(&'a self, command: &mut CommandSettings<'a>) {
        command.keeps_group = self.start() == Some(StartFrom::Stored);
        match self.group() {
            Some(group) => command.overrides.push(("group.id", group)),
            None if command.keeps_group => {}
            None => return,
        }
        // Auto-commit covers whole polls, so a bounded run must not use it. Otherwise the offset
        // store is on, even if the settings belong to a service that stores offsets itself.
        let store = match self.dialect() {
            Dialect::Kcat if self.is_bounded() => false,
            Dialect::Native if self.is_bounded() || self.group.is_none() => {
                command.overrides.push(("enable.auto.commit", "false"));
                true
            }
            Dialect::Kcat | Dialect::Native => true,
        };
        command.auto_offset_store = Some(store);
    }
}
