//! A producer's topic, records and transactions, as the Java consumer sees them.

use std::time::Duration;

use anyhow::Result;
use consumer_app::ConsumerBuilder;
use consumer_app::producer::{NewTopic, Output};
use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation};

const TOPIC: &str = "published";
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) async fn check(kafka: &Cluster, builder: impl Fn() -> ConsumerBuilder) -> Result<()> {
    let output = |text: &'static str| Output::to(TOPIC).key(text).value(text);
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
    for (offset, codec) in (0..).zip(codecs) {
        let producer = builder()
            .set("compression.type", codec)
            .build_producer()
            .await?;
        assert_eq!(
            producer.create_topic(NewTopic::new(TOPIC, 1)).await?,
            offset == 0
        );
        assert_eq!(producer.send(output(codec)).await?.offset, Some(offset));
        producer.close(LIMIT).await?;
    }
    let producer = builder()
        .set("transactional.id", TOPIC)
        .build_producer()
        .await?;
    for text in ["committed", "aborted"] {
        let transaction = producer.begin().await?;
        transaction.enqueue(output(text)).await?;
        producer.flush().await?;
        match text {
            "committed" => transaction.commit().await?,
            _ => transaction.abort().await?,
        }
    }
    let read = kafka.java_texts(ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(TOPIC)
    })?;
    assert_eq!(
        Vec::from_iter(read.iter().map(|record| &*record.value)),
        [&codecs[..], &["committed"]].concat()
    );
    Ok(producer.close(LIMIT).await?)
}
