//! The Java producer writes the records that a test specifies. The other suites compare our
//! consumer with Java's, so they would also pass on records that had lost their codec, their size
//! or their null fields.

use integration_tests::Tally;
use integration_tests::kafka::{
    Codec, ExplicitRecord, Key, Partitioning, ProduceSpec, Result, TimestampType, Value,
};

use super::shared::KAFKA;

/// Kafka's own description of the batches in a partition's first segment.
fn dump_segment(topic: &str, partition: i32) -> Result<String> {
    let data = KAFKA.data(1)?.display();
    let segment = format!("{data}/{topic}-{partition}/00000000000000000000.log");
    KAFKA.tool(
        "org.apache.kafka.tools.DumpLogSegments",
        &["--files", &segment],
    )
}

#[test]
fn batches_have_the_requested_codec() -> Result<()> {
    for codec in Codec::ALL {
        let name = format!("{codec:?}").to_lowercase();
        let topic = format!("codec-{name}");
        KAFKA.create_topic(&topic, 1, 1, &[])?;
        KAFKA.produce(ProduceSpec {
            codec,
            ..ProduceSpec::new(&topic, 100)
        })?;
        let dump = dump_segment(&topic, 0)?;
        assert!(dump.contains(&format!("compresscodec: {name}")), "{dump}");
    }
    Ok(())
}

#[test]
fn batches_have_exactly_the_requested_record_count() -> Result<()> {
    KAFKA.create_topic("batches", 2, 1, &[])?;
    KAFKA.produce(ProduceSpec {
        keys: vec![Key::Numbered {
            distinct: 140,
            size: 3,
        }],
        values: vec![Value::Text(300)],
        codec: Codec::Zstd,
        partitioning: Partitioning::RoundRobin,
        records_per_batch: Some(7),
        ..ProduceSpec::new("batches", 140)
    })?;
    for partition in 0..2 {
        let dump = dump_segment("batches", partition)?;
        assert_eq!(dump.matches("baseOffset:").count(), 10, "{dump}");
        assert_eq!(dump.matches(" count: 7 ").count(), 10, "{dump}");
    }
    Ok(())
}

#[test]
fn records_of_900_kb_arrive_whole() -> Result<()> {
    KAFKA.create_topic("large", 1, 1, &[])?;
    let produced = KAFKA.produce(ProduceSpec {
        values: vec![Value::Random(900_000), Value::Text(10)],
        ..ProduceSpec::new("large", 20)
    })?;
    let mut expected = Tally::default();
    (0..20).for_each(|offset| {
        expected.add(
            offset,
            None,
            Some(if offset % 2 == 0 { 900_000 } else { 10 }),
        )
    });
    assert_eq!(produced.all, expected);
    assert_eq!(KAFKA.java_consume("large")?.total, expected);
    Ok(())
}

#[test]
fn explicit_records_are_read_back_unchanged() -> Result<()> {
    KAFKA.create_topic("explicit", 2, 1, &[])?;
    let headers = vec![
        ("h".into(), None),
        ("h".into(), Some(vec![])),
        ("é".into(), Some(vec![0, 0xff])),
    ];
    let records = [
        ExplicitRecord {
            partition: Some(1),
            key: Some(vec![0, 0x80]),
            headers,
            ..ExplicitRecord::default()
        },
        ExplicitRecord {
            partition: Some(1),
            value: Some(vec![]),
            timestamp: Some(1_700_000_000_000),
            ..ExplicitRecord::default()
        },
    ];
    let places = KAFKA.produce_records("explicit", Codec::Lz4, &records)?;
    assert_eq!(
        places
            .iter()
            .map(|place| (place.partition, place.offset))
            .collect::<Vec<_>>(),
        [(1, 0), (1, 1)]
    );
    let read = KAFKA.java_records("explicit")?;
    assert_eq!(read.len(), 2);
    for ((record, place), read) in records.iter().zip(&places).zip(&read) {
        assert_eq!(
            (read.partition, read.offset, read.timestamp),
            (place.partition, place.offset, place.timestamp)
        );
        assert_eq!(
            (&read.key, &read.value, &read.headers),
            (&record.key, &record.value, &record.headers)
        );
        assert_eq!(read.timestamp_type, TimestampType::CreateTime);
    }
    assert_eq!(read[1].timestamp, 1_700_000_000_000);
    Ok(())
}
