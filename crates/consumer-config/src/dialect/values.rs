//! The values that librdkafka accepts and Java rejects.

use super::Dialect;
use crate::ConsumerConfig;
use crate::key::Field;
use crate::kind::{Kind, Text};

/// Parses a value that Java's rule for the key `name` has rejected into `config`, which has the
/// defaults. Returns whether it is valid.
pub(crate) fn parse_leniently(
    config: &mut ConsumerConfig,
    name: &str,
    field: &Field,
    text: &str,
) -> bool {
    let rewritten = match (name, text) {
        ("group.instance.id" | "group.remote.assignor", "") => return true,
        // Only the Java client restricts the characters. Brokers do not.
        ("group.instance.id", _) => {
            return Text::SENT_NOT_EMPTY
                .parse(text)
                .map(|id| config.set_instance_id(id))
                .is_ok();
        }
        ("partition.assignment.strategy", _) => text.strip_suffix(',').map(str::to_owned),
        _ => integer(text).map(|number| number.to_string()),
    };
    rewritten.is_some_and(|text| (field.set)(config, &text).is_ok())
}

/// Rewrites a number in one of the dialect's other formats as a decimal integer, and leaves any
/// other text unchanged.
pub(crate) fn decimal(dialect: Dialect, text: &str) -> String {
    if dialect == Dialect::Librdkafka
        && let Some(number) = integer(text)
    {
        return number.to_string();
    }
    text.to_owned()
}

/// librdkafka reads numbers with `strtol`, which also ignores any text after the digits. That stays
/// an error here unless it leaves the value unchanged, because `30s` would silently mean 30 ms.
fn integer(text: &str) -> Option<i64> {
    if let Some(digits) = text.strip_prefix("0x").or(text.strip_prefix("0X")) {
        return i64::from_str_radix(digits, 16).ok();
    }
    text.trim_end_matches('0').strip_suffix('.')?.parse().ok()
}
