//! Compares the decoder with `apache-avro`, on generated data and on corrupted copies of it. That
//! crate's schema resolution departs from the specification, so only the comparison with Java has
//! reader schemas.

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema};
use fastrand::Rng;
use schema_registry::ErrorKind;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::datum::Datum;
use crate::generate::shape;
use crate::support::payload;

fn datum(value: Value, schema: &Schema, names: &NamesRef<'_>) -> Datum {
    match (value, schema) {
        (value, Schema::Ref { name }) => datum(value, names[name], names),
        (Value::Null, _) => Datum::Plain(json!(null)),
        (Value::Boolean(flag), _) => Datum::Plain(json!(flag)),
        (Value::Int(number) | Value::Date(number), _) => Datum::Plain(json!(number)),
        (Value::Long(number) | Value::TimestampMicros(number), _) => Datum::Plain(json!(number)),
        (Value::Float(number), _) => Datum::Float(number.to_bits()),
        (Value::Double(number), _) => Datum::Double(number.to_bits()),
        (Value::String(text) | Value::Enum(_, text), _) => Datum::Plain(json!(text)),
        (Value::Bytes(bytes) | Value::Fixed(_, bytes), _) => Datum::Bytes(bytes),
        (Value::Uuid(uuid), _) => Datum::Plain(json!(uuid.to_string())),
        (Value::Decimal(unscaled), Schema::Decimal(decimal)) => {
            let number = BigDecimal::new(unscaled.into(), decimal.scale as i64);
            Datum::Plain(json!(number.to_plain_string()))
        }
        (Value::Array(items), Schema::Array(array)) => Datum::Array(
            items
                .into_iter()
                .map(|item| datum(item, &array.items, names))
                .collect(),
        ),
        (Value::Map(entries), Schema::Map(map)) => {
            let entries = std::collections::BTreeMap::from_iter(entries).into_iter();
            Datum::Object(
                entries
                    .map(|(key, value)| (key, datum(value, &map.types, names)))
                    .collect(),
            )
        }
        (Value::Record(values), Schema::Record(record)) => {
            let fields = values.into_iter().zip(&record.fields);
            Datum::Object(
                fields
                    .map(|((name, value), field)| (name, datum(value, &field.schema, names)))
                    .collect(),
            )
        }
        (Value::Union(index, value), Schema::Union(union)) => {
            let branch = &union.variants()[index as usize];
            let inner = datum(*value, branch, names);
            if union.variants().len() - usize::from(union.is_nullable()) < 2
                || *branch == Schema::Null
            {
                return inner;
            }
            let written = json!(branch);
            let kind = || {
                written
                    .get("type")
                    .unwrap_or(&written)
                    .as_str()
                    .unwrap()
                    .to_owned()
            };
            Datum::Object(vec![(
                branch.name().map_or_else(kind, |name| name.fullname(None)),
                inner,
            )])
        }
        other => panic!("the generator does not produce {other:?}"),
    }
}

#[test]
fn generated_and_corrupted_data_agrees_with_apache_avro() {
    apache_avro::util::max_decode_recursion_depth(200);
    let (mut accepted, mut rejected) = (0, 0);
    for seed in 0..1000 {
        let (shape, mut random) = (shape(seed), Rng::with_seed(!seed));
        let schema = Schema::parse_str(&shape.writer.to_string()).unwrap();
        let resolved = ResolvedSchema::new(&schema).unwrap();
        let reader = GenericDatumReader::builder(&schema).build().unwrap();
        for is_corrupted in [false, true, true, true] {
            let mut data = (shape.encode)(&mut random);
            if is_corrupted && !data.is_empty() {
                let index = random.usize(..data.len());
                data[index] ^= 1 << random.u8(..8);
            }
            let (payload, context) = (
                payload(&shape.writer, &data),
                format!("seed {seed}: {data:?}"),
            );
            let text = match payload.to_json() {
                Ok(text) => text,
                Err(error) => {
                    assert!(is_corrupted, "{context}: {error}");
                    assert_eq!(error.kind(), ErrorKind::Malformed);
                    assert!(
                        payload.deserialize::<serde_json::Value>().is_err(),
                        "{context}"
                    );
                    rejected += 1;
                    continue;
                }
            };
            let mut rest = data.as_slice();
            let expected = datum(
                reader.read_value(&mut rest).expect(&context),
                &schema,
                resolved.get_names(),
            );
            assert!(rest.is_empty(), "{context}");
            assert_eq!(text, expected.text(), "{context}");
            assert_eq!(
                payload.deserialize::<serde_json::Value>().unwrap(),
                expected.value(),
                "{context}"
            );
            payload.deserialize::<IgnoredAny>().expect(&context);
            accepted += u32::from(is_corrupted);
        }
    }
    assert!(accepted > 300 && rejected > 300, "{accepted}, {rejected}");
}
