//! Translates Java's extensions of regular expressions into ECMA 262, the syntax of JSON Schema.

const HORIZONTAL_SPACE: &str = r" \t\xA0\u1680\u180E\u2000-\u200A\u202F\u205F\u3000";
const CLASS_ESCAPES: [char; 9] = ['d', 'D', 'h', 'p', 'P', 's', 'S', 'w', 'W'];
const POSIX_CLASSES: [(&str, &str); 13] = [
    ("ASCII", r"\x00-\x7F"),
    ("Alnum", "0-9A-Za-z"),
    ("Alpha", "A-Za-z"),
    ("Blank", r" \t"),
    ("Cntrl", r"\x00-\x1F\x7F"),
    ("Digit", "0-9"),
    ("Graph", r"\x21-\x7E"),
    ("Lower", "a-z"),
    ("Print", r"\x20-\x7E"),
    ("Punct", r"\x21-\x2F\x3A-\x40\x5B-\x60\x7B-\x7E"),
    ("Space", r" \t-\r"),
    ("Upper", "A-Z"),
    ("XDigit", "0-9A-Fa-f"),
];

/// Other constructs are copied, so the validator rejects those that it does not know.
pub(super) fn from_java(pattern: &str) -> String {
    let mut translation = Translation {
        rest: pattern,
        output: String::new(),
        class: None,
        has_intersection: false,
    };
    while let Some(character) = translation.next() {
        translation.translate(character);
    }
    translation.output
}

struct Translation<'a> {
    rest: &'a str,
    output: String,
    /// Where the open character class starts in `output`.
    class: Option<usize>,
    has_intersection: bool,
}

impl Translation<'_> {
    fn next(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.rest = &self.rest[character.len_utf8()..];
        Some(character)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn translate(&mut self, character: char) {
        match (character, self.class) {
            ('\\', _) => self.escape(),
            ('[', None) => {
                self.class = Some(self.output.len());
                self.output.push('[');
            }
            (']', Some(_)) => {
                self.class = None;
                self.output.push(']');
                if std::mem::take(&mut self.has_intersection) {
                    self.skip("]");
                    self.output.push(')');
                }
            }
            // `[a-z&&[^x]]` becomes `(?:(?=[a-z])[^x])`.
            ('&', Some(start)) if !self.has_intersection && self.skip("&[") => {
                self.output.insert_str(start, "(?:(?=");
                self.output.push_str("])[");
                self.has_intersection = true;
            }
            _ => self.output.push(character),
        }
    }

    fn escape(&mut self) {
        let is_class = self.rest.starts_with(CLASS_ESCAPES);
        match (self.next(), self.class) {
            (Some('A'), None) => self.output.push('^'),
            (Some('z'), None) => self.output.push('$'),
            (Some('Z'), None) => self.output.push_str(r"(?=(?:\r\n|[\n\r])?$)"),
            (Some('R'), None) => self.output.push_str(r"(?:\r\n|[\n-\r\x85\u2028\u2029])"),
            (Some('h'), _) => self.members(HORIZONTAL_SPACE, false),
            (Some('H'), None) => self.members(HORIZONTAL_SPACE, true),
            (Some('e'), _) => self.literal('\x1b'),
            (Some('Q'), _) => {
                let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
                self.rest = rest;
                quoted.chars().for_each(|character| self.literal(character));
            }
            (Some(letter @ ('p' | 'P')), _) if self.rest.starts_with('{') => self.property(letter),
            (Some(character), _) if !character.is_ascii_alphanumeric() => self.literal(character),
            (character, _) => self.output.extend(['\\'].into_iter().chain(character)),
        }
        // A hyphen after a class, as in `[\w-.]`, is no range.
        if is_class && self.class.is_some() && self.skip("-") {
            self.output.push_str(r"\-");
        }
    }

    fn property(&mut self, letter: char) {
        let end = self.rest.find('}').map_or(self.rest.len(), |end| end + 1);
        let (braced, rest) = self.rest.split_at(end);
        self.rest = rest;
        let name = braced.trim_matches(['{', '}']);
        // Java's `\p{Alpha}`, `\p{Lower}` and `\p{Upper}` are ASCII, but ECMA 262 has them too and
        // accepts more.
        let is_shared = matches!(name, "Alpha" | "Lower" | "Upper") && letter == 'p';
        match POSIX_CLASSES.iter().find(|(known, _)| *known == name) {
            Some((_, members)) if !is_shared && (letter == 'p' || self.class.is_none()) => {
                self.members(members, letter == 'P');
            }
            _ => self.output += &format!("\\{letter}{braced}"),
        }
    }

    fn members(&mut self, members: &str, is_negated: bool) {
        self.output += &match (self.class, is_negated) {
            (Some(_), _) => members.to_owned(),
            (None, false) => format!("[{members}]"),
            (None, true) => format!("[^{members}]"),
        };
    }

    /// Java allows a backslash before any punctuation, while the engine reads `\<` as a word
    /// boundary.
    fn literal(&mut self, character: char) {
        if r"^$\.*+?()[]{}|".contains(character) {
            self.output.extend(['\\', character]);
        } else if character.is_ascii() && !character.is_ascii_alphanumeric() {
            self.output += &format!("\\x{:02X}", u32::from(character));
        } else {
            self.output.push(character);
        }
    }
}
