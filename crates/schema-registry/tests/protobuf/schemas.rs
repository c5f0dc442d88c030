//! Which schemas compile, and which message the indexes select.

use schema_registry::ErrorKind;

use crate::support::{Schema, any, bytes, group, int};

#[track_caller]
fn selected(schema: Schema, indexes: &[u8]) -> Option<String> {
    let name = schema.with(indexes, b"", |payload| Ok(payload.type_name().unwrap()));
    name.inspect_err(|error| assert_eq!(error.kind(), ErrorKind::Malformed, "{error}"))
        .ok()
}

#[test]
fn indexes_skip_the_types_that_maps_and_groups_imply() {
    let schema = Schema::proto2(
        "map<string, string> tags = 1; message Credit { optional int64 credit = 1; } enum E { X = 0; }
         optional group G = 2 {} message Debit { optional int64 debit = 1; map<int32, E> m = 2; message Inner {} }",
    );
    assert_eq!(selected(schema, &[4, 0, 0]).unwrap(), "p.A.Credit");
    assert_eq!(selected(schema, &[6, 0, 2, 0]).unwrap(), "p.A.Debit.Inner");
    assert_eq!(selected(schema, &[4, 0, 4]), None);
    let json = schema.with(&[4, 0, 2], &int(1, 5), |payload| payload.to_json());
    assert_eq!(json.unwrap(), r#"{"debit":"5"}"#);
}

#[test]
fn indexes_count_a_map_entry_that_is_spelled_out() {
    let text = Schema::proto3(
        "repeated .p.A.TagsEntry tags = 1;
         message TagsEntry { option map_entry = true; string key = 1; string value = 2; } message Line {}",
    );
    assert_eq!(selected(text, &[4, 0, 2]).unwrap(), "p.A.Line");
    let entry = [bytes(1, "k"), bytes(2, "v")].concat();
    assert_eq!(text.json(&bytes(1, entry)), r#"{"tags":{"k":"v"}}"#);
    // A descriptor of `O` with the nested types `A`, `B` and `TagsEntry`.
    let descriptor = Schema::new(
        "CgdyLnByb3RvEgFwIpgBCgFPEiIKBHRhZ3MYASADKAsyDi5wLk8uVGFnc0VudHJ5UgR0YWdzGhsKAUESFgoGY3JlZGl0GAEgASgDUgZjcmVkaXQaGQoBQhIUCgVkZWJpdBgBIAEoA1IFZGViaXQaNwoJVGFnc0VudHJ5EhAKA2tleRgBIAEoCVIDa2V5EhQKBXZhbHVlGAIgASgJUgV2YWx1ZToCOAFiBnByb3RvMw==",
        &[],
    );
    assert_eq!(selected(descriptor, &[4, 0, 4]).unwrap(), "p.O.TagsEntry");
}

/// Other clients have crashed on these, or have read a negative index from the end.
#[test]
fn negative_missing_and_excessive_indexes_are_malformed() {
    let schema = Schema::new("enum E { X = 0; } message A {} message B {}", &[]);
    assert_eq!(selected(schema, &[2, 0]).unwrap(), "A");
    for indexes in [
        &[2, 1][..],
        &[1],
        &[2, 4],
        &[2],
        &[],
        &bytes(1, "no indexes"),
    ] {
        assert_eq!(selected(schema, indexes), None, "{indexes:?}");
    }
}

#[test]
fn a_file_with_only_a_public_import_stands_for_that_file() {
    let inner = Schema::new(
        "syntax = 'proto3'; package l; message K {} message L { int32 x = 1; }",
        &[],
    );
    let middle = Schema::new("import public 'l.proto';", &[("l.proto", inner)]);
    let outer = Schema::new(
        "package o; import public 'm.proto';",
        &[("m.proto", middle)],
    );
    for schema in [middle, outer] {
        assert_eq!(selected(schema, &[2, 2]).unwrap(), "l.L");
    }
}

#[test]
fn options_and_declarations_that_do_not_affect_decoding_are_skipped() {
    for statement in [
        "optional int32 y = 2 [(confluent.field_meta) = { params: [{ key: 'connect.type', value: 'int8' }] }];",
        "option (rules) = { [rep]: [] a: <b: -inf> # }\n };",
        "option (a).b.(c) = [1, 2]; option (d) = -nan;",
        "extensions 100 [declaration = { number: 100, full_name: '.a.b' }, verification = DECLARATION];",
        "reserved '_old', 'a;b'; reserved 5 to max;",
        "optional int32 y = 2 [default = 'not a number'];",
        "enum E { option allow_alias = true; reserved 9; option = 0; B = 0 [(x) = '\\'']; }",
        "extend google.protobuf.FieldOptions { optional string note = 5000; }",
        "/* } */ ; // }\n optional . p\n.A again = 2;",
    ] {
        let text = format!(
            "\u{feff}package p; import 'unregistered/options.proto'; option java_package = 'a' \"b\";
             service S {{ rpc R(stream A) returns (A) {{ option (http) = {{ get: '/{{id}}' }}; }} }}
             message A {{ optional int32 x = 1; {statement} }}"
        );
        assert_eq!(Schema::new(&text, &[]).json(&int(1, 5)), r#"{"x":5}"#);
    }
}

#[test]
fn similar_field_names_stay_distinct() {
    for (first, second, json) in [
        ("user_name", "username", r#"{"userName":1,"username":2}"#),
        ("id", "ID", r#"{"id":1,"ID":2}"#),
        ("user_name", "userName", r#"{"user_name":1,"userName":2}"#),
    ] {
        let schema = Schema::proto3(&format!("int32 {first} = 1; int32 {second} = 2;"));
        assert_eq!(schema.json(&[8, 1, 16, 2]), json);
    }
}

#[test]
fn a_name_resolves_to_the_innermost_imported_type() {
    let money = |package, field| {
        format!("package {package}; message Money {{ optional int32 {field} = 1; }}")
    };
    let hidden = Schema::new(&money("a.b", "hidden"), &[]);
    let imported = Schema::new(&(money("a", "imported") + "import 'h';"), &[("h", hidden)]);
    let schema = Schema::new(
        "package a.b; import 'i'; import 'google/type/money.proto';
         message A { optional Money x = 1; optional B.Money y = 2; optional google.type.Money z = 3; }
         message B { message Money { optional int32 nested = 1; } }",
        &[("i", imported)],
    );
    let data = [
        bytes(1, int(1, 1)),
        bytes(2, int(1, 2)),
        bytes(3, int(2, 3)),
    ];
    let json = r#"{"x":{"imported":1},"y":{"nested":2},"z":{"units":"3"}}"#;
    assert_eq!(schema.json(&data.concat()), json);
}

#[test]
fn editions_are_decoded_with_their_features() {
    let descriptor = "CgdyLnByb3RvEgFwIhEKAUESDAoBeBgBIAEoBVIBeGIIZWRpdGlvbnNw6Ac=";
    assert_eq!(Schema::new(descriptor, &[]).json(&int(1, 5)), r#"{"x":5}"#);
    let schema = Schema::new(
        "edition = '2024'; import option 'o.proto'; option features.message_encoding = DELIMITED;
         export message A { int32 x = 1; int32 y = 2 [features.field_presence = IMPLICIT]; B b = 3; map<int32, B> m = 4;
             local message B { int32 z = 1; } reserved old; }",
        &[],
    );
    let entry = bytes(4, bytes(2, int(1, 2)));
    let data = [int(1, 0), int(2, 0), group(3, &int(1, 1)), entry].concat();
    assert_eq!(
        schema.json(&data),
        r#"{"x":0,"b":{"z":1},"m":{"0":{"z":2}}}"#
    );
}

#[test]
fn an_unusable_schema_is_reported_with_its_cause() {
    let long_names = format!("package {};", "p".repeat(100_000))
        + &String::from_iter((0..400).map(|n| format!("message M{n} {{}}")));
    for (text, cause) in [
        ("edition = '2099'; message A {}", "edition"),
        ("syntax = 'proto4'; message A {}", "syntax"),
        (
            "import 'b.proto'; message A { B b = 1; }",
            "register the import \"b.proto\"",
        ),
        (
            "message A { int32 a = 1; int32 b = 1; }",
            "field number 1 twice",
        ),
        ("message A {} message A {}", "A is defined twice"),
        ("message A {\n int32 a 1; }", "line 2: expected `=`"),
        ("message A { option a = 'b; }", "the end of the statement"),
        ("enum E { X = 0; }", "no message"),
        (&"message A {".repeat(10_000), "nested"),
        (
            &("message A {".to_owned() + &"group G = 1 {".repeat(10_000)),
            "nested",
        ),
        (&long_names, "full names"),
    ] {
        let error = Schema::new(text, &[]).try_json(b"").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::UnusableSchema, "{error}");
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn a_damaged_schema_causes_no_panic() {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use crate::generate::{Generator, Syntax};

    let mut random = fastrand::Rng::with_seed(1);
    let builtin = include_str!("../../src/protobuf/builtin.txt").lines();
    let builtin = builtin.map(|line| STANDARD.decode(line.split_once(' ').unwrap().1).unwrap());
    let descriptors = Vec::from_iter(builtin.filter(|file| file.len() < 1000));
    for seed in 0..300 {
        let mut generator = Generator::new(seed, Syntax::Proto2);
        let mut damage = |mut file: Vec<u8>| {
            let position = random.usize(..file.len());
            file[position] = random.u8(..128);
            file
        };
        let text = String::from_utf8_lossy(&damage(generator.text.clone().into())).into_owned();
        let descriptor = damage(descriptors[seed as usize % descriptors.len()].clone());
        for schema in [text, STANDARD.encode(descriptor)] {
            Schema::new(&schema, &[]).assert_consistent(&generator.record());
        }
    }
}

/// Protobuf's conformance test `AnyEmpty`.
#[test]
fn an_empty_message_in_an_any_has_no_value_member() {
    let schema = Schema::new("syntax = 'proto3'; import 'google/protobuf/any.proto'; import 'google/protobuf/empty.proto';
         message M { google.protobuf.Any a = 1; }", &[]);
    let json = schema.json(&bytes(1, any("google.protobuf.Empty", b"")));
    assert!(json.ends_with(r#"/google.protobuf.Empty"}}"#), "{json}");
}

#[test]
fn a_keyword_needs_no_space_before_a_leading_dot() {
    let schema = Schema::new(
        "package p; message M { repeated.p.M m = 1; optional.p.N n = 2; extensions 3; }
         message N { required.p.M m = 1; } extend.p.M { optional int32 e = 3; }",
        &[],
    );
    let data = [bytes(1, b""), bytes(2, bytes(1, b"")), int(3, 7)].concat();
    assert_eq!(schema.json(&data), r#"{"m":[{}],"n":{"m":{}},"[p.e]":7}"#);
}

#[test]
fn edition_2026_gives_enum_values_json_names() {
    let schema = Schema::new("edition = '2026'; import option 'google/protobuf/json_enumvalue_options.proto';
         message M { repeated E e = 1; }
         enum E { A = 0; B = 1 [(pb.enumvalue.json).string = 'b']; C = 2 [(.pb.enumvalue.json) = { string: '' }]; }", &[]);
    let data = bytes(1, [0, 1, 2]);
    assert_eq!(schema.json(&data), r#"{"e":["A","b",""]}"#);
    assert_eq!(schema.value(&data)["e"][1], "B");
}

#[test]
fn a_message_set_keeps_its_items() {
    let schema = Schema::new(
        "message M { option message_set_wire_format = true; extensions 4 to max; }
         message N { extend M { optional N item = 100; } optional int32 a = 1; }",
        &[],
    );
    let (number, content) = (int(2, 100), bytes(3, int(1, 7)));
    for parts in [[&*number, &content], [&content, &number]] {
        let item = group(1, &parts.concat());
        assert_eq!(schema.json(&item), r#"{"[N.item]":{"a":7}}"#);
        assert!(schema.try_json(&item.repeat(2)).is_err());
    }
}
