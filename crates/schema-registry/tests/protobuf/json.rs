//! The wire format's rules and the JSON mapping. The expected values follow the Protobuf
//! specification.

use schema_registry::ErrorKind;
use serde_json::json;

use crate::support::{Schema, any, bytes, double, group, int, tagged};

#[test]
fn fields_are_printed_in_the_order_of_their_numbers() {
    let schema =
        Schema::proto3("string b_c = 9; sint64 a = 1; float f = 2; bytes raw = 3; bool no = 4;");
    let float = tagged(2, 5, &123.45_f32.to_le_bytes());
    let data = [
        bytes(9, "\n"),
        bytes(3, [1, 2, 255]),
        float,
        int(4, 0),
        int(1, 3),
    ]
    .concat();
    assert_eq!(
        schema.json(&data),
        r#"{"a":"-2","f":123.45,"raw":"AQL/","bC":"\n"}"#
    );
}

#[test]
fn repeated_occurrences_replace_append_or_merge() {
    let schema = Schema::proto3(
        "int32 n = 1; repeated int32 list = 2; A child = 3; map<string, int32> m = 4; oneof o { A x = 5; string y = 6; }",
    );
    let entry = |value| bytes(4, [bytes(1, "k"), int(2, value)].concat());
    for (parts, json) in [
        (vec![int(1, 1), int(1, 2)], r#"{"n":2}"#),
        (vec![int(1, 1), int(1, 0), bytes(2, "")], "{}"),
        (
            vec![
                bytes(2, [1, 2]),
                int(1, 9),
                int(2, 3),
                bytes(2, ""),
                bytes(2, [4]),
            ],
            r#"{"n":9,"list":[1,2,3,4]}"#,
        ),
        (
            vec![
                bytes(3, [int(1, 1), int(2, 1)].concat()),
                bytes(3, int(2, 2)),
            ],
            r#"{"child":{"n":1,"list":[1,2]}}"#,
        ),
        (
            vec![entry(1), bytes(4, ""), entry(2)],
            r#"{"m":{"":0,"k":2}}"#,
        ),
        (vec![bytes(5, int(1, 1)), bytes(6, "")], r#"{"y":""}"#),
        (
            vec![bytes(5, int(1, 1)), bytes(6, "y"), bytes(5, int(2, 1))],
            r#"{"x":{"list":[1]}}"#,
        ),
        (
            vec![bytes(1, "another wire type"), group(9, &int(1, 1))],
            "{}",
        ),
    ] {
        assert_eq!(schema.json(&parts.concat()), json);
    }
}

#[test]
fn groups_extensions_and_invalid_utf8_of_proto2_are_printed() {
    let schema = Schema::proto2(
        "repeated group Item = 1 { optional int32 n = 1; } optional string s = 9; extensions 2 to 8;
         extend A { optional int32 extra = 2; }",
    );
    let data = [
        int(2, 7),
        group(1, &int(1, 0)),
        bytes(9, b"a\xff"),
        group(1, b""),
    ];
    let json = "{\"item\":[{\"n\":0},{}],\"s\":\"a\u{fffd}\",\"[p.A.extra]\":7}";
    assert_eq!(schema.json(&data.concat()), json);
}

#[test]
fn an_any_of_an_unknown_type_is_printed_as_bytes() {
    let schema = Schema::proto3("string id = 1; google.protobuf.Any x = 2;");
    for (content, json) in [
        (Vec::new(), "{}"),
        (any("p.A", &bytes(1, "k")), r#"{"@type":"t/p.A","id":"k"}"#),
        (
            any("q.Other", &[8, 1]),
            r#"{"@type":"t/q.Other","value":"CAE="}"#,
        ),
        (bytes(2, [8, 1]), r#"{"@type":"","value":"CAE="}"#),
    ] {
        assert_eq!(
            schema.json(&bytes(2, content)),
            format!(r#"{{"x":{json}}}"#)
        );
    }
    let unknown = schema.value(&bytes(2, any("q.Other", &[8, 1])));
    assert_eq!(
        unknown,
        json!({"id": "", "x": {"@type": "t/q.Other", "value": "CAE="}})
    );
}

#[test]
fn a_corrupt_any_of_a_known_type_is_malformed() {
    let schema = Schema::proto3("string id = 1; google.protobuf.Any x = 2;");
    for content in [
        any("p.A", &[8]),
        any("p.A", &bytes(1, [255])),
        any("google.protobuf.Timestamp", &[8]),
    ] {
        let data = bytes(2, content);
        let typed = schema.typed::<serde_json::Value>(&data);
        assert_eq!(typed.unwrap_err().kind(), ErrorKind::Malformed);
        assert_eq!(
            schema.try_json(&data).unwrap_err().kind(),
            ErrorKind::Malformed
        );
    }
}

#[test]
fn well_known_types_are_printed_even_outside_their_range() {
    let pair = |seconds, nanos| [int(1, seconds), int(2, nanos)].concat();
    for (name, content, json) in [
        (
            "Timestamp",
            pair(951_782_400, 5000),
            r#""2000-02-29T00:00:00.000005Z""#,
        ),
        (
            "Timestamp",
            pair(-62_135_596_800, 0),
            r#""0001-01-01T00:00:00Z""#,
        ),
        (
            "Timestamp",
            pair(0, -1),
            r#""1969-12-31T23:59:59.999999999Z""#,
        ),
        (
            "Timestamp",
            pair(253_402_300_800, 1),
            r#"{"seconds":"253402300800","nanos":1}"#,
        ),
        (
            "Timestamp",
            pair(i64::MIN, -1),
            r#"{"seconds":"-9223372036854775808","nanos":-1}"#,
        ),
        ("Duration", pair(0, -500_000_000), r#""-0.500s""#),
        (
            "Duration",
            pair(1, 1_000_000_000),
            r#"{"seconds":"1","nanos":1000000000}"#,
        ),
        ("FieldMask", bytes(1, "a_b.c").repeat(2), r#""aB.c,aB.c""#),
        ("FieldMask", bytes(1, "aB"), r#"{"paths":["aB"]}"#),
        ("DoubleValue", double(1, f64::NAN), r#""NaN""#),
        ("DoubleValue", double(1, -0.0), "-0.0"),
        ("Value", double(2, f64::INFINITY), r#""Infinity""#),
        ("Value", Vec::new(), "null"),
    ] {
        let schema = Schema::proto3(&format!("google.protobuf.{name} x = 1;"));
        assert_eq!(
            schema.json(&bytes(1, content)),
            format!(r#"{{"x":{json}}}"#)
        );
    }
}

#[test]
fn corrupt_data_is_reported_with_its_field() {
    let schema =
        Schema::proto3("string s = 1; repeated A list = 2; A child = 3; repeated fixed32 f = 4;");
    for (data, message) in [
        (
            b"\x0a\xff\xff\xff\xff\x07".to_vec(),
            "field `s`: the data ends",
        ),
        (
            [bytes(2, ""), bytes(2, bytes(1, [255]))].concat(),
            "field `list[1].s`: a string is not valid UTF-8",
        ),
        (
            [bytes(3, [10, 1]), bytes(3, "a")].concat(),
            "field `child`: the data ends",
        ),
        (bytes(4, [0; 5]), "field `f`: the data ends"),
        (vec![0, 0], "invalid field number"),
        (vec![15], "invalid wire type"),
        (tagged(9, 0, &[255; 11]), "longer than 10 bytes"),
        (tagged(9, 3, &tagged(8, 4, b"")), "a group ends"),
    ] {
        let typed = schema.typed::<serde_json::Value>(&data).unwrap_err();
        for error in [schema.try_json(&data).unwrap_err(), typed] {
            assert_eq!(error.kind(), ErrorKind::Malformed);
            assert!(error.to_string().contains(message), "{error}");
        }
    }
}
