//! Reads the text of a `.proto` file. The registry has accepted the schema, so this checks only
//! what decoding needs.
//!
//! `protox` validates a schema as a compiler must, and does not support editions. It rejects
//! schemas that registries hold, such as those with Confluent's options but no import, or with both
//! of the fields `user_name` and `username`.

use super::descriptor::{self, Enum, EnumValue, Features, Field, File, Message, camel_case};
use super::lexer::Token::{End, Quoted, Symbol, Unterminated, Word};
use super::lexer::{self, Lexer, Token};

/// Protoc's limit for nested definitions. It also bounds the parser's recursion.
const MAX_NESTING: usize = 32;

#[derive(Debug, thiserror::Error)]
pub(super) enum SyntaxError {
    #[error("line {line}: expected {expected}")]
    Expected { line: usize, expected: String },
    #[error("more than {MAX_NESTING} definitions are nested")]
    Nesting,
}

type Parsed<T = ()> = Result<T, SyntaxError>;

/// The options that affect decoding.
#[derive(Default)]
struct Options {
    default: Option<Vec<u8>>,
    json_name: Option<String>,
    message: descriptor::MessageOptions,
    features: Features,
}

pub(super) fn parse(text: &str) -> Parsed<File> {
    Parser {
        lexer: Lexer::new(text),
        depth: 0,
        is_proto3: false,
    }
    .file()
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    depth: usize,
    is_proto3: bool,
}

impl<'a> Parser<'a> {
    fn file(&mut self) -> Parsed<File> {
        let mut file = File::default();
        let mut options = Options::default();
        let mut top = Message::default();
        while !self.accept(End) {
            if self.definition(&mut top, &mut options)? {
                continue;
            }
            match self.lexer.take() {
                Word("syntax") => {
                    self.expect('=')?;
                    file.syntax = self.string()?;
                    self.is_proto3 = file.syntax == "proto3";
                }
                Word("edition") => {
                    self.expect('=')?;
                    file.syntax = "editions".to_owned();
                    file.edition = match self.string()?.as_str() {
                        "2023" => descriptor::EDITION_2023,
                        "2024" => descriptor::EDITION_2024,
                        "2026" => descriptor::EDITION_2026,
                        _ => 0,
                    };
                }
                Word("package") => file.package = self.name()?,
                Word("import") => {
                    if self.accept(Word("public")) {
                        file.public_imports.push(file.imports.len() as u32);
                    } else if !self.accept(Word("weak")) {
                        self.accept(Word("option"));
                    }
                    file.imports.push(self.string()?);
                }
                Word("service") => {
                    self.word()?;
                    self.expect('{')?;
                    self.skip_to(&['}'], |_| {})?;
                    self.expect('}')?;
                    continue;
                }
                _ => return Err(self.expected("a definition")),
            }
            self.expect(';')?;
        }
        file.messages = top.messages;
        file.enums = top.enums;
        file.extensions = top.extensions;
        file.options.features = options.features;
        Ok(file)
    }

    /// Reads a statement that both files and messages may contain. Returns false before any other.
    fn definition(&mut self, parent: &mut Message, options: &mut Options) -> Parsed<bool> {
        let mut ahead = self.lexer;
        if matches!(ahead.take(), Word("export" | "local"))
            && matches!(ahead.peek(), Word("message" | "enum"))
        {
            let mut name = ahead;
            name.take();
            // Only a definition has a name next. `export message = 1;` declares a field.
            if matches!(name.peek(), Word(_)) {
                self.lexer = ahead;
            }
        }
        if self.accept(Word("message")) {
            let name = self.word()?;
            parent.messages.push(self.message(name)?);
        } else if self.accept(Word("enum")) {
            parent.enums.push(self.enumeration()?);
        } else if self.lexer.accept_before_name("extend") {
            let extendee = self.name()?;
            // Each field holds a copy of the name.
            if extendee.len() > 1024 {
                return Err(self.expected("a name of at most 1024 bytes"));
            }
            self.block(|parser| {
                let mut field = parser.field(parent)?;
                field.extendee.clone_from(&extendee);
                parent.extensions.push(field);
                Ok(())
            })?;
        } else if self.accept(Word("option")) {
            self.option(options)?;
            self.expect(';')?;
        } else {
            return Ok(self.accept(Symbol(';')));
        }
        Ok(true)
    }

    fn message(&mut self, name: &str) -> Parsed<Message> {
        if self.depth == MAX_NESTING {
            return Err(SyntaxError::Nesting);
        }
        self.depth += 1;
        let mut message = Message::default();
        let mut options = Options::default();
        let mut oneofs = 0;
        self.block(|parser| {
            if parser.accept(Word("reserved")) || parser.accept(Word("extensions")) {
                parser.skip_to(&[';'], |_| {})?;
            } else if parser.accept(Word("oneof")) {
                parser.oneof(&mut message, oneofs)?;
                oneofs += 1;
            } else if !parser.definition(&mut message, &mut options)? {
                let field = parser.field(&mut message)?;
                message.fields.push(field);
            }
            Ok(())
        })?;
        self.depth -= 1;
        message.name = name.to_owned();
        message.options = options.message;
        Ok(message)
    }

    fn oneof(&mut self, message: &mut Message, index: u32) -> Parsed {
        self.word()?;
        self.block(|parser| {
            if parser.accept(Word("option")) {
                return parser.option(&mut Options::default());
            }
            let mut field = parser.field(message)?;
            field.oneof = Some(index);
            message.fields.push(field);
            Ok(())
        })
    }

    /// Reads a field, and adds the type that a map or group implies to `parent`.
    fn field(&mut self, parent: &mut Message) -> Parsed<Field> {
        let is_optional = self.lexer.accept_before_name("optional");
        let label = if self.lexer.accept_before_name("repeated") {
            descriptor::REPEATED
        } else if self.lexer.accept_before_name("required") {
            descriptor::REQUIRED
        } else {
            0
        };
        let type_name = self.name()?;
        let mut entry = Vec::new();
        if type_name == "map" && self.accept(Symbol('<')) {
            entry.push(Field::new("key", 1, self.name()?));
            self.expect(',')?;
            entry.push(Field::new("value", 2, self.name()?));
            self.expect('>')?;
        }
        let name = self.word()?;
        self.expect('=')?;
        let mut field = Field::new(name, self.number()?, type_name);
        let options = self.bracketed_options()?;
        field.label = label;
        field.proto3_optional = is_optional && self.is_proto3;
        field.json_name = options.json_name;
        field.options.features = options.features;
        field.default_value = options.default;
        if let (descriptor::BYTES, Some(bytes)) = (field.type_number, &mut field.default_value) {
            *bytes = bytes.escape_ascii().collect();
        }
        let mut implied = if field.type_name == "group" && self.lexer.peek() == Symbol('{') {
            field.name.make_ascii_lowercase();
            field.type_number = descriptor::GROUP;
            self.message(name)?
        } else {
            self.expect(';')?;
            if entry.is_empty() {
                return Ok(field);
            }
            field.label = descriptor::REPEATED;
            for part in &mut entry {
                part.options.features = options.features;
            }
            Message {
                name: camel_case(name, true) + "Entry",
                fields: entry,
                options: descriptor::MessageOptions {
                    map_entry: true,
                    message_set_wire_format: false,
                },
                ..Message::default()
            }
        };
        implied.is_implied = true;
        field.type_name.clone_from(&implied.name);
        parent.messages.push(implied);
        Ok(field)
    }

    fn enumeration(&mut self) -> Parsed<Enum> {
        let name = self.word()?.to_owned();
        let mut values = Vec::new();
        self.block(|parser| {
            let name = parser.word()?;
            if parser.accept(Symbol('=')) {
                let name = name.to_owned();
                let number = parser.number()?;
                let mut options = descriptor::EnumValueOptions::default();
                options.json.string = parser.bracketed_options()?.json_name;
                values.push(EnumValue {
                    name,
                    number,
                    options,
                });
            } else if matches!(name, "option" | "reserved") {
                parser.skip_to(&[';'], |_| {})?;
            } else {
                return Err(parser.expected("`=`"));
            }
            parser.expect(';')
        })?;
        Ok(Enum { name, values })
    }

    fn bracketed_options(&mut self) -> Parsed<Options> {
        let mut options = Options::default();
        if self.accept(Symbol('[')) {
            while !self.accept(Symbol(']')) {
                self.option(&mut options)?;
                self.accept(Symbol(','));
            }
        }
        Ok(options)
    }

    /// Custom options are skipped without being resolved, since Confluent's own need no import.
    fn option(&mut self, options: &mut Options) -> Parsed {
        let mut name = String::new();
        loop {
            match self.lexer.take() {
                Symbol('=') => break,
                Word(word) => name.push_str(word),
                Symbol(symbol @ ('(' | ')')) => name.push(symbol),
                _ => return Err(self.expected("an option's name and `=`")),
            }
        }
        let mut value = Vec::new();
        let mut previous = "";
        self.skip_to(&[',', ';', ']'], |token| match token {
            Word(word) if name == "features" => {
                options.features.set(previous, word);
                previous = word;
            }
            Word(word) => value.extend(word.bytes()),
            Quoted(text) => value.extend(lexer::unescape(text.as_bytes())),
            Symbol('-') => value.push(b'-'),
            _ => {}
        })?;
        let text = String::from_utf8_lossy(&value);
        match name.replace("(.", "(").as_str() {
            "default" => options.default = Some(value),
            "json_name" | "(pb.enumvalue.json).string" => {
                options.json_name = Some(text.into_owned())
            }
            "(pb.enumvalue.json)" => {
                options.json_name = text.strip_prefix("string").map(str::to_owned)
            }
            "map_entry" => options.message.map_entry = text == "true",
            "message_set_wire_format" => options.message.message_set_wire_format = text == "true",
            _ => {
                if let Some(feature) = name.strip_prefix("features.") {
                    options.features.set(feature, &text);
                }
            }
        }
        Ok(())
    }

    /// Passes each token to `inspect`, and stops before one of `ends` that is outside brackets.
    fn skip_to(&mut self, ends: &[char], mut inspect: impl FnMut(Token<'a>)) -> Parsed {
        let mut depth = 0_usize;
        loop {
            match self.lexer.peek() {
                Symbol(symbol) if depth == 0 && ends.contains(&symbol) => return Ok(()),
                Symbol('{' | '[') => depth += 1,
                Symbol('}' | ']') if depth > 0 => depth -= 1,
                Symbol('}' | ']') | Unterminated | End => {
                    return Err(self.expected("the end of the statement"));
                }
                _ => {}
            }
            inspect(self.lexer.take());
        }
    }

    /// Reads statements in braces.
    fn block(&mut self, mut statement: impl FnMut(&mut Self) -> Parsed) -> Parsed {
        self.expect('{')?;
        while !self.accept(Symbol('}')) {
            if !self.accept(Symbol(';')) {
                statement(self)?;
            }
        }
        Ok(())
    }

    /// A dotted name may have spaces or line breaks around its dots.
    fn name(&mut self) -> Parsed<String> {
        let mut name = self.word()?.to_owned();
        while let Word(next) = self.lexer.peek()
            && (name.ends_with('.') || next.starts_with('.'))
        {
            name.push_str(self.word()?);
        }
        Ok(name)
    }

    fn word(&mut self) -> Parsed<&'a str> {
        match self.lexer.take() {
            Word(word) => Ok(word),
            _ => Err(self.expected("a name or number")),
        }
    }

    fn number<T: TryFrom<i128>>(&mut self) -> Parsed<T> {
        let sign = if self.accept(Symbol('-')) { -1 } else { 1 };
        let number = lexer::integer(self.word()?).and_then(|n| T::try_from(sign * n).ok());
        number.ok_or_else(|| self.expected("a 32-bit integer"))
    }

    /// Adjacent literals form one string.
    fn string(&mut self) -> Parsed<String> {
        let mut bytes = None;
        while let Quoted(text) = self.lexer.peek() {
            self.lexer.take();
            let joined = bytes.get_or_insert_with(Vec::new);
            joined.extend(lexer::unescape(text.as_bytes()));
        }
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        text.ok_or_else(|| self.expected("a string"))
    }

    fn accept(&mut self, token: Token<'_>) -> bool {
        let mut ahead = self.lexer;
        let found = ahead.take() == token;
        if found {
            self.lexer = ahead;
        }
        found
    }

    fn expect(&mut self, symbol: char) -> Parsed {
        if self.lexer.take() == Symbol(symbol) {
            return Ok(());
        }
        Err(self.expected(&format!("`{symbol}`")))
    }

    fn expected(&self, expected: &str) -> SyntaxError {
        SyntaxError::Expected {
            line: self.lexer.line(),
            expected: expected.to_owned(),
        }
    }
}
