use super::schema::{Field, Kind, Schema};
use super::{
    CONSUMER_PROTOCOL_ASSIGNMENT, CONSUMER_PROTOCOL_SUBSCRIPTION, MAX_UNKNOWN_TAGS, METADATA,
    response, skim, skim_prefix,
};
use crate::malformed::{Malformed, Problem};
use kafka_protocol::messages::ApiKey;

/// The layouts of these messages in `kafka-clients` 4.4.0, printed from its `SCHEMAS`. Each line
/// has the name, the first version, and the fields with their sizes. `?` marks a nullable field and
/// `n#` a tag.
const JAVA: &str = include_str!("schemas.txt");

fn schemas() -> Vec<&'static Schema> {
    let mut schemas: Vec<_> = (0..=i16::MAX)
        .filter_map(|key| ApiKey::try_from(key).ok())
        .filter_map(response)
        .collect();
    schemas.extend([
        &CONSUMER_PROTOCOL_SUBSCRIPTION,
        &CONSUMER_PROTOCOL_ASSIGNMENT,
    ]);
    schemas
}

fn kind(kind: &Kind, version: i16, flexible: bool) -> String {
    match kind {
        Kind::Fixed(size) => size.to_string(),
        Kind::String => "string".into(),
        Kind::Bytes => "bytes".into(),
        Kind::Array(entry) => format!("[{}]", self::kind(entry, version, flexible)),
        Kind::Struct(fields) => structure(fields, version, flexible),
    }
}

fn structure(fields: &[Field], version: i16, flexible: bool) -> String {
    let text = |field: &Field| {
        let null = if field.is_nullable_in(version) {
            "?"
        } else {
            ""
        };
        let tag = field.tag.map_or(String::new(), |tag| format!("{tag}#"));
        let kind = kind(&field.kind, version, flexible);
        format!("{tag}{}:{null}{kind}", field.name)
    };
    let there = |field: &&Field| field.is_in(version) && (flexible || field.tag.is_none());
    let mut all: Vec<_> = fields.iter().filter(there).map(text).collect();
    if flexible {
        all.push("tags".into());
    }
    format!("{{{}}}", all.join(","))
}

#[test]
fn the_schemas_match_the_java_client() {
    let schemas = schemas();
    let java: Vec<(&str, i16, &str)> = JAVA
        .lines()
        .map(|line| {
            let mut words = line.splitn(3, ' ');
            let mut word = || words.next().expect("three words");
            (word(), word().parse().expect("a version"), word())
        })
        .collect();
    for schema in &schemas {
        let of_name = || java.iter().filter(|(name, ..)| *name == schema.name);
        let (first, last) = schema.versions;
        assert_eq!(
            of_name().map(|(_, since, _)| *since).min(),
            Some(first),
            "{}",
            schema.name
        );
        for version in first..=last {
            let java = of_name().rfind(|(_, since, _)| *since <= version);
            let ours = structure(schema.fields, version, schema.is_flexible(version));
            assert_eq!(
                Some(ours.as_str()),
                java.map(|(.., layout)| *layout),
                "{} v{version}",
                schema.name
            );
        }
    }
    assert!(
        java.iter()
            .all(|(name, ..)| schemas.iter().any(|schema| schema.name == *name))
    );
}

fn fault(version: i16, body: &[u8]) -> Malformed {
    skim(&METADATA, version, body).expect_err("malformed")
}

#[test]
fn an_error_names_the_message_version_position_and_declared_size() {
    // This v9 body has the throttle time and a count of 2^28 - 1 brokers.
    let error = fault(9, &[0, 0, 0, 0, 0x80, 0x80, 0x80, 0x80, 1, 7]);
    assert_eq!(
        error.to_string(),
        "MetadataResponse v9, byte 4, brokers: claims 268435455 entries of at least 11 bytes each, 1 bytes are left",
    );
    let error = fault(0, &[0, 0, 0, 1, 0, 0, 0, 1, 0x7f, 0xff, 1, 2, 3, 4]);
    assert_eq!(
        error.to_string(),
        "MetadataResponse v0, byte 8, host: claims 32767 bytes, 4 are left"
    );
    assert_eq!(fault(0, &[0xff; 4]).problem, Problem::Null);
    assert_eq!(
        fault(0, &[0xff, 0xff, 0xff, 0xfe]).problem,
        Problem::Negative { claimed: -2 }
    );
    assert_eq!(
        fault(0, &[0, 0]).problem,
        Problem::Ended { needed: 4, left: 2 }
    );
    assert_eq!(fault(14, &[]).problem, Problem::Version);
    assert_eq!(
        fault(9, &[0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x10]).problem,
        Problem::Varint
    );
    assert_eq!(
        fault(0, &[0, 0, 0, 0, 0, 0, 0, 0, 1]).problem,
        Problem::Trailing { left: 1 }
    );
}

#[test]
fn a_known_tagged_field_must_match_its_declared_size() {
    let api_versions = response(ApiKey::ApiVersions).expect("a table");
    let body = |size: u8, content: &[u8]| {
        let mut body = vec![0, 0, 1, 0, 0, 0, 0, 1, 1, size];
        body.extend_from_slice(content);
        skim(api_versions, 3, &body).map_err(|error| error.problem)
    };
    assert_eq!(body(8, &[0; 8]), Ok(()));
    assert_eq!(
        body(9, &[0; 9]),
        Err(Problem::TagSize {
            claimed: 9,
            used: 8
        })
    );
    assert_eq!(body(7, &[0; 8]), Err(Problem::Ended { needed: 8, left: 7 }));
}

#[test]
fn the_number_of_unknown_tagged_fields_is_limited() {
    // The response is empty except for `count` tagged fields, each with tag 9 and size 0.
    let tagged = |count: u32| {
        let mut body = vec![0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];
        let mut rest = count;
        while rest >= 0x80 {
            body.push(rest.to_le_bytes()[0] | 0x80);
            rest >>= 7;
        }
        body.push(rest.to_le_bytes()[0]);
        body.extend([9, 0].repeat(count as usize));
        skim(&METADATA, 10, &body).map_err(|error| error.problem)
    };
    assert_eq!(tagged(1000), Ok(()));
    assert_eq!(tagged(MAX_UNKNOWN_TAGS), Ok(()));
    let limit = MAX_UNKNOWN_TAGS;
    assert_eq!(
        tagged(MAX_UNKNOWN_TAGS + 1),
        Err(Problem::UnknownTags { limit })
    );
}

#[test]
fn a_presence_byte_must_be_one_or_minus_one() {
    let heartbeat = response(ApiKey::ConsumerGroupHeartbeat).expect("a table");
    let with = |assignment: &[u8]| {
        let mut body = vec![0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1];
        body.extend_from_slice(assignment);
        body.push(0);
        skim(heartbeat, 0, &body).map_err(|error| error.problem)
    };
    assert_eq!(with(&[0xff]), Ok(()));
    assert_eq!(with(&[1, 1, 0]), Ok(()));
    assert_eq!(with(&[0]), Err(Problem::Presence { claimed: 0 }));
}

#[test]
fn a_newer_subscription_may_have_unknown_trailing_fields() {
    let newer = [0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 1, 2, 3];
    let schema = &CONSUMER_PROTOCOL_SUBSCRIPTION;
    assert_eq!(skim_prefix(schema, 0, &newer), Ok(8));
    assert_eq!(
        skim(schema, 0, &newer).map_err(|error| error.problem),
        Err(Problem::Trailing { left: 3 })
    );
    let huge = [0x7f, 0xff, 0xff, 0xff, 0, 0];
    assert!(matches!(
        skim_prefix(schema, 0, &huge).map_err(|error| error.problem),
        Err(Problem::Count {
            claimed: 0x7fff_ffff,
            least: 2,
            left: 2
        })
    ));
}

#[test]
fn a_repaired_response_passes_the_strict_check() {
    let handshake = &super::SASL_HANDSHAKE;
    let versions = &super::API_VERSIONS;
    let cases: [(_, _, &[u8], &[u8]); 4] = [
        // A null array and a trailing byte.
        (handshake, 1, b"\0\0\xff\xff\xff\xff\x07", &[0; 6]),
        // A null string in an array.
        (
            handshake,
            1,
            b"\0\0\0\0\0\x01\xff\xff",
            b"\0\0\0\0\0\x01\0\0",
        ),
        // A null in an overlong varint.
        (
            versions,
            3,
            b"\0\0\x80\0\0\0\0\0\0",
            b"\0\0\x81\0\0\0\0\0\0",
        ),
        // A null in a tagged field.
        (
            versions,
            3,
            b"\0\0\x01\0\0\0\0\x01\0\x01\0",
            b"\0\0\x01\0\0\0\0\x01\0\x01\x01",
        ),
    ];
    for (schema, version, sent, expected) in cases {
        let admitted = super::admit(schema, version, sent.into()).expect("tolerated");
        assert_eq!(admitted, expected);
        assert_eq!(skim(schema, version, &admitted), Ok(()));
    }
}
