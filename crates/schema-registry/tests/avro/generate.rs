//! Generates a writer's schema, a reader's that has evolved from it, and data. Some readers cannot
//! read some data.

use fastrand::Rng;
use serde_json::{Map, Value, json};

use crate::support::{array, decimal, long, map, prefixed, record};

type Encode = Box<dyn Fn(&mut Rng) -> Vec<u8>>;

pub(crate) struct Shape {
    pub(crate) writer: Value,
    pub(crate) reader: Value,
    /// A valid default for `writer`.
    default: Value,
    pub(crate) encode: Encode,
}

/// The root is a record, since the oracles do not know Confluent's encoding of top-level bytes.
pub(crate) fn shape(seed: u64) -> Shape {
    let random = Rng::with_seed(seed);
    Generator { random, names: 0 }.record(3)
}

fn same(schema: Value, default: Value, encode: impl Fn(&mut Rng) -> Vec<u8> + 'static) -> Shape {
    Shape {
        reader: schema.clone(),
        writer: schema,
        default,
        encode: Box::new(encode),
    }
}

fn bytes(random: &mut Rng, length: usize) -> Vec<u8> {
    let mut byte = || [0, 0xff, 0x80, random.u8(..), random.u8(..)][random.usize(..5)];
    (0..length).map(|_| byte()).collect()
}

fn text(random: &mut Rng) -> Vec<u8> {
    let chars = [
        'a', 'b', 'Z', '"', '\\', '\n', '\0', '\u{7f}', 'é', '€', '😀',
    ];
    let text = String::from_iter((0..random.u8(..4)).map(|_| random.choice(chars).unwrap()));
    prefixed(text.as_bytes())
}

fn int(random: &mut Rng) -> Vec<u8> {
    long((random.i32(..) >> random.u8(..32)).into())
}

fn wide(random: &mut Rng) -> Vec<u8> {
    long(random.i64(..) >> random.u8(..64))
}

/// Writes some blocks with a negative count and a size.
fn blocks(random: &mut Rng, item: impl Fn(&mut Rng) -> Vec<u8>) -> Vec<u8> {
    let mut out = Vec::new();
    for _ in 0..random.u8(..3) {
        let count = random.i64(1..4);
        let items = Vec::from_iter((0..count).flat_map(|_| item(random)));
        out.extend(if random.bool() {
            [long(count), items].concat()
        } else {
            [long(-count), prefixed(&items)].concat()
        });
    }
    out.push(0);
    out
}

/// A union may have each of these once.
fn kind(schema: &Value) -> &Value {
    schema.get("name").or(schema.get("type")).unwrap_or(schema)
}

struct Generator {
    random: Rng,
    names: usize,
}

impl Generator {
    fn one_in(&mut self, count: u8) -> bool {
        self.random.u8(..count) == 0
    }

    fn name(&mut self) -> String {
        self.names += 1;
        let namespace = self.random.choice(["", "a.", "a.b."]).unwrap();
        format!("{namespace}N{}", self.names)
    }

    fn any(&mut self, depth: u8) -> Shape {
        let mut shape = match self.random.u8(..10) {
            0 | 1 if depth > 0 => return self.union(depth - 1),
            2 | 3 => self.logical(),
            _ => self.branch(depth),
        };
        match self.random.u8(..100) {
            0..10 if shape.reader != "null" => shape.reader = json!(["null", shape.reader]),
            10..15 if shape.reader != "boolean" => shape.reader = json!([shape.reader, "boolean"]),
            15 => shape.reader = json!("int"),
            _ => {}
        }
        shape
    }

    fn branch(&mut self, depth: u8) -> Shape {
        match self.random.u8(..if depth == 0 { 10 } else { 17 }) {
            0..8 => self.primitive(),
            8 => self.enumeration(),
            9 => {
                let size = self.random.usize(1..5);
                let schema = json!({"type": "fixed", "name": self.name(), "size": size});
                same(schema, json!("ÿ".repeat(size)), move |random| {
                    bytes(random, size)
                })
            }
            10 | 11 => {
                let item = self.any(depth - 1);
                Shape {
                    writer: array(item.writer),
                    reader: array(item.reader),
                    default: json!([item.default, item.default]),
                    encode: Box::new(move |random| blocks(random, &item.encode)),
                }
            }
            12 | 13 => {
                let value = self.any(depth - 1);
                let entry = move |random: &mut Rng| [text(random), (value.encode)(random)].concat();
                Shape {
                    writer: map(value.writer),
                    reader: map(value.reader),
                    default: json!({"k": value.default}),
                    encode: Box::new(move |random| blocks(random, &entry)),
                }
            }
            14 => self.list(),
            _ => self.record(depth - 1),
        }
    }

    fn primitive(&mut self) -> Shape {
        type Row = (&'static [&'static str], Value, fn(&mut Rng) -> Vec<u8>);
        // The first name is the writer's type, and the others are its promotions.
        let rows: [Row; 9] = [
            (&["null"], json!(null), |_| Vec::new()),
            (&["boolean"], json!(true), |random| vec![random.u8(..2)]),
            (&["int", "long", "float", "double"], json!(-7), int),
            (&["long", "float", "double"], json!(1_i64 << 40), wide),
            (&["float", "double"], json!(0.1), |random| bytes(random, 4)),
            (&["double"], json!(-2.5), |random| bytes(random, 8)),
            (&["string", "bytes"], json!("é€"), text),
            (&["bytes", "string"], json!(""), text),
            (&["bytes"], json!("\0ÿ"), |random| {
                prefixed(&bytes(random, 3))
            }),
        ];
        let (names, default, encode) = self.random.choice(rows).unwrap();
        Shape {
            reader: json!(self.random.choice(names)),
            ..same(json!(names[0]), default, encode)
        }
    }

    fn logical(&mut self) -> Shape {
        let (size, scale) = (self.random.usize(2..40), self.random.u32(..5));
        match self.random.u8(..5) {
            0 => same(json!({"type": "int", "logicalType": "date"}), json!(1), int),
            1 => same(
                json!({"type": "long", "logicalType": "timestamp-micros"}),
                json!(1),
                wide,
            ),
            2 => {
                let schema = json!({"type": "fixed", "name": self.name(), "size": 16, "logicalType": "uuid"});
                same(schema, json!("ÿ".repeat(16)), |random| bytes(random, 16))
            }
            3 => {
                let schema = json!({"type": "fixed", "name": self.name(), "size": size,
                    "logicalType": "decimal", "precision": 4, "scale": scale});
                same(schema, json!("ÿ".repeat(size)), move |random| {
                    bytes(random, size)
                })
            }
            _ => same(decimal(scale * 9), json!("ÿ\u{1}"), move |random| {
                let length = random.usize(1..size);
                prefixed(&bytes(random, length))
            }),
        }
    }

    fn enumeration(&mut self) -> Shape {
        let mut symbols = ["A", "B", "C", "D"];
        let schema = json!({"type": "enum", "name": self.name(), "symbols": symbols});
        let mut shape = same(schema, json!("C"), |random| long(random.i64(0..4)));
        self.random.shuffle(&mut symbols);
        shape.reader["symbols"] = json!(symbols[..self.random.usize(3..5)]);
        if !self.one_in(4) {
            shape.reader["default"] = json!(symbols[1]);
        }
        shape
    }

    fn list(&mut self) -> Shape {
        let name = self.name();
        let node = |of| record(&name, &[("v", json!(of)), ("next", json!(["null", name]))]);
        Shape {
            reader: node("double"),
            ..same(node("int"), json!({"v": 1, "next": null}), |random| {
                let nodes = (0..random.u8(..4)).flat_map(|_| [int(random), long(1)].concat());
                nodes.chain([0, 0]).collect()
            })
        }
    }

    fn union(&mut self, depth: u8) -> Shape {
        let mut branches: Vec<Shape> = Vec::new();
        let mut readers: Vec<Value> = Vec::new();
        if self.random.bool() {
            branches.push(same(json!("null"), json!(null), |_| Vec::new()));
            readers.push(json!("null"));
        }
        for _ in 0..self.random.u8(1..4) {
            let new = self.branch(depth);
            if branches
                .iter()
                .all(|old| kind(&old.writer) != kind(&new.writer))
            {
                // Java would read a dropped record as any other record of the union that has
                // matching fields.
                let is_kept = new.reader["type"] == "record" || !self.one_in(12);
                if is_kept && readers.iter().all(|old| kind(old) != kind(&new.reader)) {
                    readers.push(new.reader.clone());
                }
                branches.push(new);
            }
        }
        self.random.shuffle(&mut branches);
        self.random.shuffle(&mut readers);
        Shape {
            writer: branches
                .iter()
                .map(|branch| branch.writer.clone())
                .collect(),
            reader: match readers.first() {
                // Java would read a record of another name with it.
                Some(only) if only["type"] != "record" && self.one_in(10) => only.clone(),
                _ => readers.into(),
            },
            default: branches[0].default.clone(),
            encode: Box::new(move |random| {
                let index = random.usize(..branches.len());
                [long(index as i64), (branches[index].encode)(random)].concat()
            }),
        }
    }

    fn record(&mut self, depth: u8) -> Shape {
        let (mut written, mut read, mut default) = (Vec::new(), Vec::new(), Map::new());
        let mut encoders = Vec::new();
        for index in 0..self.random.u8(1..6) {
            let (name, field) = (format!("f{index}"), self.any(depth));
            written.push(json!({"name": name, "type": field.writer}));
            match self.random.u8(..6) {
                0 => {}
                1 => read.push(
                    json!({"name": format!("g{index}"), "aliases": [name], "type": field.reader}),
                ),
                _ => read.push(json!({"name": name, "type": field.reader})),
            }
            default.insert(name, field.default);
            encoders.push(field.encode);
        }
        if self.random.bool() {
            let added = self.any(depth);
            read.push(if self.one_in(30) {
                json!({"name": "added", "type": added.writer})
            } else {
                json!({"name": "added", "type": added.writer, "default": added.default})
            });
        }
        self.random.shuffle(&mut read);
        let name = self.name();
        let mut reader = json!({"type": "record", "name": name, "fields": read});
        if name.contains('.') && self.one_in(4) {
            (reader["name"], reader["aliases"]) = (json!(format!("{name}Renamed")), json!([name]));
        }
        Shape {
            writer: json!({"type": "record", "name": name, "fields": written}),
            reader,
            default: default.into(),
            encode: Box::new(move |random| {
                encoders.iter().flat_map(|encode| encode(random)).collect()
            }),
        }
    }
}
