//! Advice for a `consume` line that was meant as something else. `consume` is the default command,
//! and takes bare topics after `-G`, so clap would explain every slip in those terms.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command};

/// Rejects a line such as `-b HOST lag -g billing`, in which a command follows an option. `words`
/// includes the implied command. clap would accept that line, and take `lag` for a topic.
pub(super) fn check_order(mut program: Command, words: &[OsString]) -> Result<(), clap::Error> {
    let Some(consume) = consume_options(&program, words) else {
        return Ok(());
    };
    program.build();
    if let Some(name) = stray_word(&consume)
        && let Some(command) = program.find_subcommand_mut(name)
    {
        let advice = format!("options follow the command: put '{name}' first");
        return Err(command.error(ErrorKind::UnknownArgument, advice));
    }
    Ok(())
}

/// Replaces clap's advice in a usage error of `consume`, and returns other errors unchanged.
pub(super) fn correct(error: clap::Error, mut program: Command, words: &[OsString]) -> clap::Error {
    let Some(consume) = consume_options(&program, words) else {
        return error;
    };
    let rejects_bare_topics = match error.kind() {
        ErrorKind::UnknownArgument => return replace_tip(error),
        // With a bare topic, only -G can be missing.
        ErrorKind::MissingRequiredArgument => true,
        ErrorKind::ArgumentConflict => consume.contains_id("share_group"),
        _ => false,
    };
    program.build();
    if rejects_bare_topics
        && stray_word(&consume).is_some()
        && let Some(command) = program.find_subcommand_mut("consume")
    {
        // The word is not quoted, since it may be the password of a mistyped --property.
        let advice = "found an argument without an option; to name a topic, use '-t TOPIC'";
        return command.error(ErrorKind::UnknownArgument, advice);
    }
    error
}

/// Parses a `consume` line up to its first error. Returns `None` for other commands and `--help`.
fn consume_options(program: &Command, words: &[OsString]) -> Option<ArgMatches> {
    let lenient = program.clone().ignore_errors(true);
    let matches = lenient.try_get_matches_from(words).ok()?;
    matches.subcommand_matches("consume").cloned()
}

/// The first word that belongs to no option, unless `-G` makes it a topic.
fn stray_word(consume: &ArgMatches) -> Option<&str> {
    if consume.contains_id("kcat_group") {
        return None;
    }
    consume.get_one::<String>("topics").map(String::as_str)
}

/// For an unknown option, clap's tip is to put `--` before it, which would make it a topic.
fn replace_tip(mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else {
        return error;
    };
    let tip = if option == "-L" {
        let tip = "to list topics and partitions, use 'consumer-app topics -b HOST:PORT'";
        ContextValue::StyledStrs(vec![tip.into()])
    } else if is_for_writing(option) {
        let tip = format!("'{option}' is for writing records; use 'consumer-app produce' or -P");
        ContextValue::StyledStrs(vec![tip.into()])
    } else {
        ContextValue::None
    };
    error.insert(ContextKind::Suggested, tip);
    error
}

/// Whether this is one of the options that kcat has only for its producer.
fn is_for_writing(option: &str) -> bool {
    matches!(option, "-k" | "-H" | "-z" | "-l" | "-T")
}
