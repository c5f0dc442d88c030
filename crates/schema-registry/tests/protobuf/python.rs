//! Compares generated schemas and records with protoc and Google's library for Python.

use std::io::Write;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::generate::{Generator, Syntax};
use crate::support::Schema;

const SCHEMAS: u64 = 3000;
const RECORDS_PER_SCHEMA: usize = 5;

fn python(step: &str, input: &serde_json::Value) -> String {
    let mut child = Command::new("python3")
        .args(["-c", include_str!("oracle.py"), step])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    (child.stdin.take().unwrap())
        .write_all(input.to_string().as_bytes())
        .unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "oracle.py {step} failed");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "needs protobuf and grpcio-tools for Python: .ci/full schema-registry"]
fn generated_records_agree_with_python() {
    let syntaxes = [Syntax::Proto2, Syntax::Proto3, Syntax::Editions];
    let generators = (0..SCHEMAS).map(|seed| Generator::new(seed, syntaxes[seed as usize % 3]));
    let generators = Vec::from_iter(generators);
    let texts = generators.iter().map(|generator| generator.text.as_str());
    let descriptors = python("compile", &texts.collect());
    let cases = generators.into_iter().zip(descriptors.lines());
    let cases = cases.map(|(mut generator, descriptor)| {
        let schemas = [&generator.text, descriptor].map(|text| Schema::new(text, &[]));
        let records = [(); RECORDS_PER_SCHEMA].map(|()| {
            let record = generator.record();
            let [json, from_descriptor] = schemas.map(|schema| schema.json(&record));
            assert_eq!(json, from_descriptor, "{}", generator.text);
            let typed = schemas[0].value(&record);
            json!({"data": STANDARD.encode(&record), "json": json, "typed": typed})
        });
        json!({"descriptor": descriptor, "records": records})
    });
    let compared = python("compare", &cases.collect());
    let expected = SCHEMAS as usize * RECORDS_PER_SCHEMA;
    assert_eq!(compared.trim().parse(), Ok(expected));
}
