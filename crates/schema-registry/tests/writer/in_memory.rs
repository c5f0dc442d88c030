//! The registry in memory.

use schema_registry::{ErrorKind, WriterBuilder};

use crate::in_memory;

async fn id(writer: WriterBuilder, schema: &str) -> Result<u8, String> {
    let writer = writer.json(schema).await.map_err(|it| it.to_string())?;
    Ok(writer.encode(&1).unwrap()[4])
}

#[tokio::test(start_paused = true)]
async fn a_schema_has_one_id_and_is_found_only_under_its_subjects() {
    let client = in_memory();
    let (number, any) = (r#"{"type": "number"}"#, "{}");
    assert_eq!(id(client.writer("a").register(), number).await, Ok(1));
    assert_eq!(id(client.writer("a").register(), number).await, Ok(1));
    assert_eq!(id(client.writer("b").register(), any).await, Ok(2));
    assert_eq!(id(client.writer("a"), r#"{"type":"number"}"#).await, Ok(1));
    for (subject, code) in [("b", "40403"), ("c", "40401")] {
        let error = id(client.writer(subject), number).await.unwrap_err();
        assert!(error.contains(code), "{error}");
    }
    assert_eq!(id(client.writer("b").register(), number).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_reference_selects_a_numbered_version() {
    let client = in_memory();
    for schema in [r#"{"type": "string"}"#, r#"{"type": "number"}"#] {
        let writer = client.writer("part").register();
        writer.json::<i32>(schema).await.unwrap();
    }
    let writer = |version| {
        let writer = client.writer("s").reference("part.json", "part", version);
        writer.register().json(r#"{"$ref": "part.json"}"#)
    };
    for (version, takes_numbers) in [(1, false), (2, true)] {
        let encoded = writer(version).await.unwrap().encode(&1);
        assert_eq!(encoded.is_ok(), takes_numbers, "{version}");
    }
    for (version, kind) in [
        (-1, ErrorKind::Config),
        (0, ErrorKind::Config),
        (3, ErrorKind::UnusableSchema),
    ] {
        let error = writer(version).await.unwrap_err();
        assert_eq!(error.kind(), kind, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_id_or_guid_is_no_outage() {
    for bytes in [&[0, 0, 0, 0, 0][..], &[0, 0, 0, 0, 1], &[1; 17]] {
        let error = in_memory().payload(bytes, None).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::UnknownSchema, "{error}");
    }
}
