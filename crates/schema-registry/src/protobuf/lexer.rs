//! Splits the text of a `.proto` file into tokens, and reads its literals.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// An identifier or number, with any dots in it.
    Word(&'a str),
    /// The content of a string literal, with its escapes.
    Quoted(&'a str),
    Symbol(char),
    /// A string or comment that does not end.
    Unterminated,
    End,
}

/// A position in the text. A copy looks ahead.
#[derive(Clone, Copy)]
pub(super) struct Lexer<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let rest = text.trim_start_matches('\u{feff}');
        Self { text, rest }
    }

    /// The line on which the last token ended.
    pub(super) fn line(&self) -> usize {
        let read = &self.text[..self.text.len() - self.rest.len()];
        read.matches('\n').count() + 1
    }

    /// Consumes a keyword that a name follows. A name with a leading dot needs no space before it.
    pub(super) fn accept_before_name(&mut self, keyword: &str) -> bool {
        let mut ahead = *self;
        let Token::Word(word) = ahead.take() else {
            return false;
        };
        let name = word
            .strip_prefix(keyword)
            .filter(|name| name.is_empty() || name.starts_with('.'));
        if let Some(name) = name {
            self.rest = &self.text[self.text.len() - ahead.rest.len() - name.len()..];
        }
        name.is_some()
    }

    pub(super) fn peek(mut self) -> Token<'a> {
        self.take()
    }

    pub(super) fn take(&mut self) -> Token<'a> {
        loop {
            self.rest = self.rest.trim_start();
            if self.rest.starts_with("//") || self.rest.starts_with('#') {
                self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let Some((_, rest)) = comment.split_once("*/") else {
                    return Token::Unterminated;
                };
                self.rest = rest;
            } else {
                break;
            }
        }
        let is_word = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '.');
        let (token, length) = match self.rest.chars().next() {
            None => (Token::End, 0),
            Some(quote @ ('"' | '\'')) => {
                let content = &self.rest[1..];
                let mut escaped = false;
                let end = content.find(|letter| {
                    let is_end = letter == quote && !escaped;
                    escaped = letter == '\\' && !escaped;
                    is_end
                });
                end.map_or((Token::Unterminated, 0), |end| {
                    (Token::Quoted(&content[..end]), end + 2)
                })
            }
            Some(first) if is_word(first) => {
                let end = self.rest.find(|letter| !is_word(letter));
                let end = end.unwrap_or(self.rest.len());
                (Token::Word(&self.rest[..end]), end)
            }
            Some(symbol) => (Token::Symbol(symbol), symbol.len_utf8()),
        };
        self.rest = &self.rest[length..];
        token
    }
}

/// Reads a decimal, octal or hexadecimal literal with an optional minus sign.
pub(super) fn integer(text: &str) -> Option<i128> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let magnitude = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    Some(sign * i128::from(magnitude.ok()?))
}

/// Replaces C escapes. An unknown escape stands for its letter.
pub(super) fn unescape(mut text: &[u8]) -> Vec<u8> {
    fn digits(text: &mut &[u8], radix: u32, most: usize) -> u32 {
        let mut value = 0;
        for _ in 0..most {
            let digit = text.first().and_then(|&b| char::from(b).to_digit(radix));
            let Some(digit) = digit else { break };
            value = value * radix + digit;
            *text = &text[1..];
        }
        value
    }
    let mut bytes = Vec::with_capacity(text.len());
    loop {
        match *text {
            [] => return bytes,
            [b'\\', b'0'..=b'7', ..] => {
                text = &text[1..];
                bytes.push(digits(&mut text, 8, 3) as u8);
            }
            [b'\\', b'x' | b'X', ..] => {
                text = &text[2..];
                bytes.push(digits(&mut text, 16, 2) as u8);
            }
            [b'\\', form @ (b'u' | b'U'), ..] => {
                text = &text[2..];
                let mut code = digits(&mut text, 16, if form == b'u' { 4 } else { 8 });
                if let (0xd800..0xdc00, Some(low)) = (code, text.strip_prefix(b"\\u")) {
                    text = low;
                    code = 0x10000 + ((code & 0x3ff) << 10) + (digits(&mut text, 16, 4) & 0x3ff);
                }
                let letter = char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER);
                bytes.extend(letter.encode_utf8(&mut [0; 4]).bytes());
            }
            [b'\\', letter, ..] => {
                text = &text[2..];
                let control = (7..).zip(b"abtnvfr").find(|(_, name)| **name == letter);
                bytes.push(control.map_or(letter, |(code, _)| code));
            }
            [byte, ..] => {
                text = &text[1..];
                bytes.push(byte);
            }
        }
    }
}
