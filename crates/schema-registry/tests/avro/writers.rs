//! Writers' schemas that Java reads, and the JSON of their data.

use schema_registry::ErrorKind;
use serde_json::{Value, json};

use crate::registry::lookup;
use crate::support::{array, assert_fails, decimal, map, payload, prefixed, record};

fn to_json(schema: &Value, data: &[u8]) -> String {
    payload(schema, data).to_json().unwrap()
}

#[test]
fn names_and_documentation_do_not_affect_decoding() {
    let fields =
        json!([{"name": "größe-1", "type": "int", "doc": null, "order": "x", "aliases": null}]);
    for schema in [
        json!({"type": "record", "name": "R", "namespace": "shop-1.db", "fields": fields}),
        json!({"type": "record", "name": "1 ü$", "namespace": null, "doc": null, "fields": fields}),
        json!({"type": "record", "name": ".R", "namespace": "", "doc": 5, "aliases": ["a-b"], "fields": fields}),
        json!({"type": "error", "name": "record", "fields": fields}),
    ] {
        assert_eq!(to_json(&schema, b"\x0e"), r#"{"größe-1":7}"#);
    }
    let symbols =
        json!({"type": "enum", "name": "E", "symbols": ["n/a", "\"1\""], "default": "none"});
    assert_eq!(to_json(&symbols, b"\x02"), r#""\"1\"""#);
}

#[test]
fn defaults_do_not_affect_decoding() {
    for (of, default, data, json) in [
        (json!("string"), json!(null), b"\x02x".as_slice(), r#""x""#),
        (json!(["null", "long"]), json!("null"), b"\x02\x0e", "7"),
        (
            json!({"type": "string", "logicalType": "uuid"}),
            json!(""),
            b"\0",
            r#""""#,
        ),
        // Debezium has written the default of a decimal in Base64, and that of a boolean as a
        // number.
        (decimal(2), json!("AA=="), b"\x02\x07", r#""0.07""#),
        (json!("boolean"), json!(0), b"\x01", "true"),
    ] {
        let field = json!({"name": "a", "type": of, "default": default});
        let schema = json!({"type": "record", "name": "R", "fields": [field]});
        assert_eq!(to_json(&schema, data), format!(r#"{{"a":{json}}}"#));
    }
}

#[test]
fn comments_are_accepted_outside_strings() {
    let schema =
        "/* é */ {\"type\": \"enum\", // \"x\n \"name\": \"E\", \"symbols\": [\"a\\\"//b/*\"]} //";
    let json = lookup(schema, &[], b"\0").unwrap().to_json().unwrap();
    assert_eq!(json, r#""a\"//b/*""#);
}

#[test]
fn a_name_may_precede_its_definition_or_lack_a_namespace() {
    let fixed = |name| json!({"type": "fixed", "name": name, "namespace": "", "size": 1});
    let fields = [
        ("a", json!("Later")),
        ("b", fixed("n.Later")),
        ("c", fixed("Global")),
        ("d", json!({"type": "Global"})),
    ];
    let json = to_json(&record("n.R", &fields), b"1234");
    assert_eq!(json, r#"{"a":"1","b":"2","c":"3","d":"4"}"#);
}

#[test]
fn two_references_may_define_the_same_type() {
    let with_unit = |name, symbol| {
        let unit = json!({"type": "enum", "name": "Unit", "symbols": [symbol]});
        record(name, &[("unit", unit)]).to_string()
    };
    let root = record("R", &[("a", json!("A")), ("b", json!("B"))]).to_string();
    for second in ["EUR", "CHF"] {
        let (a, b) = (with_unit("A", "EUR"), with_unit("B", second));
        let value: Value = lookup(&root, &[&a, &b], b"\0\0")
            .unwrap()
            .deserialize()
            .unwrap();
        assert_eq!(value, json!({"a": {"unit": "EUR"}, "b": {"unit": second}}));
    }
}

#[test]
fn a_schema_whose_encoding_is_unclear_is_unusable() {
    let fixed = |size| json!({"type": "fixed", "name": "F", "size": size});
    for (schema, message) in [
        (record("n.R", &[("a", json!("X"))]), "n.X is not defined"),
        (
            record("R", &[("a", fixed(1)), ("b", fixed(2))]),
            "two different definitions",
        ),
        (
            record("R", &[("a", json!("int")), ("a", json!("int"))]),
            "two fields",
        ),
        (record("R", &[("a", fixed(-1))]), "R: a: F: \"size\""),
        (json!([["int"]]), "union"),
        (json!({"type": "array"}), "items"),
    ] {
        let error = lookup(&schema.to_string(), &[], b"").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::UnusableSchema);
        assert_fails::<()>(Err(error), message);
    }
}

#[test]
fn an_invalid_logical_type_is_ignored() {
    for (schema, json) in [
        (json!({"type": "bytes", "logicalType": "decimal"}), r#""x""#),
        (
            json!({"type": "bytes", "logicalType": "decimal", "precision": 1, "scale": 2}),
            r#""x""#,
        ),
        (
            json!({"type": "fixed", "name": "F", "size": 1, "logicalType": "uuid"}),
            r#""x""#,
        ),
        (json!({"type": "int", "logicalType": 5}), "60"),
    ] {
        assert_eq!(to_json(&schema, b"x"), json);
    }
}

#[test]
fn top_level_bytes_have_no_length_with_any_logical_type() {
    let logical = |name| json!({"type": "bytes", "logicalType": name});
    for (schema, data, json) in [
        (json!("bytes"), b"\x02\xff".as_slice(), r#""\u0002ÿ""#),
        (decimal(2), b"\x02\x05", r#""5.17""#),
        (decimal(2), b"\xfb", r#""-0.05""#),
        (decimal(1), b"", r#""0.0""#),
        (logical("big-decimal"), b"\x02\x07\x03", r#""700""#),
        (
            logical("uuid"),
            &[0xab; 16],
            r#""abababab-abab-abab-abab-abababababab""#,
        ),
        (json!(["null", decimal(2)]), b"\x02\x02\x05", r#""0.05""#),
    ] {
        assert_eq!(to_json(&schema, data), json);
    }
}

#[test]
fn a_float_keeps_its_digits() {
    let (schema, data) = (json!("float"), 123.45_f32.to_le_bytes());
    let payload = payload(&schema, &data);
    assert_eq!(payload.to_json().unwrap(), "123.45");
    assert_eq!(payload.deserialize::<Value>().unwrap(), json!(123.45));
    assert_eq!(payload.deserialize::<f32>().unwrap(), 123.45);
    assert_eq!(payload.deserialize::<f64>().unwrap(), f64::from(123.45_f32));
}

#[test]
fn a_uuid_string_is_delivered_as_written() {
    let schema = json!({"type": "string", "logicalType": "uuid"});
    for text in [
        "123E4567-E89B-12D3-A456-426614174000",
        "123e4567e89b12d3a456426614174000",
        "",
        "n/a",
    ] {
        let data = prefixed(text.as_bytes());
        assert_eq!(
            payload(&schema, &data).deserialize::<String>().unwrap(),
            text
        );
        assert_eq!(to_json(&schema, &data), json!(text).to_string());
    }
}

#[test]
fn a_map_is_printed_in_key_order_with_the_last_value_of_a_key() {
    let data = b"\x06\x02b\x02\x02a\x04\x02b\x06\0";
    assert_eq!(to_json(&map(json!("int")), data), r#"{"a":2,"b":3}"#);
}

#[test]
fn invalid_data_is_rejected_with_its_field() {
    for (of, data, message) in [
        (
            json!("int"),
            b"\x80\x80\x80\x80\x10".as_slice(),
            "`a`: an int exceeds 32 bits",
        ),
        (
            json!("long"),
            b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02",
            "64 bits",
        ),
        (json!("boolean"), b"\x02", "boolean"),
        (
            json!({"type": "bytes", "logicalType": "big-decimal"}),
            &prefixed(b"\x80\x80\x80\xf4\x03x"),
            "exceeds the remaining data",
        ),
        (json!("string"), b"\x01", "negative"),
        (json!("double"), b"1234567", "ends"),
        (json!(["null", "int"]), b"", "ends"),
        (json!(["null", "int"]), b"\x04", "union index"),
        (
            array(json!("string")),
            b"\x04\0\x02\xff\0",
            "`a[1]`: a string is not valid UTF-8",
        ),
        (decimal(1001), b"\x02\x01", "1000 digits"),
        (decimal(0), &prefixed(&[1; 500]), "1000 digits"),
        (json!("null"), b"\0", "1 bytes follow"),
    ] {
        let payload = payload(&record("R", &[("a", of)]), data);
        assert_fails(payload.to_json(), message);
        assert_fails(payload.deserialize::<Value>(), message);
    }
}
