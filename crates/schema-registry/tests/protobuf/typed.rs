//! What serde types receive.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::json;

use crate::support::{Schema, any, bytes, double, int, tagged};

#[derive(Debug, PartialEq, Deserialize)]
struct One<T> {
    a: T,
}

#[track_caller]
fn a<T: DeserializeOwned>(schema: Schema, data: &[u8]) -> T {
    schema.typed::<One<T>>(data).unwrap().a
}

/// Like `serde_bytes::ByteBuf`, it would also accept a string.
#[derive(Debug, PartialEq)]
struct Buffer(Vec<u8>);

impl<'de> Deserialize<'de> for Buffer {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_byte_buf(Self(Vec::new()))
    }
}

impl Visitor<'_> for Buffer {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Self, E> {
        Ok(Self(bytes.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Self, E> {
        Ok(Self(text.into()))
    }
}

#[test]
fn bytes_arrive_as_written_unless_the_type_requests_text() {
    let raw = [1, 2, 255];
    for (field, data) in [
        ("bytes a = 1;", bytes(1, raw)),
        ("google.protobuf.BytesValue a = 1;", bytes(1, bytes(1, raw))),
    ] {
        let schema = Schema::proto3(field);
        assert_eq!(a::<Buffer>(schema, &data), Buffer(raw.into()));
        assert_eq!(a::<Option<Vec<u8>>>(schema, &data), Some(raw.into()));
        assert_eq!(a::<[u8; 3]>(schema, &data), raw);
        assert!(schema.typed::<One<[u8; 2]>>(&data).is_err());
        assert_eq!(a::<String>(schema, &data), "AQL/");
        assert_eq!(schema.value(&data), json!({"a": "AQL/"}));
    }
}

#[test]
fn floats_keep_their_bits() {
    let (schema, mut random) = (Schema::proto3("double a = 1;"), fastrand::Rng::with_seed(1));
    let some = (0..1000).map(|_| f64::from_bits(random.u64(..)));
    for value in some.chain([f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0]) {
        assert_eq!(
            a::<f64>(schema, &double(1, value)).to_bits(),
            value.to_bits()
        );
    }
    assert_eq!(schema.value(&double(1, f64::NAN)), json!({"a": "NaN"}));
    let (schema, float) = (Schema::proto3("float a = 1;"), |n: f32| {
        tagged(1, 5, &n.to_le_bytes())
    });
    assert_eq!(a::<f32>(schema, &float(f32::INFINITY)), f32::INFINITY);
    assert!(a::<f64>(schema, &float(f32::NAN)).is_nan());
    assert_eq!(a::<f64>(schema, &float(123.45)), 123.45);
}

#[test]
fn an_unset_optional_field_is_its_default_or_none() {
    let with = |kind, default| {
        Schema::proto2(&format!(
            "optional {kind} a = 1 [default = {default}]; enum E {{ X = 3; Y = 4; }}"
        ))
    };
    assert_eq!(a::<i64>(with("int64", "7"), b""), 7);
    assert_eq!(a::<Option<i64>>(with("int64", "7"), b""), None);
    assert_eq!(a::<Option<i64>>(with("int64", "7"), &int(1, 0)), Some(0));
    assert_eq!(with("int64", "7").value(b""), json!({}));
    assert_eq!(a::<i32>(with("sint32", "-0x10"), b""), -16);
    assert_eq!(a::<u64>(with("fixed64", "017"), b""), 15);
    assert_eq!(a::<f64>(with("double", "-1.5e-3"), b""), -0.0015);
    assert_eq!(a::<f32>(with("float", "-inf"), b""), f32::NEG_INFINITY);
    assert!(a::<bool>(with("bool", "true"), b""));
    assert_eq!(
        a::<String>(with("string", r"'\u00e9\n' '\\'"), b""),
        "é\n\\"
    );
    assert_eq!(
        a::<Vec<u8>>(with("bytes", r"'\377\x00\\n'"), b""),
        b"\xff\0\\n"
    );
    assert_eq!(a::<String>(with("E", "Y"), b""), "Y");
    let implied = Schema::proto2("optional E a = 1; enum E { X = 3; }");
    assert_eq!(a::<String>(implied, b""), "X");
}

#[test]
fn an_unset_field_without_a_default_keeps_the_types_default() {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Retries {
        #[serde(default = "five")]
        a: i32,
    }
    fn five() -> i32 {
        5
    }
    let schema = Schema::proto2("optional int32 a = 1; optional int32 other = 2 [default = 1];");
    assert_eq!(schema.typed::<Retries>(b"").unwrap().a, 5);
    for schema in [
        Schema::proto3("optional int32 a = 1;"),
        Schema::proto3("oneof o { int32 a = 1; }"),
        Schema::proto2("required int32 a = 1;"),
    ] {
        let error = schema.typed::<One<i32>>(b"").unwrap_err();
        assert!(error.to_string().contains("missing field `a`"), "{error}");
    }
}

#[test]
fn an_unknown_enum_number_is_the_other_variant() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "UPPERCASE")]
    enum State {
        New,
        Paid,
        #[serde(other)]
        Other,
    }
    let schema = Schema::proto3("S a = 1; enum S { NEW = 0; PAID = 5; }");
    assert_eq!(a::<State>(schema, b""), State::New);
    assert_eq!(a::<State>(schema, &int(1, 5)), State::Paid);
    assert_eq!(a::<State>(schema, &int(1, 1)), State::Other);
    assert_eq!(a::<i32>(schema, &int(1, 5)), 5);
    assert_eq!(a::<String>(schema, &int(1, 1)), "1");
}

#[test]
fn a_oneof_is_an_enum_or_optional_fields() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Method {
        Card(String),
        Cash { a: i32 },
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        method: Method,
        card: Option<String>,
    }
    let schema =
        Schema::proto3("oneof m { string card = 1; C cash = 2; } message C { int32 a = 1; }");
    let data = [bytes(1, "c"), bytes(2, int(1, 3))].concat();
    assert_eq!(
        schema.typed::<Method>(&data).unwrap(),
        Method::Cash { a: 3 }
    );
    let (method, card) = (Method::Cash { a: 3 }, None);
    assert_eq!(schema.typed::<Flat>(&data).unwrap(), Flat { method, card });
    let two_fields = Schema::proto3("string card = 1; int32 more = 2;");
    assert!(two_fields.typed::<Method>(b"").is_err());
}

#[test]
fn maps_lists_and_well_known_types_fit_the_usual_rust_types() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Time {
        seconds: i64,
        nanos: i32,
    }
    let map = Schema::proto3("map<sint32, bool> a = 1;");
    let data = bytes(1, [int(1, 1), int(2, 1)].concat());
    assert_eq!(a::<BTreeMap<i8, bool>>(map, &data), [(-1, true)].into());
    assert_eq!(
        a::<BTreeMap<String, bool>>(map, &data),
        [("-1".into(), true)].into()
    );
    let list = Schema::proto3("repeated int32 a = 1;");
    assert_eq!(a::<(u8, i64)>(list, &bytes(1, [1, 2])), (1, 2));
    assert!(list.typed::<One<(u8, u8)>>(&bytes(1, [1, 2, 3])).is_err());
    let (time, data) = (
        Schema::proto3("google.protobuf.Timestamp a = 1;"),
        bytes(1, int(1, 9)),
    );
    assert_eq!(a::<String>(time, &data), "1970-01-01T00:00:09Z");
    assert_eq!(
        a::<Option<Time>>(time, &data),
        Some(Time {
            seconds: 9,
            nanos: 0
        })
    );
    let value = Schema::proto3("google.protobuf.Value a = 1;");
    assert_eq!(a::<Option<f64>>(value, &bytes(1, int(1, 0))), None);
    assert_eq!(
        a::<Option<f64>>(value, &bytes(1, double(2, 1.5))),
        Some(1.5)
    );
}

/// `Raw` imitates `RawValue`, which needs a feature of serde_json.
#[test]
fn a_raw_value_receives_json_text() {
    struct Raw(String);
    impl<'de> Deserialize<'de> for Raw {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            deserializer
                .deserialize_newtype_struct("$serde_json::private::RawValue", Self(String::new()))
        }
    }
    impl<'de> Visitor<'de> for Raw {
        type Value = Self;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("JSON")
        }

        fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
            Ok(Self(map.next_entry::<String, _>()?.unwrap().1))
        }
    }
    let schema = Schema::proto3("B a = 1; message B { int64 user_id = 1; repeated bool b = 2; }");
    assert_eq!(
        a::<Raw>(schema, &bytes(1, int(1, 5))).0,
        r#"{"user_id":5,"b":[]}"#
    );
}

#[test]
fn an_unused_field_is_not_decoded() {
    let schema =
        Schema::proto3("int32 a = 1; google.protobuf.Any x = 2; string s = 3; A child = 4;");
    let data = [
        bytes(2, any("q.Other", b"")),
        bytes(3, [255]),
        bytes(4, [255]),
        int(1, 7),
    ];
    assert_eq!(a::<i32>(schema, &data.concat()), 7);
}

#[test]
fn a_type_error_names_the_field_but_not_the_data() {
    let schema = Schema::proto3("repeated B a = 1; message B { map<string, int32> a = 1; }");
    let entry = bytes(1, [bytes(1, "secret"), int(2, 4111)].concat());
    let data = [bytes(1, ""), bytes(1, entry)].concat();
    let error = schema.typed::<One<Vec<One<BTreeMap<String, u8>>>>>(&data);
    let error = error.unwrap_err().to_string();
    assert!(
        error.ends_with("field `a[1].a[*]`: invalid value, expected u8"),
        "{error}"
    );
    let error =
        Schema::proto3("string a = 1;").typed::<One<std::net::Ipv4Addr>>(&bytes(1, "secret"));
    let error = error.unwrap_err().to_string();
    assert!(error.ends_with("field `a`: it rejected a value"), "{error}");
}

#[test]
fn a_missing_field_does_not_change_the_default_of_another() {
    #[derive(Deserialize)]
    struct Job {
        #[serde(default = "five")]
        retries: i32,
        a: i32,
        #[serde(alias = "old")]
        new: i32,
    }
    fn five() -> i32 {
        5
    }
    let schema =
        Schema::proto2("optional int32 a = 1; optional int32 retries = 2; optional int32 old = 3;");
    for data in [[int(1, 0), int(3, 0)].concat(), int(1, 0), Vec::new()] {
        let job: Job = schema.typed(&data).unwrap();
        assert_eq!((job.a, job.retries, job.new), (0, 5, 0));
    }
}

#[test]
fn a_default_yields_to_a_value_under_an_alias() {
    #[derive(Deserialize)]
    struct Renamed {
        #[serde(alias = "old")]
        new: i32,
    }
    for fields in [
        "optional int32 old = 1 [default = 1]; optional int32 new = 2;",
        "optional int32 old = 1; optional int32 new = 2 [default = 1];",
    ] {
        let schema = Schema::proto2(&format!("repeated B a = 1; message B {{ {fields} }}"));
        let data = [bytes(1, int(2, 7)), bytes(1, ""), bytes(1, int(1, 8))].concat();
        let values = a::<Vec<Renamed>>(schema, &data);
        assert_eq!(Vec::from_iter(values.iter().map(|b| b.new)), [7, 1, 8]);
        let both = bytes(1, [int(1, 8), int(2, 7)].concat());
        assert!(schema.typed::<One<Vec<Renamed>>>(&both).is_err());
    }
}
