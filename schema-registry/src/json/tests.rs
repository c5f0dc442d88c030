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

/// Each row has a pattern, a text in which `java.util.regex` finds it, and one in which it does not.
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

#[test]
fn validation_accepts_large_data_and_rejects_dense_data() {
    let list = |item: &str, count| format!("[{}]", vec![item; count].join(","));
    let schema = compile(&json!({"type": "array"}));
    for ordinary in [list("0", (1 << 21) - 2), list("1234", 1 << 21)] {
        assert!(schema.to_json(ordinary.as_bytes()).is_ok());
    }
    let dense = list("0", 1 << 21);
    let error = schema.to_json(dense.as_bytes()).unwrap_err();
    assert!(error.to_string().contains("validation limit"), "{error}");
    assert!(Schema::unvalidated("{}").to_json(dense.as_bytes()).is_ok());
}
