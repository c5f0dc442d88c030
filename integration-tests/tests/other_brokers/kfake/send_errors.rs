//! Errors in the Produce responses of an idempotent producer.
//!
//! The log must hold exactly the acknowledged records, in order and at their reported offsets.
//! Java's producer meets the same errors, and shows their classes.

use anyhow::{Result, ensure};
use consumer_app::ErrorCode as Code;
use consumer_app::producer::{Outcome, Output, Producer, SendError, SendErrorKind};
use integration_tests::Client;
use integration_tests::kafka::{Cluster, Rounds};
use kafka_protocol::messages::ApiKey::Produce;

use super::LIMIT;
use super::injection::Class::{self, Abortable, Fatal, Retriable};
use super::injection::{self, Trial, alike, different};

#[test]
fn log_holds_exactly_the_acknowledged_records_after_each_error() -> Result<()> {
    let retriable = [
        Code::NOT_LEADER_OR_FOLLOWER,
        Code::UNKNOWN_TOPIC_OR_PARTITION,
        Code::NOT_ENOUGH_REPLICAS,
        Code::KAFKA_STORAGE_ERROR,
        Code::CORRUPT_MESSAGE,
        Code::OUT_OF_ORDER_SEQUENCE_NUMBER,
        Code::UNKNOWN_PRODUCER_ID,
        // kfake appends the batch before it returns one of these two.
        Code::REQUEST_TIMED_OUT,
        Code::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ];
    let cases = [
        alike(Produce, Retriable, &retriable),
        alike(Produce, Abortable, &[Code::TOPIC_AUTHORIZATION_FAILED]),
        // Hosted services return this code for trouble that passes.
        different(Produce, Abortable, Retriable, &[Code::UNKNOWN_SERVER_ERROR]),
        // The response names no record, so ours sends the halves of the batch to find it.
        different(Produce, Abortable, Retriable, &[Code::INVALID_RECORD]),
        // Ours works again once the ACL is granted.
        different(
            Produce,
            Fatal,
            Abortable,
            &[Code::CLUSTER_AUTHORIZATION_FAILED],
        ),
    ];
    injection::run("4.4", &cases.concat(), send)
}

/// kfake keeps one epoch for each producer, where Kafka keeps one for each of its partitions. Java
/// moves all partitions to a new epoch, whereas ours moves only the one that has failed.
#[tokio::test]
async fn limit_a_new_epoch_of_one_partition_fails_our_other_partitions() -> Result<()> {
    let flags = ["-fault=java,0,45,1,1", "-fault=ours,0,45,1,1"];
    let kafka = Cluster::builder().kfake(&flags).start()?;
    kafka.create_topic("java", 2, 3, &[])?;
    kafka.create_topic("ours", 2, 3, &[])?;
    // The second record of partition 0 meets OUT_OF_ORDER_SEQUENCE_NUMBER.
    let partitions = [1, 0, 0, 1];
    let rounds = partitions.map(|partition| vec![(partition, String::new())]);
    let java = kafka.java_send(&Rounds {
        topic: "java".into(),
        rounds: rounds.into(),
        properties: [].into(),
    })?;
    assert_eq!(java, [0, 0, 1, 1].map(Some));

    let builder = Producer::builder().bootstrap_servers(kafka.bootstrap_servers());
    let producer = builder.build().await?;
    let mut codes = Vec::new();
    for partition in partitions {
        let sent = producer.send(Output::to("ours").partition(partition)).await;
        codes.push(sent.err().map(|error| error.code()));
    }
    let rejected = Some(Some(Code::INVALID_PRODUCER_EPOCH));
    assert_eq!(codes, [None, None, None, rejected]);
    Ok(producer.close(LIMIT).await?)
}

async fn send(trial: &Trial<'_>) -> Result<Class> {
    let mut rounds = trial.rounds();
    // These errors can start a new epoch, which kfake would apply to both partitions.
    if !trial.case.code.is_retriable() {
        for round in &mut rounds.rounds {
            round.retain(|(partition, _)| *partition == 0);
        }
    }
    let offsets = match trial.client {
        Client::Java => trial.kafka.java_send(&rounds)?,
        Client::Ours => send_with_ours(trial, &rounds).await?,
    };
    let mut acknowledged = Vec::new();
    for ((partition, value), offset) in rounds.rounds.concat().into_iter().zip(&offsets) {
        acknowledged.extend(offset.map(|offset| (partition, offset, value)));
    }
    // The sort is stable, so each partition's records stay in the order of their sends.
    acknowledged.sort_by_key(|(partition, ..)| *partition);
    let log = trial.log()?.into_iter();
    let mut log = Vec::from_iter(log.map(|record| (record.partition, record.offset, record.value)));
    if trial.client == Client::Java && trial.case.java == Fatal {
        // Java also fails the batches in flight, which the broker may have appended.
        log.retain(|record| acknowledged.contains(record));
    }
    ensure!(
        log == acknowledged,
        "the log is {log:?}, but the receipts are {offsets:?}"
    );
    if !offsets.contains(&None) {
        return Ok(Retriable);
    }
    if offsets.ends_with(&[None]) {
        return Ok(Fatal);
    }
    Ok(Abortable)
}

async fn send_with_ours(trial: &Trial<'_>, rounds: &Rounds) -> Result<Vec<Option<i64>>> {
    // Without a linger, the rejected batch could hold a single record, which would then fail.
    let mut rounds = rounds.clone();
    rounds.properties.insert("linger.ms".into(), "10000".into());
    let producer = trial.producer(&rounds).await?;
    let mut offsets = Vec::new();
    for round in &rounds.rounds {
        let mut receipts = Vec::new();
        for (partition, value) in round {
            let output = Output::to(&rounds.topic).partition(*partition).key("");
            receipts.push(producer.enqueue(output.value_copied(value)).await?);
        }
        // The receipts report the failures.
        drop(producer.flush().await);
        for receipt in receipts {
            match receipt.await {
                Ok(written) => offsets.push(written.offset),
                Err(error) => {
                    ensure_describes(&error, trial.case.code)?;
                    offsets.push(None);
                }
            }
        }
    }
    producer.close(LIMIT).await?;
    Ok(offsets)
}

/// Only missing ACLs fail records in these cases.
fn ensure_describes(error: &SendError, code: Code) -> Result<()> {
    ensure!(error.code() == Some(code), "the code of {error:?}");
    let is_unauthorized = error.kind() == SendErrorKind::Unauthorized;
    ensure!(is_unauthorized, "the kind of {error:?}");
    let is_not_written = error.outcome() == Outcome::NotWritten;
    ensure!(is_not_written, "the outcome of {error:?}");
    Ok(())
}
