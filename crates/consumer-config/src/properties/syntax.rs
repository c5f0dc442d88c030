//! The `.properties` syntax of `java.util.Properties`.
//!
//! The parser is our own, because `java-properties` would add `encoding_rs` to every service.

use crate::ConfigError;

/// The characters that Java treats as white space here. Others, like the no-break space, are
/// ordinary text.
const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

pub(super) struct Entry<'a> {
    /// The line on which the entry begins, counted from 1.
    pub(super) line: usize,
    /// The entry's first line as written, without leading blanks.
    pub(super) first_line: &'a str,
    pub(super) key: String,
    pub(super) value: String,
    /// Whether a backslash before a letter or digit was dropped, as in `C:\keys`.
    pub(super) lost_backslash: bool,
}

/// The entries of a text, in order. Where `is_literal` holds for the key and value on a line, a
/// backslash neither escapes nor continues.
pub(super) fn parse(
    text: &str,
    is_literal: impl Fn(&str, &str) -> bool,
) -> impl Iterator<Item = Result<Entry<'_>, ConfigError>> {
    let mut lines = natural_lines(text.strip_prefix('\u{feff}').unwrap_or(text)).zip(1..);
    std::iter::from_fn(move || {
        let (first, line) = lines
            .by_ref()
            .find(|(content, _)| !content.is_empty() && !content.starts_with(['#', '!']))?;
        let (key, value) = split(first);
        if is_literal(key, value) {
            return Some(Ok(Entry {
                line,
                first_line: first,
                key: key.to_owned(),
                value: value.to_owned(),
                lost_backslash: false,
            }));
        }
        let mut logical = String::new();
        let mut content = first;
        while let Some(begun) = continued(content) {
            logical.push_str(begun);
            content = lines.next().map_or("", |(content, _)| content);
        }
        logical.push_str(content);
        Some(
            escaped_entry(line, first, &logical)
                .map_err(|problem| ConfigError::Syntax { line, problem }),
        )
    })
}

fn escaped_entry<'a>(
    line: usize,
    first_line: &'a str,
    logical: &str,
) -> Result<Entry<'a>, &'static str> {
    let (key, value) = split(logical);
    let mut escapes = value.split(r"\\").flat_map(|part| part.split('\\').skip(1));
    let needs_no_escape = |next: char| next.is_alphanumeric() && !"tnrfu".contains(next);
    Ok(Entry {
        line,
        first_line,
        key: unescape(key)?,
        value: unescape(value)?,
        lost_backslash: escapes.any(|rest| rest.starts_with(needs_no_escape)),
    })
}

/// Splits the text at `\n`, `\r` or `\r\n`, and strips each line's leading blanks.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let end = text.find(['\n', '\r']);
        let (line, ended) = text.split_at(end.unwrap_or(text.len()));
        rest = ended
            .strip_prefix("\r\n")
            .or_else(|| ended.strip_prefix(['\n', '\r']));
        Some(line.trim_start_matches(BLANKS))
    })
}

/// Returns the line without its continuation backslash; `None` if it does not continue on the next
/// line.
fn continued(line: &str) -> Option<&str> {
    let backslashes = line.len() - line.trim_end_matches('\\').len();
    // Each pair of backslashes is an escaped backslash.
    if backslashes.is_multiple_of(2) {
        return None;
    }
    line.strip_suffix('\\')
}

/// Splits a logical line at its first separator that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let key_end = line.find(|character| {
        let is_separator =
            !is_escaped && (character == '=' || character == ':' || BLANKS.contains(&character));
        is_escaped = !is_escaped && character == '\\';
        is_separator
    });
    let (key, rest) = line.split_at(key_end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    let value = rest
        .strip_prefix(['=', ':'])
        .unwrap_or(rest)
        .trim_start_matches(BLANKS);
    (key, value)
}

/// Resolves the escapes. A `\u` escape is a UTF-16 unit, so a character outside the basic plane
/// takes two.
fn unescape(text: &str) -> Result<String, &'static str> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }
    let mut units = Vec::with_capacity(text.len());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let character = match character {
            '\\' => match characters.next() {
                Some('u') => {
                    units.push(
                        hex_unit(&mut characters)
                            .ok_or("\\u must be followed by four hexadecimal digits")?,
                    );
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
                None => continue,
            },
            other => other,
        };
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| "a \\u escape is half of a surrogate pair")
}

fn hex_unit(characters: &mut std::str::Chars<'_>) -> Option<u16> {
    (0..4).try_fold(0u16, |unit, _| {
        let digit = characters.next()?.to_digit(16)?;
        Some(unit << 4 | u16::try_from(digit).ok()?)
    })
}
