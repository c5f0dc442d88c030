//! The command line's subcommands. The exit codes are 0 for success, 1 for a failure and 2 for a
//! usage error.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod address_space;
mod advice;
mod attached;
mod broker;
mod check;
mod connect;
mod consume;
mod inspect;
mod interrupt;
mod lag;
mod log;
mod output;
mod perf;
mod produce;
mod quickstart;
mod start_from;
mod stdin;
mod stdout;
mod table;
mod tally;
#[cfg(test)]
mod tests;
mod throttle;
mod topic_name;
mod topics;
mod unreachable;
mod usage;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use self::usage::WrongUsage;

const EXIT_WRONG_USAGE: u8 = 2;

/// A Kafka client: reads and writes topics, measures throughput, and runs an embedded test broker.
#[derive(Debug, Parser)]
#[command(version, after_help = EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Format of logs and notes on stderr. RUST_LOG sets the level, such as "info" or "off".
    #[arg(long, global = true, value_enum, default_value_t = log::Format::Text)]
    log_format: log::Format,
    /// Whether the line began with an option instead of a command.
    #[arg(skip)]
    is_command_implied: bool,
}

const EXIT_CODES: &str = "\
Exit codes: 0 success, 1 failure, 2 usage error. Ctrl-C or SIGTERM shuts down gracefully; a second signal exits at once (130).
Results go to stdout, everything else to stderr.";

#[derive(Debug, Subcommand)]
enum Command {
    /// Start an embedded broker, produce records, then consume and verify them.
    Quickstart(quickstart::Arguments),
    /// Run the embedded broker alone, for any Kafka client.
    Broker(broker::Arguments),
    /// Diagnose the connection to a cluster and its ACLs, without changing anything.
    Check(check::Arguments),
    /// Print the records of topics; the default if the first argument is an option, as in
    /// `consumer-app -C -b HOST -t TOPIC`.
    Consume(Box<consume::Arguments>),
    /// Write the lines of stdin, or files, to a topic; also selected by `-P`, as in kcat.
    Produce(produce::Arguments),
    /// List topics with their partitions and leaders.
    Topics(topics::Arguments),
    /// Measure consumer throughput on a topic.
    Perf(perf::Arguments),
    /// Print a shell completion script.
    Completions { shell: Shell },
    /// Show the lag of consumer groups.
    Lag(lag::Arguments),
}

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    address_space::use_one_arena_if_limited();
    // On a usage error, clap exits here with the same code as `EXIT_WRONG_USAGE`.
    let arguments = parse(std::env::args_os().collect()).unwrap_or_else(|error| error.exit());
    let is_quiet = match &arguments.command {
        Command::Consume(consume) => consume.quiet,
        Command::Produce(produce) => produce.quiet,
        _ => false,
    };
    log::start(arguments.log_format, is_quiet);
    // kcat would write such input. Scripts that consume often inherit a pipe as their stdin, so the
    // input must not select the producer here.
    if let Command::Consume(consume) = &arguments.command
        && arguments.is_command_implied
        && !consume.has_kcat_mode()
        && stdin::is_piped()
    {
        log::note("consuming, and ignoring stdin; add -P to write its lines to the topic");
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let done = match runtime {
        Ok(runtime) => runtime.block_on(run(arguments.command)),
        Err(error) => Err(error.into()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            log::failure(&error);
            if error.is::<WrongUsage>() {
                ExitCode::from(EXIT_WRONG_USAGE)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

fn parse(mut words: Vec<OsString>) -> Result<Arguments, clap::Error> {
    let implied = implied_command(&words);
    if let Some(command) = implied {
        words.insert(1, command.into());
    }
    attached::keep_equals_signs(&Arguments::command(), &mut words);
    if implied.is_some() {
        advice::check_order(Arguments::command(), &words)?;
    }
    let mut arguments = Arguments::try_parse_from(&words)
        .map_err(|error| advice::correct(error, Arguments::command(), &words))?;
    arguments.is_command_implied = implied.is_some();
    Ok(arguments)
}

/// Returns `consume` or `produce` if the line has no subcommand, like those of kcat and the console
/// consumer.
fn implied_command(words: &[OsString]) -> Option<&'static str> {
    const TOP_LEVEL: [&str; 4] = ["-h", "--help", "-V", "--version"];
    // The global option may precede a subcommand, so the word after it decides.
    let index = match words.get(1).and_then(|word| word.to_str()) {
        Some("--log-format") => 3,
        Some(word) if word.starts_with("--log-format=") => 2,
        _ => 1,
    };
    let first = words.get(index)?.to_str()?;
    if !first.starts_with('-') || TOP_LEVEL.iter().any(|option| first.starts_with(option)) {
        return None;
    }
    if produce::is_selected(words) {
        Some("produce")
    } else {
        Some("consume")
    }
}

fn completions(shell: Shell) -> anyhow::Result<()> {
    // The generator would panic on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(
        shell,
        &mut Arguments::command(),
        env!("CARGO_PKG_NAME"),
        &mut script,
    );
    // clap_complete 4.6 spells a hyphenated program name in two ways, so that Bash would match no
    // subcommand.
    let script = str::from_utf8(&script)?.replace("consumer__subcmd__app", "consumer__app");
    let _ = stdout::print(script.trim_end())?;
    Ok(())
}

async fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Quickstart(arguments) => quickstart::run(arguments).await,
        Command::Broker(arguments) => broker::run(arguments).await,
        Command::Check(arguments) => check::run(arguments).await,
        Command::Consume(arguments) => consume::run(*arguments).await,
        Command::Produce(arguments) => produce::run(arguments).await,
        Command::Topics(arguments) => topics::run(arguments).await,
        Command::Completions { shell } => completions(shell),
        Command::Perf(arguments) => perf::run(arguments).await,
        Command::Lag(arguments) => lag::run(arguments).await,
    }
}
