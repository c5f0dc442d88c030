//! Settings from a file.

use std::fmt::Display;
use std::path::Path;

use consumer_app::ConsumerConfig;
use consumer_app::config::read_text;

use crate::usage::WrongUsage;

/// Reads a file or pipe: TOML or JSON by its extension, JSON also by its opening brace, and anything else as properties.
pub(super) fn read(path: &Path) -> Result<ConsumerConfig, WrongUsage> {
    let text = read_text(path).map_err(|error| wrong(path, error))?;
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let parse = match extension.to_str() {
        Some("toml") => toml,
        Some("json") => json,
        _ if text.trim_start().starts_with('{') => json,
        _ => properties,
    };
    parse(&text).map_err(|what| wrong(path, what))
}

fn wrong(path: &Path, what: impl Display) -> WrongUsage {
    WrongUsage(format!("{}: {what}", path.display()))
}

fn properties(text: &str) -> Result<ConsumerConfig, String> {
    ConsumerConfig::from_properties(text).map_err(|errors| errors.to_string())
}

/// Parses TOML. The library's error display is avoided, because it quotes the line, which may contain a password.
fn toml(text: &str) -> Result<ConsumerConfig, String> {
    toml::from_str(text).map_err(|error| {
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

fn json(text: &str) -> Result<ConsumerConfig, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}
