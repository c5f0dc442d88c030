//! Generates schemas, and records in every legal encoding: shuffled, repeated, split, packed or
//! not, with unknown fields.

use std::fmt::Write;

use fastrand::Rng;

use crate::support::{any, bytes, double, group, imports, int, tagged, varint};

const SCALARS: [&str; 15] = [
    "int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32",
    "sfixed64", "bool", "string", "bytes", "float", "double",
];
/// The first so many of the scalars may be map keys.
const KEYS: usize = 12;
const WELL_KNOWN: [&str; 13] = [
    "Any",
    "Duration",
    "FieldMask",
    "Timestamp",
    "Value",
    "Struct",
    "ListValue",
    "BoolValue",
    "BytesValue",
    "DoubleValue",
    "Int64Value",
    "StringValue",
    "UInt32Value",
];
const MESSAGES: usize = 3;
const UNKNOWN_FIELD: u32 = 77;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Syntax {
    Proto2,
    Proto3,
    Editions,
}

#[derive(Clone, Copy)]
enum Type {
    Scalar(&'static str),
    Enum,
    Message(usize),
    Delimited(usize),
    /// A proto2 group with one integer.
    Group,
    WellKnown(&'static str),
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Single,
    Oneof,
    List,
    Map(&'static str),
}

pub(crate) struct Generator {
    random: Rng,
    syntax: Syntax,
    package: String,
    messages: Vec<Vec<(u32, Type, Shape)>>,
    pub(crate) text: String,
}

impl Generator {
    pub(crate) fn new(seed: u64, syntax: Syntax) -> Self {
        let header = match syntax {
            Syntax::Proto2 => "syntax = 'proto2';",
            Syntax::Proto3 => "syntax = 'proto3';",
            Syntax::Editions => "edition = '2023';",
        };
        let mut generator = Self {
            random: Rng::with_seed(seed),
            syntax,
            package: format!("p{seed}"),
            messages: Vec::new(),
            text: format!("{header} package p{seed};\n{}", imports()),
        };
        if syntax == Syntax::Editions && seed.is_multiple_of(2) {
            generator.text += "option features.field_presence = IMPLICIT;\n";
        }
        for index in 0..MESSAGES {
            generator.declare_message(index);
        }
        generator.text += "enum E { ZERO = 0; ONE = 1; MINUS = -2; FAR = 0x7fffffff; }\n";
        generator
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.usize(..choices.len())]
    }

    fn declare_message(&mut self, index: usize) {
        let mut numbers = Vec::from_iter((1..=16).chain([100, 2048, 536_870_911]));
        self.random.shuffle(&mut numbers);
        numbers.truncate(self.random.usize(1..10));
        let (mut fields, mut plain, mut oneof) = (Vec::new(), String::new(), String::new());
        for number in numbers {
            let key = self.pick(&SCALARS[..KEYS]);
            let shapes = [
                Shape::Single,
                Shape::Single,
                Shape::Oneof,
                Shape::List,
                Shape::Map(key),
            ];
            let (shape, other) = (self.pick(&shapes), self.random.usize(..MESSAGES));
            let kind = match (self.random.u8(..10), self.syntax, shape) {
                (0, ..) => Type::Enum,
                (1 | 2, ..) => Type::WellKnown(self.pick(&WELL_KNOWN)),
                (3, ..) | (4, _, Shape::Map(_)) | (4, Syntax::Proto3, _) => Type::Message(other),
                (4, Syntax::Proto2, _) => Type::Group,
                (4, Syntax::Editions, _) => Type::Delimited(other),
                _ => Type::Scalar(self.pick(&SCALARS)),
            };
            let line = self.declare_field(number, kind, shape);
            *(if shape == Shape::Oneof {
                &mut oneof
            } else {
                &mut plain
            }) += &line;
            fields.push((number, kind, shape));
        }
        if !oneof.is_empty() {
            oneof = format!("oneof choice {{\n{oneof}}}\n");
        }
        writeln!(self.text, "message M{index} {{\n{plain}{oneof}}}").unwrap();
        self.messages.push(fields);
    }

    fn declare_field(&mut self, number: u32, kind: Type, shape: Shape) -> String {
        let coin = self.random.bool();
        let label = match (shape, self.syntax) {
            (Shape::List, _) => "repeated",
            (Shape::Single, Syntax::Proto2) => "optional",
            (Shape::Single, Syntax::Proto3) if coin => "optional",
            _ => "",
        };
        let mut name = match kind {
            Type::Scalar(name) => name.to_owned(),
            Type::Enum => "E".to_owned(),
            Type::Message(index) if coin => format!(".{}.M{index}", self.package),
            Type::Message(index) | Type::Delimited(index) => format!("M{index}"),
            Type::WellKnown(name) => format!("google.protobuf.{name}"),
            Type::Group => {
                return format!(
                    "{label} group G{number} = {number} {{ optional sint32 n = 1; }}\n"
                );
            }
        };
        if let Shape::Map(key) = shape {
            name = format!("map<{key}, {name}>");
        }
        let option = match (kind, shape, self.syntax) {
            (Type::Delimited(_), ..) => "[features.message_encoding = DELIMITED]".to_owned(),
            (Type::Scalar(_) | Type::Enum, Shape::Single, Syntax::Editions) if coin => {
                let presence = self.pick(&["EXPLICIT", "IMPLICIT"]);
                format!("[features = {{ field_presence: {presence} }}]")
            }
            (Type::Enum, Shape::Single, Syntax::Proto2) => "[default = MINUS]".to_owned(),
            _ if self.random.u8(..8) == 0 => {
                format!("[json_name = 'é {number}', deprecated = true]")
            }
            _ => String::new(),
        };
        format!("{label} {name} field_{number}_x = {number} {option};\n")
    }

    /// A record of the first message type.
    pub(crate) fn record(&mut self) -> Vec<u8> {
        self.message(0, 3)
    }

    fn message(&mut self, index: usize, depth: u32) -> Vec<u8> {
        let mut parts = Vec::new();
        for (number, kind, shape) in self.messages[index].clone() {
            let count = if depth == 0 {
                0
            } else {
                self.pick(&[0, 1, 1, 2, 3])
            };
            parts.extend((0..count).map(|_| self.occurrence(number, kind, shape, depth - 1)));
        }
        match self.random.u8(..8) {
            0 => parts.push(bytes(UNKNOWN_FIELD, b"\xff")),
            1 => parts.push(group(UNKNOWN_FIELD, &group(1, &double(1, 1.0)))),
            _ => {}
        }
        if self.random.bool() {
            self.random.shuffle(&mut parts);
        }
        parts.concat()
    }

    fn occurrence(&mut self, number: u32, kind: Type, shape: Shape, depth: u32) -> Vec<u8> {
        if let Shape::Map(key) = shape {
            let mut entry = [
                self.single(1, Type::Scalar(key), 0),
                self.single(2, kind, depth),
            ];
            self.random.shuffle(&mut entry);
            // `prost-reflect` cannot print an empty `Any`.
            let count = if matches!(kind, Type::WellKnown("Any")) {
                2
            } else {
                self.pick(&[0, 1, 2, 2, 2])
            };
            return bytes(number, entry[..count].concat());
        }
        if shape == Shape::List && self.random.bool() && self.number(kind).is_some() {
            let values = (0..self.random.u8(..4)).flat_map(|_| self.number(kind).unwrap().1);
            return bytes(number, Vec::from_iter(values));
        }
        self.single(number, kind, depth)
    }

    fn single(&mut self, number: u32, kind: Type, depth: u32) -> Vec<u8> {
        if let Some((wire, value)) = self.number(kind) {
            return tagged(number, wire, &value);
        }
        match kind {
            Type::Message(index) => bytes(number, self.message(index, depth)),
            Type::Delimited(index) => group(number, &self.message(index, depth)),
            Type::Group => group(number, &self.single(1, Type::Scalar("sint32"), 0)),
            Type::WellKnown(name) => bytes(number, self.well_known(name, depth)),
            Type::Scalar("bytes") => {
                let length = self.random.u8(..6);
                bytes(
                    number,
                    Vec::from_iter((0..length).map(|_| self.random.u8(..))),
                )
            }
            _ => bytes(number, self.pick(&["", "a", "12", "\"\\\n\0{", "größe 🦀"])),
        }
    }

    /// The wire type and bytes of a value, if the type can be packed.
    fn number(&mut self, kind: Type) -> Option<(u32, Vec<u8>)> {
        let some = self.random.u64(..) >> self.random.u32(..64);
        let bits = self.pick(&[0, 1, u64::MAX, 1 << 63, 1 << 31, some, some, !some]);
        let float = f64::from_bits(self.random.u64(..));
        let float = self.pick(&[float, float, 0.0, 0.1, -2.5, f64::NAN, f64::NEG_INFINITY]);
        Some(match kind {
            // Google's libraries drop an unknown number of a proto2 enum, which this decoder keeps.
            Type::Enum if self.syntax == Syntax::Proto2 => {
                (0, varint(self.pick(&[0, 1, -2]) as u64))
            }
            Type::Enum => (0, varint(self.pick(&[0, 1, -2, 5, i32::MAX]) as u64)),
            Type::Scalar("bool") => (0, varint(bits % 3)),
            Type::Scalar("int32" | "int64" | "uint32" | "uint64" | "sint64") => (0, varint(bits)),
            Type::Scalar("sint32") => (0, varint(bits & 0xffff_ffff)),
            Type::Scalar("fixed32" | "sfixed32") => (5, (bits as u32).to_le_bytes().into()),
            Type::Scalar("fixed64" | "sfixed64") => (1, bits.to_le_bytes().into()),
            Type::Scalar("double") => (1, float.to_le_bytes().into()),
            Type::Scalar("float") => {
                let some = f32::from_bits(self.random.u32(..));
                let float = self.pick(&[some, some, 0.0, 123.45, f32::NAN, f32::INFINITY]);
                (5, float.to_le_bytes().into())
            }
            _ => return None,
        })
    }

    fn well_known(&mut self, name: &str, depth: u32) -> Vec<u8> {
        let unit = self.pick(&[1, 1000, 1_000_000, 1_000_000_000]);
        let nanos = self.random.i64(0..1_000_000_000) / unit * unit;
        let count = self.random.u8(..3);
        match name {
            "Any" if count == 0 => any(
                "google.protobuf.Timestamp",
                &self.well_known("Timestamp", 0),
            ),
            "Any" => any(&format!("{}.M1", self.package), &self.message(1, depth)),
            "Timestamp" => {
                let seconds = self.random.i64(-62_135_596_800..253_402_300_800);
                [int(1, seconds), int(2, nanos)].concat()
            }
            "Duration" => {
                let seconds = self.random.i64(0..315_576_000_000) >> self.random.u8(..50);
                let sign = self.pick(&[1, -1]);
                [int(1, sign * seconds), int(2, sign * nanos)].concat()
            }
            "FieldMask" => bytes(1, "user.display_name").repeat(count.into()),
            "Struct" => Vec::from_iter((0..count).flat_map(|_| {
                let key = self.single(1, Type::Scalar("string"), 0);
                bytes(1, [key, bytes(2, self.well_known("Value", depth))].concat())
            })),
            "ListValue" => {
                Vec::from_iter((0..count).flat_map(|_| bytes(1, self.well_known("Value", depth))))
            }
            "Value" => match self.random.u8(..if depth == 0 { 4 } else { 6 }) {
                0 => int(1, 0),
                1 => double(2, self.random.f64()),
                2 => self.single(3, Type::Scalar("string"), 0),
                3 => self.single(4, Type::Scalar("bool"), 0),
                4 => bytes(5, self.well_known("Struct", depth - 1)),
                _ => bytes(6, self.well_known("ListValue", depth - 1)),
            },
            _ if count == 0 => Vec::new(),
            "DoubleValue" => double(1, self.random.f64()),
            "BoolValue" => self.single(1, Type::Scalar("bool"), 0),
            "BytesValue" | "StringValue" => self.single(1, Type::Scalar("string"), 0),
            _ => self.single(1, Type::Scalar("int64"), 0),
        }
    }
}
