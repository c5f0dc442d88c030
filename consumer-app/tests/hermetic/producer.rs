//! An application's producer. The matrix checks its guarantees under faults.

mod aborts;
mod admission;
mod blocking;
mod busy_executors;
mod connections;
mod failures;
mod flushes;
mod health;
mod idempotence;
mod keys;
mod leader_acks;
mod lookups;
mod metadata;
mod metrics;
mod overlapping;
mod partitions;
mod queue;
mod rejections;
mod requests;
mod spread;
mod tally;
mod threads;
mod throttles;
mod transactions;
mod unknown_outcomes;

use std::time::Duration;

use consumer_app::producer::{
    NewTopic, Outcome, Output, Producer, Receipt, SendError, SendErrorKind,
};
use futures_util::future::join_all;
use test_broker::{ApiKey, Fault, Link, ResponseError, TestBroker};
use tokio::time::{Instant, sleep};

use crate::support::{broker, broker_of, builder, run};

const SECOND: Duration = Duration::from_secs(1);

fn start(broker: &TestBroker, keys: &[(&str, &str)]) -> Producer {
    keys.iter()
        .fold(builder(broker), |builder, (key, value)| {
            builder.set(key, value)
        })
        .spawn_producer_local()
        .unwrap()
}

/// Node `n + 1` leads partition `n` of `t`.
fn three_brokers() -> TestBroker {
    let broker = broker_of(3, 3);
    (0..3).for_each(|partition| broker.move_leader("t", partition, partition + 1).unwrap());
    broker
}

fn numbered(number: i32) -> Output {
    sized(number, 0)
}

fn sized(number: i32, size: usize) -> Output {
    Output::to("t")
        .partition(0)
        .key(number.to_string())
        .value(vec![0; size])
}

fn enqueue(producer: &Producer, output: Output) -> Receipt {
    producer.try_enqueue(output).unwrap()
}

/// The committed records of partition 0.
fn numbers(broker: &TestBroker) -> Vec<i32> {
    broker
        .partition_records("t", 0)
        .unwrap()
        .iter()
        .map(|record| {
            str::from_utf8(record.key().unwrap())
                .unwrap()
                .parse()
                .unwrap()
        })
        .collect()
}

fn failure<T: std::fmt::Debug>(result: Result<T, SendError>) -> (SendErrorKind, Outcome) {
    let error = result.unwrap_err();
    (error.kind(), error.outcome())
}

fn next_write(fault: Fault) -> Fault {
    fault.on(ApiKey::Produce).times(1)
}

#[test]
fn a_record_is_written_unchanged_at_the_reported_place() {
    run(async {
        let broker = broker(12);
        let (_harness, producer) = consumer_app::testing::Harness::producer(builder(&broker));
        let output = Output::to("t")
            .key("a")
            .header("h", "1")
            .null_header("h")
            .timestamp(7);
        let results =
            join_all([output.clone().value(""), output].map(|output| producer.send(output))).await;
        // Java's producer puts this key there.
        assert!(
            results
                .into_iter()
                .map(Result::unwrap)
                .map(|written| (written.partition, written.offset))
                .eq([(4, Some(0)), (4, Some(1))])
        );
        for (record, length) in broker
            .partition_records("t", 4)
            .unwrap()
            .iter()
            .zip([Some(0), None])
        {
            assert_eq!(
                (record.timestamp(), record.value().map(|value| value.len())),
                (7, length)
            );
            assert!(
                record
                    .headers()
                    .iter()
                    .map(|header| header.value())
                    .eq([Some(&b"1"[..]), None])
            );
        }
        let metrics = producer.metrics().await.unwrap();
        assert_eq!(
            (metrics.record_send_total, metrics.buffer_available_bytes),
            (2, 64 << 20)
        );
    });
}

#[test]
fn a_result_has_the_timestamp_that_is_in_the_log() {
    for kind in ["CreateTime", "LogAppendTime"] {
        run(async {
            let broker = TestBroker::builder().start_in_memory().unwrap();
            let configs = [("message.timestamp.type", kind)];
            broker.create_topic_with("t", 1, configs).unwrap();
            let producer = start(&broker, &[]);
            let outputs = [numbered(0).timestamp(7), numbered(1)];
            let results = join_all(outputs.map(|output| producer.send(output))).await;
            let reported = Vec::from_iter(results.into_iter().map(|it| it.unwrap().timestamp));
            let logged = broker.partition_records("t", 0).unwrap();
            assert_eq!(
                reported,
                Vec::from_iter(logged.iter().map(|it| it.timestamp()))
            );
            assert_eq!(reported[0] == 7, kind == "CreateTime");
        });
    }
}

#[test]
fn a_topic_is_created_once_and_a_rejection_names_its_cause() {
    run(async {
        let broker = three_brokers();
        let producer = start(&broker, &[]);
        broker.inject(
            Fault::error(ResponseError::NotController)
                .on(ApiKey::CreateTopics)
                .times(2),
        );
        let topic = NewTopic::new("new", 2)
            .replication_factor(2)
            .set("max.message.bytes", "500");
        assert!(producer.create_topic(topic.clone()).await.unwrap());
        assert!(!producer.create_topic(topic).await.unwrap());
        assert_eq!(
            failure(
                producer
                    .send(Output::to("new").partition(1).value(vec![0; 501]))
                    .await
            )
            .0,
            SendErrorKind::TooLarge
        );
        let error = producer
            .create_topic(NewTopic::new("wide", 1).replication_factor(4))
            .await
            .unwrap_err();
        assert!(
            error.to_string().contains("INVALID_REPLICATION_FACTOR") && !error.is_retriable(),
            "{error}"
        );
    });
}

#[test]
fn the_health_names_each_trouble_while_it_lasts() {
    for (fault, cause) in [
        (Fault::silence(), "broker 1 has not responded"),
        (
            Fault::error(ResponseError::NotEnoughReplicas),
            "NOT_ENOUGH_REPLICAS",
        ),
    ] {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &[]);
            broker.inject(fault.on(ApiKey::Produce));
            let receipt = enqueue(&producer, numbered(0));
            sleep(6 * SECOND).await;
            let health = producer.health().await.to_string();
            assert!(
                health.starts_with("degraded") && health.contains(cause),
                "{health}"
            );
            broker.clear_faults();
            receipt.await.unwrap();
            assert_eq!(producer.health().await.to_string(), "healthy");
            producer.close(SECOND).await.unwrap();
            assert!(!producer.health().await.is_live());
        });
    }
}

#[test]
fn borrowed_keys_and_values_are_written_and_empty_ones_are_not_null() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        let text = String::from("alice");
        let to = || Output::to("t");
        for output in [
            to().key_copied(&text).value_copied(&text[1..3]),
            to().key_copied(258_u16.to_le_bytes()),
            to().key_copied("").value_copied([]),
        ] {
            producer.send(output).await.unwrap();
        }
        let records = broker.partition_records("t", 0).unwrap();
        let written = records
            .iter()
            .map(|record| (record.key().cloned(), record.value().cloned()));
        let bytes = |text: &'static str| Some(bytes::Bytes::from(text));
        let expected = [
            (bytes("alice"), bytes("li")),
            (bytes("\x02\x01"), None),
            (bytes(""), bytes("")),
        ];
        assert_eq!(Vec::from_iter(written), expected);
    });
}

#[test]
fn the_caller_needs_no_runtime() {
    struct Unpark(std::thread::Thread);
    impl std::task::Wake for Unpark {
        fn wake(self: std::sync::Arc<Self>) {
            self.0.unpark();
        }
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let broker = runtime
        .block_on(TestBroker::builder().topic("t", 1).start())
        .unwrap();
    let mut test = std::pin::pin!(async {
        let builder = Producer::builder().bootstrap_servers(&broker.bootstrap_servers());
        let producer = builder
            .set("buffer.memory", "1048576")
            .build()
            .await
            .unwrap();
        for number in 0..50 {
            producer.enqueue(sized(number, 100_000)).await.unwrap();
        }
        producer.close(60 * SECOND).await.unwrap();
    });
    let waker = std::sync::Arc::new(Unpark(std::thread::current())).into();
    while test
        .as_mut()
        .poll(&mut std::task::Context::from_waker(&waker))
        .is_pending()
    {
        std::thread::park();
    }
    assert_eq!(numbers(&broker), Vec::from_iter(0..50));
}
