use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use super::*;
use crate::ErrorKind;

/// Each reference is a name and a version.
fn document(schema: &Value, references: &[(&str, i32)]) -> Document {
    let references = references.iter();
    let references =
        references.map(|(name, version)| json!({"name": name, "subject": "s", "version": version}));
    let body = json!({"schema": schema.to_string(), "references": Vec::from_iter(references)});
    serde_json::from_value(body).unwrap()
}

fn resolved(name: &str, version: i32, document: Document) -> Resolved {
    let reference = json!({"name": name, "subject": "s", "version": version});
    (
        serde_json::from_value(reference).unwrap(),
        Arc::new(document),
    )
}

fn compile(schema: &Value) -> Schema {
    Schema::validating(&document(schema, &[]), &[])
        .unwrap_or_else(|error| panic!("{schema}: {error}"))
}

#[track_caller]
fn assert_separates(schema: &Schema, valid: &Value, invalid: &Value) {
    let text = valid.to_string();
    let accepted = schema.to_json(text.as_bytes());
    assert_eq!(accepted.map_err(|error| error.to_string()), Ok(text));
    let rejected = schema.to_json(invalid.to_string().as_bytes());
    assert_eq!(
        rejected.map_err(|error| error.kind()),
        Err(ErrorKind::Malformed)
    );
}

/// Each row has a pattern, a text in which `java.util.regex` finds it, and one in which it does
/// not.
#[test]
fn patterns_match_as_in_java() {
    for row in include_str!("patterns.tsv").lines() {
        let [pattern, found, missing] = Vec::from_iter(row.split('\t'))[..] else {
            panic!("{row}")
        };
        let schema = compile(&json!({"pattern": pattern}));
        assert_separates(&schema, &json!(found), &json!(missing));
        let schema = compile(&json!({"patternProperties": {pattern: false}}));
        assert_separates(&schema, &json!({missing: 1}), &json!({found: 1}));
    }
}

#[test]
fn schemas_that_fail_their_meta_schema_still_validate() {
    let draft = |name| format!("http://json-schema.org/{name}/schema#");
    for mut schema in [
        json!({"examples": "x", "description": null, "title": 1}),
        json!({"$schema": draft("draft-04"), "required": []}),
        json!({"$schema": draft("draft-03"), "required": true}),
        json!({"$schema": draft("draft/2020-12"), "$id": "https://example.com/a b.json"}),
        json!({"$schema": "https://example.com/dialect"}),
        json!({"$id": "order.json", "required": ["a", "a"]}),
        json!({"$id": "#root"}),
        json!({"$id": ""}),
        json!({"$id": "urn:example:order"}),
        json!({"$schema": draft("draft-04"), "id": "urn:jsonschema:com:example:Order"}),
    ] {
        schema["properties"] = json!({"a": {"$ref": "#/definitions/A"}});
        schema["definitions"] = json!({"A": {"type": "integer"}});
        assert_separates(&compile(&schema), &json!({"a": 1}), &json!({"a": "x"}));
    }
}

/// The validator expects a meta-schema to have excluded these values.
#[test]
fn a_nonsensical_keyword_causes_no_panic() {
    let keywords = "multipleOf minimum exclusiveMaximum minLength maxItems minProperties type enum required items allOf anyOf \
                    oneOf not if properties patternProperties additionalProperties additionalItems dependencies contains \
                    uniqueItems propertyNames pattern format $ref $id $schema definitions";
    let values = json!([null, 0, -1, 0.5, "", "x", [], [1], [[]], {}, {"a": 1}, {"a": [1]}]);
    let values = values.as_array().unwrap();
    for keyword in keywords.split_whitespace() {
        for value in values {
            let compiled = Schema::validating(&document(&json!({keyword: value}), &[]), &[]);
            for data in values.iter().map(Value::to_string) {
                match compiled
                    .as_ref()
                    .map(|schema| schema.to_json(data.as_bytes()))
                {
                    Ok(Ok(json)) => assert_eq!(json, data),
                    Ok(Err(error)) => assert_eq!(error.kind(), ErrorKind::Malformed),
                    Err(error) => assert_eq!(error.kind(), ErrorKind::UnusableSchema),
                }
            }
        }
    }
}

#[test]
fn the_declared_draft_applies() {
    let old = json!({"$schema": "http://json-schema.org/draft-04/schema#", "minimum": 1, "exclusiveMinimum": true});
    assert_separates(&compile(&old), &json!(2), &json!(1));
    let new = json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "prefixItems": [{"type": "integer"}]});
    assert_separates(&compile(&new), &json!([1]), &json!(["x"]));
    let default = json!({"items": [{"type": "integer"}, {"$ref": "#"}]});
    assert_separates(&compile(&default), &json!([1, [2]]), &json!([1, ["x"]]));
}

#[test]
fn a_definition_may_have_any_name() {
    for name in ["Größe", "Page[Item]", "List<A, B>", "100%", "a#b", "enum"] {
        let schema = json!({
            "items": {"$ref": format!("#/definitions/{name}")},
            "definitions": {name: {"pattern": r"\A[\w-.]\Z"}},
        });
        assert_separates(&compile(&schema), &json!(["-"]), &json!([","]));
    }
}

#[test]
fn content_keywords_are_annotations_and_data_is_not_rewritten() {
    let schema = compile(&json!({"properties": {
        "a": {"contentEncoding": "base64", "contentMediaType": "application/json"},
        "contentEncoding": {"const": {"pattern": r"\Z", "id": "ö"}},
    }}));
    let valid = json!({"a": "a-_b", "contentEncoding": {"pattern": r"\Z", "id": "ö"}});
    assert_separates(&schema, &valid, &json!({"contentEncoding": 1}));
}

#[test]
fn an_unusable_schema_is_reported_with_the_place_and_the_remedy() {
    let schema = json!({"properties": {"a": {"pattern": "("}}});
    let error = Schema::validating(&document(&schema, &[]), &[])
        .err()
        .unwrap();
    let message = error.to_string();
    assert_eq!(error.kind(), ErrorKind::UnusableSchema);
    assert!(
        message.contains("/properties/a") && message.contains("json.fail.invalid.schema=false"),
        "{message}"
    );
}

#[test]
fn each_schema_uses_its_own_version_of_a_reference() {
    for base in ["", "https://example.com/"] {
        let id = |name| format!("{base}{name}");
        let money = |kind| {
            let schema = json!({"$id": id("money.json"), "allOf": [{"$ref": "#/definitions/M"}], "definitions": {"M": {"type": kind}}});
            document(&schema, &[])
        };
        let line = json!({"$id": id("line.json"), "items": {"$ref": "money.json"}});
        let root = json!({"$id": id("order.json"), "properties": {"total": {"$ref": "money.json"}, "lines": {"$ref": "./line.json"}}});
        let references = [
            resolved("money.json", 1, money("integer")),
            resolved("money.json", 2, money("string")),
            resolved("line.json", 3, document(&line, &[("money.json", 2)])),
        ];
        let root = document(&root, &[("money.json", 1), ("line.json", 3)]);
        let schema = Schema::validating(&root, &references).unwrap();
        let valid = json!({"total": 1, "lines": ["1"]});
        assert_separates(&schema, &valid, &json!({"lines": [1]}));
        assert_separates(&schema, &valid, &json!({"total": "1"}));
    }
}

#[test]
fn without_validation_only_the_syntax_is_checked() {
    let schema = Schema::unvalidated(r#"{"title":"T","type":"string","pattern":"("}"#);
    assert_eq!(schema.title.as_deref(), Some("T"));
    assert_eq!(schema.to_json(b"[1,\n2]").unwrap(), "[1,2]");
    for data in [b"".as_slice(), b"[1", b"1 2", b"\"\n\"", b"\"\xff\""] {
        for error in [
            schema.to_json(data).unwrap_err(),
            schema.deserialize::<Value>(data).unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::Malformed);
        }
    }
}

#[test]
fn a_type_error_names_the_field_and_no_data() {
    #[derive(Debug, Deserialize)]
    #[expect(dead_code, reason = "only the errors are read")]
    struct Order {
        lines: Option<Vec<Line>>,
        cards: Option<BTreeMap<String, Line>>,
        event: Option<Event>,
    }
    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[expect(dead_code, reason = "only the errors are read")]
    struct Line {
        count: u8,
    }
    #[derive(Debug, Deserialize)]
    #[expect(dead_code, reason = "only the errors are read")]
    enum Event {
        Added(Line),
    }
    for (data, expected) in [
        (
            json!({"lines": [{"count": 1}, {"count": 4111}]}),
            "/lines/1/count",
        ),
        (json!({"lines": [{}]}), "/lines/0"),
        (json!({"lines": [{"4111": 1}]}), "/lines/0/*"),
        (
            json!({"cards": {"4111": {"count": "4111"}}}),
            "/cards/*/count",
        ),
        (
            json!({"event": {"Added": {"count": -4111}}}),
            "/event/Added/count",
        ),
        (json!({"event": "4111"}), "/event"),
    ] {
        let error = Schema::unvalidated("{}")
            .deserialize::<Order>(data.to_string().as_bytes())
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with(&format!("at {expected:?}: ")) && !error.contains("4111"),
            "{error}"
        );
    }
}

#[test]
fn a_validation_error_names_the_field_and_no_data() {
    let line = json!({"properties": {"count": {"type": "integer"}}});
    let schema = compile(&json!({"properties": {
        "lines": {"items": line},
        "cards": {"additionalProperties": line},
        "names": {"propertyNames": {"maxLength": 2}},
    }}));
    for (data, expected) in [
        (json!({"lines": [{}, {"count": "4111"}]}), "/lines/1/count"),
        (json!({"cards": {"4111": {"count": ""}}}), "/cards/*/count"),
        (json!({"names": {"4111": 1}}), "/names"),
    ] {
        let error = schema.to_json(data.to_string().as_bytes()).unwrap_err();
        let error = error.to_string();
        assert!(
            error.starts_with(&format!("at {expected:?}: ")) && !error.contains("4111"),
            "{error}"
        );
    }
}

fn list(item: &str, count: usize) -> String {
    format!("[{}]", vec![item; count].join(","))
}

fn numbered(count: u64, item: impl Fn(u64) -> String) -> String {
    format!("[{}]", Vec::from_iter((0..count).map(item)).join(","))
}

/// `--nocapture` prints the figures of the guide.
#[test]
fn validation_stays_within_the_stated_memory() {
    let unique = json!({"uniqueItems": true});
    let branches = json!({"anyOf": [{"items": {"type": "string"}}, {"items": {"type": "null"}}]});
    let members = |count| format!("{{{}}}", vec![r#""":0"#; count].join(","));
    let objects = numbered(500_000, |number| format!(r#"{{"a":{number}}}"#));
    let brackets = "[".repeat(100) + &"]".repeat(100);
    let (too_dense, mismatch) = (Some("validation limit"), Some("does not match"));
    for (name, schema, text, error) in [
        ("numbers", json!({}), list("1234", 1 << 20), None),
        ("digits", json!({}), list("0", 1 << 21), None),
        ("brackets", json!({}), list(&brackets, 6500), None),
        ("more brackets", json!({}), list(&brackets, 8000), too_dense),
        ("repeated keys", json!({}), members(240_000), None),
        ("more repeated keys", json!({}), members(300_000), too_dense),
        ("unique objects", unique.clone(), objects, None),
        (
            "equal objects",
            unique.clone(),
            list(r#"{"":0}"#, 400_000),
            mismatch,
        ),
        (
            "fewer equal objects",
            unique,
            list(r#"{"":0}"#, 32_000),
            Some("non-unique"),
        ),
        (
            "failed branches",
            branches.clone(),
            list("0", 16_000),
            Some("anyOf"),
        ),
        (
            "more failed branches",
            branches,
            list("0", 130_000),
            mismatch,
        ),
    ] {
        let (schema, mut result) = (compile(&schema), Ok(IgnoredAny));
        let peak = allocation_counter::measure(|| result = schema.deserialize(text.as_bytes()));
        let (peak, size) = (peak.bytes_max as usize, text.len());
        println!("{name}: {peak} bytes for {size}");
        match (result, error) {
            (Err(error), Some(part)) => assert!(error.to_string().contains(part), "{error}"),
            (result, _) => assert_eq!(result.is_ok(), error.is_none(), "{name}: {result:?}"),
        }
        assert!(peak <= (32 << 20) + 12 * size, "{name}: {peak}");
    }
    let dense = list(&brackets, 8000);
    assert!(Schema::unvalidated("{}").to_json(dense.as_bytes()).is_ok());
}

/// The validator's own check is the reference.
#[test]
fn unique_items_compares_values_and_not_their_spelling() {
    let (long, longer) = (list("1", 300), list("1", 5000));
    let short = r#"null true false 0 -0 0.0 1 1.0 1e0 -1 -1.0 0.5 5e-1 1e20 100000000000000000000 1e300 9007199254740992
        9007199254740993 9007199254740992.0 18446744073709551615 18446744073709551616 "" "1" "a" "\u0061" [] {} [[]]
        [[],[]] [[[]]] [0] [1,2] [2,1] [[1],2] [1,[2]] {"a":1,"b":2} {"b":2.0,"\u0061":1} {"a":2,"b":1} {"a":1} {"a":0,"a":1}"#;
    let mut items = Vec::from_iter(short.split_whitespace().map(str::to_owned));
    items.extend([
        long.replace('1', "1.0"),
        long.replace("1]", "2]"),
        long,
        longer,
    ]);
    let schema = json!({"uniqueItems": true});
    let (ours, reference) = (
        compile(&schema),
        jsonschema::validator_for(&schema).unwrap(),
    );
    for one in &items {
        for other in &items {
            let text = format!("[{one},7,{other}]");
            let expected = reference.is_valid(&text.parse().unwrap());
            assert_eq!(ours.to_json(text.as_bytes()).is_ok(), expected, "{text}");
        }
    }
}

/// A check that compares items with equal hashes would need millions of comparisons for each of
/// these arrays.
#[test]
fn unique_items_accepts_many_items_that_a_weak_hash_confuses() {
    let nested = |number: u64| {
        let bit = |bit: u32| if number >> bit & 1 == 0 { "[]" } else { "[[]]" };
        format!("[{}]", Vec::from_iter((0..14).map(bit)).join(","))
    };
    let schema = compile(&json!({"uniqueItems": true}));
    for text in [
        numbered(1 << 14, nested),
        numbered(1 << 14, |number| (u64::MAX - number).to_string()),
    ] {
        assert!(schema.to_json(text.as_bytes()).is_ok());
    }
}

/// Each escaped string that is read takes an allocation, which counts the passes over the innermost
/// array.
#[test]
fn nested_unique_arrays_do_not_hash_their_content_at_every_level() {
    let count = 10_000;
    let innermost = numbered(count, |number| format!(r#""\n{number}""#));
    let text = "[".repeat(100) + &innermost + &",0]".repeat(100);
    let schema = compile(&json!({"uniqueItems": true, "items": {"$ref": "#"}}));
    let counted = allocation_counter::measure(|| assert!(schema.to_json(text.as_bytes()).is_ok()));
    assert!(counted.count_total < 4 * count, "{counted:?}");
}
