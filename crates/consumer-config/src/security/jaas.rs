//! Parses `sasl.jaas.config` as the Java client does: a login module, a flag, options and a
//! semicolon.

use std::iter::Peekable;
use std::str::Chars;

/// The one login module of the text. It has no `Debug`: its options hold passwords.
pub(super) struct LoginModule {
    pub(super) name: String,
    options: Vec<(String, String)>,
}

impl LoginModule {
    /// Parses an entry. An error quotes no word of the text, which could be a bare password.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = Tokens(text.chars().peekable());
        let Some(Token::Text(name)) = tokens.next()? else {
            return Err("the entry must begin with the name of a login module".to_owned());
        };
        match tokens.next()? {
            Some(Token::Text(flag)) if is_flag(&flag) => {}
            _ => {
                return Err("\"required\" is missing after the login module's name".to_owned());
            }
        }
        let mut options = Vec::new();
        loop {
            let option = match tokens.next()? {
                Some(Token::Text(option)) => option,
                Some(Token::Sign(';')) => break,
                Some(Token::Sign(sign)) => {
                    return Err(format!(
                        "expected an option, found {sign:?}; put values in quotes"
                    ));
                }
                None => return Err("the final semicolon is missing".to_owned()),
            };
            let (Some(Token::Sign('=')), Some(Token::Text(value))) =
                (tokens.next()?, tokens.next()?)
            else {
                return Err("an option has no value; write it as name=\"value\"".to_owned());
            };
            options.push((option, value));
        }
        match tokens.next()? {
            None => Ok(Self { name, options }),
            Some(_) => Err(
                "unexpected text after the semicolon; only one login module is allowed".to_owned(),
            ),
        }
    }

    /// The module's class name without its package.
    pub(super) fn class(&self) -> &str {
        self.name
            .rsplit_once('.')
            .map_or(&self.name, |(_, class)| class)
    }

    pub(super) fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The value of an option. If the option appears twice, the last value applies.
    pub(super) fn option(&self, name: &str) -> Option<&str> {
        let mut from_last = self.options.iter().rev();
        let found = from_last.find(|(option, _)| option == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// Whether the word is a control flag. The flags differ only if there are several login modules.
fn is_flag(word: &str) -> bool {
    ["required", "requisite", "sufficient", "optional"]
        .iter()
        .any(|flag| flag.eq_ignore_ascii_case(word))
}

enum Token {
    Text(String),
    Sign(char),
}

struct Tokens<'a>(Peekable<Chars<'a>>);

impl Tokens<'_> {
    fn next(&mut self) -> Result<Option<Token>, String> {
        loop {
            let Some(first) = self.0.next() else {
                return Ok(None);
            };
            match first {
                blank if blank <= ' ' => {}
                '/' => self.comment()?,
                '"' | '\'' => return self.quoted(first).map(|text| Some(Token::Text(text))),
                first if is_word(first) => {
                    let mut word = String::from(first);
                    while let Some(more) = self.0.next_if(|next| is_word(*next)) {
                        word.push(more);
                    }
                    return Ok(Some(Token::Text(word)));
                }
                sign => return Ok(Some(Token::Sign(sign))),
            }
        }
    }

    fn comment(&mut self) -> Result<(), String> {
        match self.0.next() {
            Some('/') => {
                while self.0.next_if(|next| *next != '\n').is_some() {}
                Ok(())
            }
            Some('*') => {
                let mut before = ' ';
                for next in self.0.by_ref() {
                    if (before, next) == ('*', '/') {
                        return Ok(());
                    }
                    before = next;
                }
                Err("a comment is not closed".to_owned())
            }
            _ => Err("unexpected '/' outside of quotes".to_owned()),
        }
    }

    /// Reads the rest of a quoted string, up to the closing `mark`.
    fn quoted(&mut self, mark: char) -> Result<String, String> {
        let mut text = String::new();
        while let Some(next) = self.0.next_if(|next| !matches!(next, '\n' | '\r')) {
            match next {
                '\\' => text.extend(self.escaped()),
                next if next == mark => return Ok(text),
                next => text.push(next),
            }
        }
        Err("a quotation mark is not closed on its line".to_owned())
    }

    /// Reads the rest of an escape sequence, as in C. A character without a special meaning stands
    /// for itself.
    fn escaped(&mut self) -> Option<char> {
        let first = self.0.next()?;
        let Some(mut code) = first.to_digit(8) else {
            return Some(match first {
                'a' => '\u{7}',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\u{b}',
                other => other,
            });
        };
        // An octal escape is at most `\377`.
        let more = if code <= 3 { 2 } else { 1 };
        for _ in 0..more {
            let Some(digit) = self.0.peek().and_then(|next| next.to_digit(8)) else {
                break;
            };
            self.0.next();
            code = code * 8 + digit;
        }
        char::from_u32(code)
    }
}

fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || ".-_$".contains(character) || character >= '\u{a0}'
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(text: &str) -> Result<(String, Vec<(String, String)>), String> {
        LoginModule::parse(text).map(|module| (module.name, module.options))
    }

    /// The expected values are the results of `JaasContext` in kafka-clients 4.4.0.
    #[test]
    fn valid_entries_are_parsed_as_in_java() {
        type Options<'a> = &'a [(&'a str, &'a str)];
        let cases: [(&str, &str, Options<'_>); 17] = [
            (
                "M required username=\"alice\" password=\"s3cret\";",
                "M",
                &[("username", "alice"), ("password", "s3cret")],
            ),
            (
                "M required\n  username='alice'\n  password='it\\'s';",
                "M",
                &[("username", "alice"), ("password", "it's")],
            ),
            (
                "a.b.C$D Required username=alice password=x-y_z.w$1;",
                "a.b.C$D",
                &[("username", "alice"), ("password", "x-y_z.w$1")],
            ),
            (
                r#"M required password="a\"b\\c\n\t\101\0x";"#,
                "M",
                &[("password", "a\"b\\c\n\tA\0x")],
            ),
            (
                "M required password=\"a;b=c//d/*e*/\" ;",
                "M",
                &[("password", "a;b=c//d/*e*/")],
            ),
            ("/* c */ M required // why\n u=\"v\";", "M", &[("u", "v")]),
            ("M required;", "M", &[]),
            ("M required u=\"\";", "M", &[("u", "")]),
            (
                "M required u=\"\u{fc}\u{20ac}\";",
                "M",
                &[("u", "\u{fc}\u{20ac}")],
            ),
            ("M required u=\u{fc};", "M", &[("u", "\u{fc}")]),
            ("M required a.b=\"v\";", "M", &[("a.b", "v")]),
            ("M required u = \"v\" ;", "M", &[("u", "v")]),
            (
                r#"M sufficient u="\x41\a\400";"#,
                "M",
                &[("u", "x41\u{7} 0")],
            ),
            ("M required u=\"v\"w=\"x\";", "M", &[("u", "v"), ("w", "x")]),
            ("M required \"u\"=\"v\";", "M", &[("u", "v")]),
            ("M required u=a1;", "M", &[("u", "a1")]),
            // Java parses this value as a number and rejects it.
            ("M required u=123;", "M", &[("u", "123")]),
        ];
        for (text, name, options) in cases {
            let options = options
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            assert_eq!(
                read(text),
                Ok((name.to_owned(), options.collect())),
                "{text}"
            );
        }
        let twice = LoginModule::parse("M required u=\"1\" u=\"2\";")
            .ok()
            .unwrap();
        assert_eq!(twice.option("u"), Some("2"));
    }

    #[test]
    fn entries_that_java_rejects_are_rejected_with_a_reason() {
        for (text, reason) in [
            ("", "name of a login module"),
            (";", "name of a login module"),
            ("M;", "\"required\" is missing"),
            ("M maybe u=\"v\";", "\"required\" is missing"),
            ("M required u=\"v\"", "final semicolon"),
            ("M required u=\"v;", "not closed"),
            ("M required u=\"v\n\";", "not closed"),
            ("M required u=;", "has no value"),
            ("M required u;", "has no value"),
            ("M required u=a:b;", "put values in quotes"),
            ("M required u=a@b;", "put values in quotes"),
            ("M required u=\"v\"; N required;", "one login module"),
            ("M required u=a/b;", "outside of quotes"),
            ("M required /* u;", "comment is not closed"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn no_input_panics_or_leaks_a_quoted_password(text in r#"[ M;="'/*\\a-c0-9\n]{0,40}"#) {
            let with_secret = format!("M required password=\"hunter2\" {text}");
            if let Err(error) = read(&with_secret) {
                prop_assert!(!error.contains("hunter2"));
            }
            let _ = read(&text);
        }

        #[test]
        fn a_bare_password_does_not_appear_in_the_error(quote in "[\"']?", rest in "[ ;=a]{0,5}") {
            let error = read(&format!("{quote}hunter2{quote}{rest}")).unwrap_err();
            prop_assert!(!error.contains("hunter2"));
        }

        #[test]
        fn a_value_in_quotes_is_read_back(value in "\\PC*") {
            let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
            let read = read(&format!("M required password=\"{quoted}\";"));
            prop_assert_eq!(read, Ok(("M".to_owned(), vec![("password".to_owned(), value)])));
        }
    }
}
