//! Checks the rows of `docs/equivalent-calls.md` that do not concern offsets, and that no other
//! test covers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::producer::{Output, Producer, SendErrorKind};
use consumer_app::{Consumer, ConsumerConfig, Error};
use integration_tests::kafka::Cluster;
use rdkafka::ClientConfig;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use tokio::task::JoinSet;

use crate::PATIENCE;
use crate::offsets::shared_cluster;

fn producers(kafka: &Cluster, keys: &[(&str, &str)]) -> Result<(FutureProducer, Producer)> {
    let keys = [keys, &[("bootstrap.servers", kafka.bootstrap_servers())]].concat();
    let old = ClientConfig::from_iter(keys.iter().map(|&(key, value)| (key.into(), value.into())));
    let new = ConsumerConfig::librdkafka().with_pairs(keys)?;
    Ok((
        old.create()?,
        Producer::builder().config(&new).build_blocking()?,
    ))
}

#[tokio::test]
async fn the_size_limit_differs_by_including_the_batch_header() -> Result<()> {
    let kafka = shared_cluster()?;
    kafka.create_topic("large", 1, 1, &[])?;
    let (old, new) = producers(&kafka, &[])?;
    let value = vec![0; 999_950];
    let record = FutureRecord::<(), _>::to("large").payload(&value);
    old.send(record, PATIENCE)
        .await
        .map_err(|(error, _)| error)?;
    let output = |size| Output::to("large").value_copied(&value[..size]);
    let error = new.send(output(999_950)).await.unwrap_err();
    assert_eq!(error.kind(), SendErrorKind::TooLarge);
    new.send(output(999_900)).await?;
    Ok(())
}

#[tokio::test]
async fn the_queue_holds_as_many_records_as_its_key_allows() -> Result<()> {
    let kafka = shared_cluster()?;
    // The topic is missing, so the records stay in the queue.
    let (old, new) = producers(&kafka, &[("queue.buffering.max.messages", "3")])?;
    for queued in 0..5 {
        let old = old.send_result(FutureRecord::<(), _>::to("missing").payload("v"));
        let old = old.err().and_then(|(error, _)| error.rdkafka_error_code());
        assert_eq!(old, (queued >= 3).then_some(RDKafkaErrorCode::QueueFull));
        let new = new.try_enqueue(Output::to("missing").value("v")).err();
        assert_eq!(
            new.map(|error| error.kind()),
            (queued >= 3).then_some(SendErrorKind::Full)
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_lookup_finds_the_partitions_and_differs_by_failing_for_a_missing_topic() -> Result<()> {
    let kafka = shared_cluster()?;
    kafka.create_topic("five", 5, 1, &[])?;
    let (old, new) = producers(&kafka, &[])?;
    assert_eq!(new.partitions_for("five").await?.len(), 5);
    let metadata = |topic| old.client().fetch_metadata(Some(topic), PATIENCE);
    assert_eq!(metadata("five")?.topics()[0].partitions().len(), 5);

    assert!(metadata("missing")?.topics()[0].error().is_some());
    let error = new.partitions_for("missing").await.unwrap_err();
    assert!(matches!(error, Error::UnknownTopic { .. }), "{error}");
    Ok(())
}

#[tokio::test]
async fn tasks_share_one_transaction() -> Result<()> {
    let kafka = shared_cluster()?;
    kafka.create_topic("shared", 1, 1, &[])?;
    let (_, producer) = producers(&kafka, &[("transactional.id", "shared")])?;
    let transaction = Arc::new(producer.begin().await?);
    let tasks = JoinSet::from_iter((0..8).map(|_| {
        let transaction = Arc::clone(&transaction);
        async move { transaction.enqueue(Output::to("shared").value("v")).await }
    }));
    for enqueued in tasks.join_all().await {
        enqueued?;
    }
    let transaction = Arc::into_inner(transaction).context("a task still has it")?;
    transaction.commit().await?;
    // The marker may follow the response.
    assert!((8..=9).contains(&kafka.end_offsets("shared")?[&0]));
    Ok(())
}

#[tokio::test]
async fn receiving_without_a_subscription_differs_by_failing() -> Result<()> {
    let kafka = shared_cluster()?;
    let old: rdkafka::consumer::BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", kafka.bootstrap_servers())
        .create()?;
    assert!(old.poll(Duration::from_millis(100)).is_none());
    let builder = Consumer::builder().bootstrap_servers(kafka.bootstrap_servers());
    let error = builder.build_blocking()?.recv().await.unwrap_err();
    assert!(matches!(error, Error::NothingAssigned), "{error}");
    Ok(())
}
