//! Depth, memory and work stay bounded, whatever the schema and the record declare.

use std::cell::Cell;

use schema_registry::{Error, ErrorKind};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::generate::{Generator, Syntax};
use crate::support::{Schema, any, bytes, group, int};

/// The stated limit for decoding one record.
fn budget(data: &[u8]) -> u64 {
    (32 << 20) + 8 * data.len() as u64
}

#[track_caller]
fn assert_refused<T>(result: Result<T, Error>, cause: &str) {
    let error = result.err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Malformed);
    assert!(error.to_string().contains(cause), "{error}");
}

fn nest(depth: usize, wrap: impl Fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
    (0..depth).fold(Vec::new(), |inner, _| wrap(&inner))
}

#[test]
fn a_hundred_nested_messages_are_decoded_and_more_are_refused() {
    let schema = Schema::proto3(
        "A next = 1; map<int32, A> m = 2; repeated A list = 3; google.protobuf.Any any = 4; google.protobuf.Value value = 5;",
    );
    type Wrap = fn(&[u8]) -> Vec<u8>;
    let wraps: [Wrap; 4] = [
        |inner| bytes(1, inner),
        |inner| [bytes(1, inner), bytes(1, "")].concat(),
        |inner| bytes(2, bytes(2, inner)),
        |inner| bytes(3, inner),
    ];
    for wrap in wraps {
        assert!(schema.try_json(&nest(100, wrap)).is_ok());
        assert!(schema.typed::<Value>(&nest(100, wrap)).is_ok());
        assert_refused(schema.try_json(&nest(101, wrap)), "recursion");
    }
    for data in [
        nest(2000, wraps[1]),
        nest(2000, |inner| group(9, inner)),
        nest(2000, |inner| bytes(4, any("p.A", inner))),
        bytes(4, nest(2000, |inner| any("google.protobuf.Any", inner))),
        bytes(5, nest(2000, |inner| bytes(6, bytes(1, inner)))),
    ] {
        assert_refused(schema.try_json(&data), "recursion");
        assert_refused(schema.typed::<Value>(&data), "recursion");
    }
}

#[test]
fn names_defaults_and_merges_cannot_multiply_a_records_memory() {
    let long = "x".repeat(20_000);
    let names = Schema::proto3(&format!(
        "repeated B b = 1; message B {{ bool {long} = 1; }}"
    ));
    let symbols = Schema::proto3(&format!("repeated E e = 1; enum E {{ {long} = 0; }}"));
    let merged = (0..90).fold(bytes(2, vec![0; 1 << 20]), |inner, _| {
        [bytes(1, inner), bytes(1, "")].concat()
    });
    for (schema, data) in [
        (names, bytes(1, int(1, 1)).repeat(50_000)),
        (symbols, bytes(1, vec![0; 50_000])),
        (Schema::proto3("A next = 1;"), merged),
    ] {
        assert_refused(schema.try_json(&data), "exceeds the limit");
        let checked = schema.with(&[0], &data, |payload| {
            let typed = allocation_counter::measure(|| {
                assert_refused(payload.deserialize::<Value>(), "exceeds the limit")
            });
            // The tree's own nodes come on top of the limit.
            assert!(typed.bytes_max < budget(&data) + (2 << 20), "{typed:?}");
            Ok(())
        });
        checked.unwrap();
    }
}

#[test]
fn json_text_cannot_outgrow_the_limit() {
    let name = "x".repeat(20_000);
    let schema = Schema::proto3(&format!(
        "repeated B b = 1; message B {{ bool {name} = 1; }}"
    ));
    let element = bytes(1, int(1, 1));
    let json = schema.json(&element.repeat(1600));
    assert!(json.len() > 32_000_000 && json.capacity() as u64 <= budget(&element.repeat(1600)));
    assert_refused(schema.try_json(&element.repeat(1700)), "exceeds the limit");
}

#[test]
fn long_defaults_count_towards_the_limit() {
    #[derive(Deserialize)]
    struct Outer {
        b: Vec<Inner>,
    }
    #[derive(Deserialize)]
    struct Inner {
        s: String,
    }
    let default = "x".repeat(20_000);
    let schema = Schema::proto2(&format!(
        "repeated B b = 1; message B {{ optional string s = 1 [default = '{default}']; }}"
    ));
    assert_eq!(
        schema.typed::<Outer>(&bytes(1, "")).unwrap().b[0].s,
        default
    );
    assert_refused(
        schema.typed::<Outer>(&bytes(1, "").repeat(50_000)),
        "exceeds the limit",
    );
}

/// `--nocapture` prints the figures of the guide.
#[test]
fn the_worst_records_stay_within_the_stated_memory() {
    let list_of =
        |fields: &str| Schema::proto3(&format!("repeated B b = 1; message B {{ {fields} }}"));
    let wide = String::from_iter((1..=1000).map(|number| format!("bool f{number} = {number};")));
    let symbols = format!("repeated E e = 1; enum E {{ {} = 0; }}", "N".repeat(2000));
    let keys = (0..200_000).flat_map(|key| bytes(1, int(1, key)));
    let (empty, result) = (bytes(1, ""), Some("result's memory"));
    for (name, schema, data, cause) in [
        (
            "small messages",
            list_of("bool x = 1;"),
            empty.repeat(170_000),
            None,
        ),
        (
            "more small messages",
            list_of("bool x = 1;"),
            empty.repeat(1 << 19),
            result,
        ),
        (
            "unset fields",
            list_of(&wide),
            empty.repeat(5000),
            Some("unset fields"),
        ),
        (
            "long symbols",
            Schema::proto3(&symbols),
            bytes(1, vec![0; 1 << 20]),
            Some("8 times"),
        ),
        (
            "packed numbers",
            Schema::proto3("repeated int32 n = 1;"),
            bytes(1, vec![0; 4 << 20]),
            result,
        ),
        (
            "map entries",
            Schema::proto3("map<int32, bool> m = 1;"),
            keys.collect(),
            None,
        ),
    ] {
        let checked = schema.with(&[0], &data, |payload| {
            let mut kept = 0;
            let json = allocation_counter::measure(|| {
                kept = payload.to_json().map_or(0, |json| json.capacity() as u64);
            });
            let value = allocation_counter::measure(|| match cause {
                Some(cause) => assert_refused(payload.deserialize::<Value>(), cause),
                None => drop(payload.deserialize::<Value>().unwrap()),
            });
            let (json, value, size) = (json.bytes_max, value.bytes_max, data.len());
            println!("{name}, {size} bytes: JSON {json} ({kept} kept), Value {value}");
            // The counter's allocator copies a growing buffer, and so holds it twice for a moment.
            assert!(kept <= budget(&data) && json <= 2 * budget(&data), "{name}");
            assert!(value <= 128 << 20, "{name}");
            Ok(())
        });
        checked.unwrap();
    }
}

#[test]
fn only_the_first_record_takes_a_pass_for_each_required_unset_field() {
    thread_local!(static PASSES: Cell<usize> = const { Cell::new(0) });
    fn count<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
        PASSES.set(PASSES.get() + 1);
        i32::deserialize(deserializer)
    }
    #[derive(Deserialize)]
    struct Counted {
        #[serde(deserialize_with = "count")]
        id: i32,
        a: i32,
        b: i32,
        c: i32,
    }
    let schema = Schema::proto2(
        "optional int32 id = 1; optional int32 a = 2; optional int32 b = 3; optional int32 c = 4;",
    );
    for (rest, b, passes) in [(vec![], 0, 4), (vec![], 0, 1), (int(3, 9), 9, 1)] {
        let value: Counted = schema.typed(&[int(1, 7), rest].concat()).unwrap();
        assert_eq!((value.id, value.a, value.b, value.c), (7, 0, b, 0));
        assert_eq!(PASSES.take(), passes);
    }
}

#[test]
fn what_one_type_requires_does_not_affect_another_of_the_same_name() {
    fn five() -> i32 {
        5
    }
    let schema = Schema::proto2("optional int32 a = 1;");
    let required = {
        #[derive(Deserialize)]
        struct Same {
            a: i32,
        }
        schema.typed::<Same>(b"").unwrap().a
    };
    let defaulted = {
        #[derive(Deserialize)]
        struct Same {
            #[serde(default = "five")]
            a: i32,
        }
        schema.typed::<Same>(b"").unwrap().a
    };
    assert_eq!((required, defaulted), (0, 5));
}

#[test]
fn a_struct_of_numbers_takes_one_allocation_whatever_is_skipped() {
    #[derive(Deserialize)]
    struct Id {
        id: i64,
    }
    let schema = Schema::proto3(
        "int64 id = 1; repeated A list = 2; map<string, string> m = 3; string s = 4;",
    );
    let unused = [
        bytes(2, bytes(4, "text")),
        bytes(3, bytes(1, "key")),
        bytes(4, "text"),
    ];
    let data = [unused.concat().repeat(1000), int(1, 7)].concat();
    let measure = |payload: schema_registry::Payload<'_>| {
        Ok(allocation_counter::measure(|| {
            assert_eq!(payload.deserialize::<Id>().unwrap().id, 7)
        }))
    };
    let allocations = schema.with(&[0], &data, measure).unwrap();
    assert!(
        allocations.count_total == 1 && allocations.bytes_total < 1024,
        "{allocations:?}"
    );
}

#[test]
fn damaged_records_are_json_or_malformed() {
    let mut random = fastrand::Rng::with_seed(1);
    for seed in 0..100 {
        let mut generator = Generator::new(
            seed,
            [Syntax::Proto2, Syntax::Proto3, Syntax::Editions][seed as usize % 3],
        );
        let schema = Schema::new(&generator.text, &[]);
        for _ in 0..30 {
            let mut record = [generator.record(), int(1, 1)].concat();
            let position = random.usize(..record.len());
            record[position] = random.u8(..);
            schema.assert_consistent(&record);
        }
    }
}
