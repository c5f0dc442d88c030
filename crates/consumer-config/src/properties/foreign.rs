//! Recognizes lines that are written in another syntax, so that an error can name the cause without
//! quoting the line.

use super::syntax::Entry;
use crate::key;

#[derive(Clone, Copy)]
pub(super) enum Foreign {
    Section,
    Comment,
    Yaml,
    Json,
    Xml,
}

impl Foreign {
    pub(super) fn detect(entry: &Entry<'_>) -> Option<Self> {
        let line = entry.first_line.trim_end();
        let is_name = |name: &str| {
            let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
            !name.is_empty() && name.bytes().all(is_name_byte)
        };
        // To Java, `client.id:` is a key with an empty value.
        let is_mapping =
            line.strip_suffix(':').is_some_and(is_name) && key::lookup(&entry.key).is_none();
        // A lone semicolon may be the end of a JAAS entry.
        let is_comment = line.starts_with("//") || (line.starts_with(';') && line != ";");
        if is_mapping || line == "---" {
            Some(Self::Yaml)
        } else if line.starts_with('[') && line.contains(']') {
            Some(Self::Section)
        } else if is_comment {
            Some(Self::Comment)
        } else if line == "{" || line.starts_with("{\"") {
            Some(Self::Json)
        } else if line.starts_with("<?xml") {
            Some(Self::Xml)
        } else {
            None
        }
    }

    /// Whether the whole file has this syntax, so that errors in its other lines would mislead.
    pub(super) const fn is_file_format(self) -> bool {
        matches!(self, Self::Yaml | Self::Json | Self::Xml)
    }

    pub(super) const fn problem(self) -> &'static str {
        match self {
            Self::Section => {
                "only the INI sections [default] and [consumer] are read; remove this section, or rename it if it is the consumer's"
            }
            Self::Comment => "a comment must begin with # or !, not with ; or //",
            Self::Yaml => {
                "this is YAML, which is not read; write the client's keys as key=value lines"
            }
            Self::Json => {
                "this is JSON, but it is read as properties; write key=value lines, or pass --config a name that ends in .json"
            }
            Self::Xml => {
                "this is XML, which is not read; write the client's keys as key=value lines"
            }
        }
    }
}
