//! Compares both mappings with `prost-reflect`, and the parser with `protox`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use protox::file::{File, FileResolver, GoogleFileResolver};
use serde_json::Value;

use crate::generate::{Generator, Syntax};
use crate::support::Schema;

struct Source(String);

impl FileResolver for Source {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match name {
            "a.proto" => File::from_source(name, &self.0),
            _ => GoogleFileResolver::new().open_file(name),
        }
    }
}

fn compile(text: &str) -> MessageDescriptor {
    let mut compiler = protox::Compiler::with_file_resolver(Source(text.to_owned()));
    compiler.open_file("a.proto").unwrap();
    let file = compiler.descriptor_pool().get_file_by_name("a.proto");
    file.unwrap().messages().next().unwrap()
}

/// `to_value` casts a float to a double, where the decoder keeps the float's digits.
fn agree(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(a, b)| agree(a, b))
        }
        (Value::Object(ours), Value::Object(theirs)) => {
            let has = |(key, a)| theirs.get::<String>(key).is_some_and(|b| agree(a, b));
            ours.len() == theirs.len() && ours.iter().all(has)
        }
        _ if ours.is_f64() && theirs.is_f64() => {
            ours == theirs || ours.as_f64().map(|n| f64::from(n as f32)) == theirs.as_f64()
        }
        _ => ours == theirs,
    }
}

#[test]
fn generated_records_agree_with_prost_reflect() {
    let for_serde = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(false)
        .skip_default_fields(false);
    for seed in 0..300 {
        let mut generator =
            Generator::new(seed, [Syntax::Proto2, Syntax::Proto3][seed as usize % 2]);
        let descriptor = compile(&generator.text);
        let encoded = STANDARD.encode(descriptor.parent_file().encode_to_vec());
        let schemas = [&generator.text, &encoded].map(|text| Schema::new(text, &[]));
        for _ in 0..10 {
            let record = generator.record();
            let message = DynamicMessage::decode(descriptor.clone(), record.as_slice()).unwrap();
            let json: Value = serde_json::to_string(&message).unwrap().parse().unwrap();
            let typed = message.serialize_with_options(serde_json::value::Serializer, &for_serde);
            let typed = typed.unwrap();
            for schema in schemas {
                let ours = schema.json(&record).parse::<Value>().unwrap();
                assert_eq!(ours, json, "seed {seed}");
                let ours = schema.value(&record);
                assert!(agree(&ours, &typed), "seed {seed}:\n{ours}\n{typed}");
            }
        }
    }
}

/// The other direction does not hold: `prost-reflect` also rejects wrong wire types, and errors in
/// overwritten values.
#[test]
fn a_damaged_record_that_prost_reflect_prints_is_printed() {
    let (mut random, mut printed) = (fastrand::Rng::with_seed(1), 0);
    let generators = (0..).map(|seed| (seed, Generator::new(seed, Syntax::Proto3)));
    // `prost-reflect` reads a map entry whatever its wire type, where Google's libraries skip it as
    // unknown.
    let maps = ["map<", ".Struct", ".Value", ".ListValue"];
    let without_maps =
        generators.filter(|(_, generator)| !maps.iter().any(|map| generator.text.contains(map)));
    for (seed, mut generator) in without_maps.take(100) {
        let (descriptor, schema) = (compile(&generator.text), Schema::new(&generator.text, &[]));
        for _ in 0..30 {
            let mut record = generator.record();
            record.extend([8, 1]);
            let position = random.usize(..record.len());
            record[position] ^= 1 << random.u8(..8);
            record.truncate(record.len() - 2);
            let ours = schema.try_json(&record);
            let theirs = DynamicMessage::decode(descriptor.clone(), record.as_slice());
            if theirs.is_ok_and(|message| serde_json::to_string(&message).is_ok()) {
                assert!(ours.is_ok(), "seed {seed}: {ours:?} for {record:02x?}");
                printed += 1;
            }
        }
    }
    assert!(printed > 1000, "{printed}");
}
