//! Compares the decoder with Apache Avro for Java, with and without a reader schema.

use std::process::{Command, Stdio};

use fastrand::Rng;
use schema_registry::avro;
use serde_json::{Value, json};

use crate::datum::Datum;
use crate::generate::shape;
use crate::support::payload;

const SCHEMAS: u64 = 5000;

fn oracle(cases: &[(Value, Value, Vec<u8>)]) -> Vec<(Option<Datum>, Option<Datum>)> {
    let classes =
        std::env::var("AVRO_CLASSPATH").expect("AVRO_CLASSPATH names the jar of avro-tools");
    let mut java = Command::new("java")
        .args([
            "-XX:TieredStopAtLevel=1",
            "-cp",
            &classes,
            "tests/avro/Oracle.java",
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let cases = cases
        .iter()
        .map(|(writer, reader, data)| json!({"writer": writer, "reader": reader, "data": data}));
    let input = std::io::BufWriter::new(java.stdin.take().unwrap());
    serde_json::to_writer(input, &Vec::from_iter(cases)).unwrap();
    let output = java.wait_with_output().unwrap();
    assert!(output.status.success());
    let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    lines.map(Result::unwrap).collect()
}

#[test]
#[ignore = "needs Java Avro: .ci/full schema-registry"]
fn generated_schemas_and_readers_agree_with_java() {
    let cases = Vec::from_iter((0..SCHEMAS).map(|seed| {
        let shape = shape(seed);
        let data = (shape.encode)(&mut Rng::with_seed(!seed));
        (shape.writer, shape.reader, data)
    }));
    let expected = oracle(&cases);
    assert_eq!(expected.len(), cases.len());
    let (mut differences, mut rejected) = (Vec::new(), 0);
    for ((writer, reader, data), (written, resolved)) in cases.iter().zip(expected) {
        let (payload, written) = (payload(writer, data), written.unwrap());
        assert_eq!(payload.to_json().unwrap(), written.text(), "{writer}");
        assert_eq!(
            payload.deserialize::<Value>().unwrap(),
            written.value(),
            "{writer}"
        );
        let ours = payload.avro::<Value>(&avro::Schema::parse(&reader.to_string()).unwrap());
        let java = resolved.as_ref().map(Datum::value);
        rejected += u64::from(java.is_none());
        if ours.as_ref().ok() != java.as_ref() {
            differences.push(format!(
                "{writer}\n{reader}\n{data:?}\nours: {ours:?}\nJava: {java:?}"
            ));
        }
    }
    let shortest = differences.iter().min_by_key(|text| text.len());
    assert!(
        shortest.is_none(),
        "{} differ, such as\n{}",
        differences.len(),
        shortest.unwrap()
    );
    // Both outcomes must be common for the comparison to cover them.
    assert!(
        (SCHEMAS / 20..SCHEMAS / 2).contains(&rejected),
        "{rejected}"
    );
    println!("{SCHEMAS} schemas agree; both decoders reject {rejected} readers");
}
