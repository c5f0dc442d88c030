//! Parses the value of a `--topic` that may be repeated.

use clap::builder::{NonEmptyStringValueParser, TypedValueParser};

/// Rejects a list such as `a,b`, which a broker would report as one missing topic.
pub(super) fn parser() -> impl TypedValueParser<Value = String> {
    NonEmptyStringValueParser::new().try_map(|name| {
        if name.contains(',') {
            return Err("a topic name has no comma; for several topics, repeat -t");
        }
        Ok(name)
    })
}
