//! Keeps record contents from controlling the user's terminal.

use std::io::{self, IsTerminal};

/// The kind of file that stdout is connected to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// A pipe or file, which receives the exact bytes.
    Pipe,
    Terminal,
}

impl Target {
    pub(crate) fn of_stdout() -> Self {
        if io::stdout().is_terminal() {
            Self::Terminal
        } else {
            Self::Pipe
        }
    }

    /// On a terminal, makes the text from `start` on [`printable`].
    pub(super) fn escape_text(self, output: &mut Vec<u8>, start: usize) {
        if self == Self::Terminal {
            let text = output.split_off(start);
            output.extend_from_slice(printable(&text).as_bytes());
        }
    }

    /// On a terminal, escapes DEL and the C1 controls, which JSON permits in strings, and replaces
    /// invalid UTF-8.
    pub(super) fn escape_json(self, output: &mut Vec<u8>, start: usize) {
        if self == Self::Terminal {
            for character in String::from_utf8_lossy(&output.split_off(start)).chars() {
                if character.is_control() {
                    output.extend(format!("\\u{:04x}", u32::from(character)).bytes());
                } else {
                    output.extend(character.encode_utf8(&mut [0; 4]).bytes());
                }
            }
        }
    }
}

/// Writes control characters and invalid UTF-8 as `\n`, `\r`, `\t` or `\xHH`.
pub(crate) fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    let escape =
        |text: &mut String, bytes: &[u8]| text.extend(bytes.escape_ascii().map(char::from));
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() {
                escape(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                text.push(character);
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}
