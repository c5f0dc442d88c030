//! Settings from a file.

use std::fmt::Display;
use std::path::Path;

use consumer_app::ConsumerConfig;
use consumer_app::config::read_text;

use crate::usage::WrongUsage;

/// Reads a file or pipe: TOML or JSON by its extension, JSON also by its opening brace, and
/// anything else as properties.
pub(super) fn read(base: ConsumerConfig, path: &Path) -> Result<ConsumerConfig, WrongUsage> {
    let text = read_text(path).map_err(|error| wrong(path, error))?;
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let parse = match extension.to_str() {
        Some("toml") => toml,
        Some("json") => json,
        _ if text.trim_start().starts_with('{') => json,
        _ => properties,
    };
    parse(base, &text).map_err(|what| wrong(path, what))
}

fn wrong(path: &Path, what: impl Display) -> WrongUsage {
    WrongUsage(format!("{}: {what}", path.display()))
}

fn properties(base: ConsumerConfig, text: &str) -> Result<ConsumerConfig, String> {
    base.with_properties(text)
        .map_err(|errors| errors.to_string())
}

/// Parses TOML. The library's error display is avoided, because it quotes the line, which may
/// contain a password.
fn toml(base: ConsumerConfig, text: &str) -> Result<ConsumerConfig, String> {
    toml::Deserializer::parse(text)
        .and_then(|table| base.with_table(table))
        .map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start));
            match before {
                // A syntax error gets its line number. The other errors already name their keys.
                Some(before) if !before.is_empty() => {
                    format!(
                        "line {}: {}",
                        before.matches('\n').count() + 1,
                        error.message()
                    )
                }
                _ => error.message().to_owned(),
            }
        })
}

fn json(base: ConsumerConfig, text: &str) -> Result<ConsumerConfig, String> {
    let mut table = serde_json::Deserializer::from_str(text);
    base.with_table(&mut table)
        .and_then(|config| table.end().map(|()| config))
        .map_err(|error| error.to_string())
}
