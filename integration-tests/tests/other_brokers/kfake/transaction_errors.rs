//! Errors in the responses to a transactional producer, which writes three transactions.
//!
//! The log and the group's offsets must hold exactly the committed transactions, whole and in
//! order. Java's producer meets the same errors, and shows their classes.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use consumer_app::producer::{FatalError, Output, Producer, TransactionError};
use consumer_app::{ErrorCode as Code, GroupMetadata, TopicPartition};
use integration_tests::Client;
use integration_tests::kafka::{Cluster, Ending, Rounds};
use kafka_protocol::messages::ApiKey::{
    AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, InitProducerId, Produce, TxnOffsetCommit,
};

use super::LIMIT;
use super::injection::Class::{self, Abortable, Fatal, Retriable};
use super::injection::{self, Case, INPUT, Trial, alike, different};

/// The retriable errors of a transaction coordinator.
const BUSY: [Code; 4] = [
    Code::NOT_COORDINATOR,
    Code::COORDINATOR_NOT_AVAILABLE,
    Code::COORDINATOR_LOAD_IN_PROGRESS,
    Code::CONCURRENT_TRANSACTIONS,
];
const ABORTABLE: Code = Code::TRANSACTION_ABORTABLE;
const FENCED: Code = Code::PRODUCER_FENCED;
const ID_DENIED: Code = Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
const TOPIC_DENIED: Code = Code::TOPIC_AUTHORIZATION_FAILED;
const GROUP_DENIED: Code = Code::GROUP_AUTHORIZATION_FAILED;
/// The errors of a coordinator that disagrees with the producer about its state.
const STALE: [Code; 2] = [Code::INVALID_TXN_STATE, Code::INVALID_PRODUCER_ID_MAPPING];

#[test]
fn transactions_stay_whole_under_protocol_version_2() -> Result<()> {
    injection::run("4.4", &cases_of_both_versions(), transact)
}

/// Only this version has the requests that add partitions and offsets.
#[test]
fn transactions_stay_whole_under_protocol_version_1() -> Result<()> {
    let mut cases = cases_of_both_versions();
    for (api, denied) in [
        (AddPartitionsToTxn, TOPIC_DENIED),
        (AddOffsetsToTxn, GROUP_DENIED),
    ] {
        cases.extend(alike(api, Retriable, &BUSY));
        cases.extend(alike(
            api,
            Abortable,
            &[ABORTABLE, Code::UNKNOWN_PRODUCER_ID],
        ));
        cases.extend(alike(api, Fatal, &[FENCED, ID_DENIED]));
        cases.extend(different(api, Abortable, Fatal, &[denied]));
        cases.extend(different(api, Fatal, Abortable, &STALE));
    }
    injection::run("3.9", &cases, transact)
}

/// Java reports the abort. Our `commit` returns `Unknown`, because it does not rely on this code to
/// show that the coordinator has not committed.
#[test]
fn abortable_error_of_a_commit_aborts_it() -> Result<()> {
    injection::run("4.4", &alike(EndTxn, Abortable, &[ABORTABLE]), transact)
}

/// kfake adds a write's partition to the transaction before it checks the write's epoch. After a
/// timeout, that opens a transaction with the next epoch, so the producer's abort is fenced.
#[test]
fn limit_a_write_after_the_timeout_fences_java() -> Result<()> {
    // kfake rejects the second write, and Java repeats it after the backoff.
    let (api, code) = (Produce as i16, Code::NOT_ENOUGH_REPLICAS.0);
    let fault = format!("-fault=late,{api},{code},1,1");
    let logged = format!("-log-requests={}", EndTxn as i16);
    let kafka = Cluster::builder().kfake(&[&fault, &logged]).start()?;
    for topic in [INPUT, "late"] {
        kafka.create_topic(topic, 1, 3, &[])?;
    }
    let properties = [
        ("transactional.id", "late"),
        ("transaction.timeout.ms", "3000"),
        ("retry.backoff.ms", "4000"),
        ("retry.backoff.max.ms", "4000"),
        ("batch.size", "100"),
    ];
    let full_batch = (0, "x".repeat(100));
    let rounds = Rounds {
        topic: "late".into(),
        rounds: vec![vec![full_batch; 2]],
        properties: properties.map(|(key, to)| (key.into(), to.into())).into(),
    };
    assert_eq!(kafka.java_transact(&rounds, INPUT)?, [Ending::Fatal]);
    let log = fs::read_to_string(kafka.kfake_log().context("no log")?)?;
    let (_, after_timeout) = log.split_once("txn timeout abort").context("no timeout")?;
    assert!(after_timeout.contains(r#""Commit":false"#), "{log}");
    Ok(())
}

/// The clients differ in two ways. Java aborts after a missing ACL of a topic or group, whereas
/// `Fatal` means in ours that an operator must act. And Java stops when a broker disagrees about
/// the producer's state, whereas ours aborts and requests a new epoch, which fails if it is fenced.
fn cases_of_both_versions() -> Vec<Case> {
    let unwritten = [Code::NOT_LEADER_OR_FOLLOWER, Code::NOT_ENOUGH_REPLICAS];
    // kfake applies the request before it returns these.
    let written = [
        Code::REQUEST_TIMED_OUT,
        Code::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ];
    let bad_member = [
        Code::ILLEGAL_GENERATION,
        Code::UNKNOWN_MEMBER_ID,
        Code::FENCED_INSTANCE_ID,
    ];
    let cases = [
        alike(InitProducerId, Retriable, &BUSY),
        alike(
            InitProducerId,
            Fatal,
            &[FENCED, ID_DENIED, Code::INVALID_TRANSACTION_TIMEOUT],
        ),
        alike(Produce, Retriable, &unwritten),
        alike(Produce, Retriable, &written),
        alike(Produce, Abortable, &[Code::OUT_OF_ORDER_SEQUENCE_NUMBER]),
        // Java retries because kfake's response has no log start offset.
        different(Produce, Retriable, Abortable, &[Code::UNKNOWN_PRODUCER_ID]),
        alike(
            Produce,
            Abortable,
            &[
                ABORTABLE,
                Code::INVALID_PRODUCER_EPOCH,
                Code::INVALID_TXN_STATE,
            ],
        ),
        alike(Produce, Fatal, &[ID_DENIED]),
        different(Produce, Abortable, Fatal, &[TOPIC_DENIED]),
        different(
            Produce,
            Fatal,
            Abortable,
            &[Code::INVALID_PRODUCER_ID_MAPPING],
        ),
        alike(TxnOffsetCommit, Retriable, &BUSY),
        alike(TxnOffsetCommit, Retriable, &[Code::REQUEST_TIMED_OUT]),
        alike(TxnOffsetCommit, Abortable, &bad_member),
        alike(TxnOffsetCommit, Abortable, &[ABORTABLE]),
        alike(TxnOffsetCommit, Fatal, &[FENCED, ID_DENIED]),
        different(TxnOffsetCommit, Abortable, Fatal, &[GROUP_DENIED]),
        alike(EndTxn, Retriable, &BUSY),
        alike(EndTxn, Fatal, &[FENCED, ID_DENIED]),
        different(EndTxn, Fatal, Abortable, &STALE),
    ];
    cases.concat()
}

async fn transact(trial: &Trial<'_>) -> Result<Class> {
    let mut rounds = trial.rounds();
    let id = trial.name.clone();
    rounds.properties.insert("transactional.id".into(), id);
    let endings = match trial.client {
        Client::Java => trial.kafka.java_transact(&rounds, INPUT)?,
        Client::Ours => transact_with_ours(trial, &rounds).await?,
    };
    ensure_only_committed(trial, &rounds, &endings)?;
    match endings[..] {
        [Ending::Committed, Ending::Committed, Ending::Committed] => Ok(Retriable),
        [Ending::Committed, Ending::Aborted, Ending::Committed] => Ok(Abortable),
        [Ending::Fatal] | [Ending::Committed, Ending::Fatal] => Ok(Fatal),
        _ => bail!("the transactions ended as {endings:?}"),
    }
}

fn ensure_only_committed(trial: &Trial<'_>, rounds: &Rounds, endings: &[Ending]) -> Result<()> {
    let mut records = Vec::new();
    let mut inputs = Vec::new();
    for ((input, round), ending) in (0..).zip(&rounds.rounds).zip(endings) {
        if *ending == Ending::Committed {
            records.extend_from_slice(round);
            inputs.push(input);
        }
    }
    records.sort();
    let log = trial.log()?.into_iter();
    let log = Vec::from_iter(log.map(|record| (record.partition, record.value)));
    ensure!(log == records, "after {endings:?}, the log is {log:?}");
    let committed = match trial.kafka.committed(&trial.name) {
        Err(error) if error.to_string().contains("GroupIdNotFoundException") => Vec::new(),
        committed => committed?,
    };
    let mut committed = Vec::from_iter(committed.iter().map(|offset| offset.partition));
    committed.sort_unstable();
    ensure!(
        committed == inputs,
        "after {endings:?}, the inputs {committed:?} are committed"
    );
    Ok(())
}

async fn transact_with_ours(trial: &Trial<'_>, rounds: &Rounds) -> Result<Vec<Ending>> {
    let producer = trial.producer(rounds).await?;
    let mut endings = Vec::new();
    for (input, round) in (0..).zip(&rounds.rounds) {
        match commit(&producer, &rounds.topic, round, input).await {
            Ok(()) => endings.push(Ending::Committed),
            Err(TransactionError::Aborted(_)) => endings.push(Ending::Aborted),
            Err(TransactionError::Unknown)
                if (trial.case.api, trial.case.code) == (EndTxn, ABORTABLE) =>
            {
                // The log must then show an abort.
                endings.push(Ending::Aborted);
            }
            Err(TransactionError::Fatal(error)) => {
                ensure!(describes(&error, trial.case.code), "the error is {error:?}");
                endings.push(Ending::Fatal);
                break;
            }
            Err(error) => bail!("after {endings:?}: {error:?}"),
        }
    }
    // The close reports the records of failed transactions again.
    drop(producer.close(LIMIT).await);
    Ok(endings)
}

/// Writes one round, and offset 1 of partition `input` for the group with the topic's name.
async fn commit(
    producer: &Producer,
    topic: &str,
    round: &[(i32, String)],
    input: i32,
) -> Result<(), TransactionError> {
    let mut transaction = producer.begin().await?;
    for (partition, value) in round {
        let output = Output::to(topic).partition(*partition).key("");
        // After a failure, `commit` returns the cause.
        drop(transaction.enqueue(output.value_copied(value)).await);
    }
    let group = GroupMetadata {
        group_id: topic.into(),
        generation_id: -1,
        member_id: "".into(),
        group_instance_id: None,
    };
    let offsets = [(TopicPartition::new(INPUT, input), 1.into())];
    transaction.add_offsets(group, offsets.into());
    transaction.commit().await
}

fn describes(error: &FatalError, code: Code) -> bool {
    match error {
        FatalError::Fenced => code == FENCED,
        FatalError::Unauthorized { .. } => [ID_DENIED, GROUP_DENIED].contains(&code),
        FatalError::Produce(error) => error.code() == Some(code),
        FatalError::InvalidTimeout => code == Code::INVALID_TRANSACTION_TIMEOUT,
        _ => false,
    }
}
