//! The parts of `descriptor.proto` that affect decoding. Other options, services and reserved names
//! are never read.

pub(super) const REQUIRED: i32 = 2;
pub(super) const REPEATED: i32 = 3;

pub(super) const GROUP: i32 = 10;
pub(super) const BYTES: i32 = 12;

pub(super) const EDITION_2023: i32 = 1000;
pub(super) const EDITION_2024: i32 = 1001;
pub(super) const EDITION_2026: i32 = 1002;

/// The keyword of each field type, in the order of the types' numbers, which start at 1.
const KEYWORDS: [&str; 18] = [
    "double", "float", "int64", "uint64", "int32", "fixed64", "fixed32", "bool", "string", "", "",
    "bytes", "uint32", "", "sfixed32", "sfixed64", "sint32", "sint64",
];

#[derive(prost::Message)]
pub(super) struct File {
    #[prost(string, tag = "2")]
    pub(super) package: String,
    #[prost(string, repeated, tag = "3")]
    pub(super) imports: Vec<String>,
    /// Indexes into `imports`.
    #[prost(uint32, repeated, tag = "10")]
    pub(super) public_imports: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    pub(super) messages: Vec<Message>,
    #[prost(message, repeated, tag = "5")]
    pub(super) enums: Vec<Enum>,
    #[prost(message, repeated, tag = "7")]
    pub(super) extensions: Vec<Field>,
    #[prost(message, required, tag = "8")]
    pub(super) options: FileOptions,
    #[prost(string, tag = "12")]
    pub(super) syntax: String,
    #[prost(int32, tag = "14")]
    pub(super) edition: i32,
}

#[derive(prost::Message)]
pub(super) struct Message {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    pub(super) messages: Vec<Self>,
    #[prost(message, repeated, tag = "4")]
    pub(super) enums: Vec<Enum>,
    #[prost(message, repeated, tag = "6")]
    pub(super) extensions: Vec<Field>,
    #[prost(message, required, tag = "7")]
    pub(super) options: MessageOptions,
    /// Set by the parser for the type of a `map<>` or group field. `descriptor.proto` does not use
    /// this number.
    #[prost(bool, tag = "19000")]
    pub(super) is_implied: bool,
}

#[derive(prost::Message)]
pub(super) struct Field {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) extendee: String,
    #[prost(uint32, tag = "3")]
    pub(super) number: u32,
    #[prost(int32, tag = "4")]
    pub(super) label: i32,
    /// May be 0 if there is a `type_name`.
    #[prost(int32, tag = "5")]
    pub(super) type_number: i32,
    #[prost(string, tag = "6")]
    pub(super) type_name: String,
    /// The default as text. The default of a `bytes` field has C escapes.
    #[prost(bytes = "vec", optional, tag = "7")]
    pub(super) default_value: Option<Vec<u8>>,
    #[prost(message, required, tag = "8")]
    pub(super) options: FieldOptions,
    #[prost(uint32, optional, tag = "9")]
    pub(super) oneof: Option<u32>,
    #[prost(string, optional, tag = "10")]
    pub(super) json_name: Option<String>,
    #[prost(bool, tag = "17")]
    pub(super) proto3_optional: bool,
}

impl Field {
    /// A field whose type is a keyword or the name of a message or enum.
    pub(super) fn new(name: &str, number: u32, type_name: String) -> Self {
        let scalar = (1..).zip(KEYWORDS).find(|(_, word)| *word == type_name);
        Self {
            name: name.to_owned(),
            number,
            type_number: scalar.map_or(0, |(number, _)| number),
            type_name,
            ..Self::default()
        }
    }

    /// The keyword of a scalar type, or else an empty string.
    pub(super) fn keyword(&self) -> &'static str {
        let scalar = (1..).zip(KEYWORDS).find(|(n, _)| *n == self.type_number);
        scalar.map_or("", |(_, word)| word)
    }
}

#[derive(prost::Message)]
pub(super) struct Enum {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) values: Vec<EnumValue>,
}

#[derive(prost::Message)]
pub(super) struct EnumValue {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(int32, tag = "2")]
    pub(super) number: i32,
    #[prost(message, required, tag = "3")]
    pub(super) options: EnumValueOptions,
}

#[derive(prost::Message)]
pub(super) struct EnumValueOptions {
    /// The extension `pb.enumvalue.json`.
    #[prost(message, required, tag = "998")]
    pub(super) json: EnumValueJson,
}

#[derive(prost::Message)]
pub(super) struct EnumValueJson {
    #[prost(string, optional, tag = "1")]
    pub(super) string: Option<String>,
}

#[derive(prost::Message)]
pub(super) struct FileOptions {
    #[prost(message, required, tag = "50")]
    pub(super) features: Features,
}

#[derive(prost::Message)]
pub(super) struct MessageOptions {
    #[prost(bool, tag = "1")]
    pub(super) message_set_wire_format: bool,
    #[prost(bool, tag = "7")]
    pub(super) map_entry: bool,
}

#[derive(prost::Message)]
pub(super) struct FieldOptions {
    #[prost(message, required, tag = "21")]
    pub(super) features: Features,
}

/// The features of editions that change decoding. Only files and fields may set them.
#[derive(Clone, Copy, prost::Message)]
pub(super) struct Features {
    #[prost(int32, optional, tag = "1")]
    pub(super) field_presence: Option<i32>,
    #[prost(int32, optional, tag = "4")]
    pub(super) utf8_validation: Option<i32>,
    #[prost(int32, optional, tag = "5")]
    pub(super) message_encoding: Option<i32>,
}

impl Features {
    pub(super) const IMPLICIT: Option<i32> = Some(2);
    pub(super) const LEGACY_REQUIRED: Option<i32> = Some(3);
    pub(super) const UNVERIFIED: Option<i32> = Some(3);
    pub(super) const DELIMITED: Option<i32> = Some(2);

    /// Applies a feature as source text spells it, and skips those that do not change decoding.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        match (name, value) {
            ("field_presence", "EXPLICIT") => self.field_presence = Some(1),
            ("field_presence", "IMPLICIT") => self.field_presence = Self::IMPLICIT,
            ("field_presence", "LEGACY_REQUIRED") => self.field_presence = Self::LEGACY_REQUIRED,
            ("utf8_validation", "VERIFY") => self.utf8_validation = Some(2),
            ("utf8_validation", "NONE") => self.utf8_validation = Self::UNVERIFIED,
            ("message_encoding", "LENGTH_PREFIXED") => self.message_encoding = Some(1),
            ("message_encoding", "DELIMITED") => self.message_encoding = Self::DELIMITED,
            _ => {}
        }
    }

    pub(super) fn inherit(self, parent: Self) -> Self {
        Self {
            field_presence: self.field_presence.or(parent.field_presence),
            utf8_validation: self.utf8_validation.or(parent.utf8_validation),
            message_encoding: self.message_encoding.or(parent.message_encoding),
        }
    }
}

/// Protoc's rule for JSON names, and with `capital` for the names of map entries.
pub(super) fn camel_case(name: &str, mut capital: bool) -> String {
    let mut result = String::with_capacity(name.len());
    for letter in name.chars() {
        match letter {
            '_' => {}
            _ if capital => result.push(letter.to_ascii_uppercase()),
            _ => result.push(letter),
        }
        capital = letter == '_';
    }
    result
}
