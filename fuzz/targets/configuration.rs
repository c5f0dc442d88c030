//! Treats arbitrary bytes as a configuration file in any encoding: as properties of both dialects,
//! as JSON and as TOML. No input may cause a panic, and no message may contain the password or a
//! terminal's control characters.

#![no_main]

use std::sync::LazyLock;

use consumer_config::{ConsumerConfig, read_text};
use tempfile::NamedTempFile;

const PASSWORD: &str = "correct-horse-battery";

static FILE: LazyLock<NamedTempFile> = LazyLock::new(|| NamedTempFile::new().unwrap());

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    std::fs::write(FILE.path(), input).unwrap();
    let Ok(text) = read_text(FILE.path()) else {
        return;
    };
    if may_read_other_directories(&text) || text.contains(PASSWORD) {
        return;
    }
    let properties = format!("sasl.password={PASSWORD}\n{text}");
    check(ConsumerConfig::from_properties(&properties));
    check(ConsumerConfig::librdkafka().with_properties(&properties));
    // The parsers' own errors quote the text, so only the tables that they accept are passed on.
    if let Ok(table) = serde_json::from_str::<serde_json::Value>(&text) {
        check(ConsumerConfig::default().with_table(table));
    }
    if let Ok(table) = text.parse::<toml::Table>() {
        check(ConsumerConfig::librdkafka().with_table(table));
    }
});

/// A placeholder reads the file that it names. Both characters can also be written as escapes.
fn may_read_other_directories(text: &str) -> bool {
    let has = |forms: &[&str]| forms.iter().any(|form| text.contains(form));
    has(&["$", "24"]) && has(&["/", "2f", "2F"])
}

fn check(read: Result<ConsumerConfig, impl ToString>) {
    let messages = match read {
        Ok(config) => {
            let mut messages = match config.validate() {
                Ok(warnings) => Vec::from_iter(warnings.iter().map(ToString::to_string)),
                Err(errors) => vec![errors.to_string()],
            };
            messages.push(format!("{config:?}"));
            let written = serde_json::to_string(&config).expect("strings under strings");
            assert!(!written.contains(PASSWORD), "{written}");
            messages
        }
        Err(errors) => vec![errors.to_string()],
    };
    for message in messages {
        let has_control = message.contains(|c: char| c.is_control() && c != '\n');
        assert!(!has_control && !message.contains(PASSWORD), "{message:?}");
    }
}
