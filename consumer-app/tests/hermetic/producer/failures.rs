//! When the producer gives up a record, and what it then returns.

use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};

use super::*;
use crate::support::crafted::{body, topic_name};

#[test]
fn a_dropped_producer_without_a_deadline_keeps_sending() {
    run(async {
        let broker = broker(1);
        broker.kill_node(1).await.unwrap();
        let receipt = enqueue(&start(&broker, &[("message.timeout.ms", "0")]), numbered(0));
        sleep(400 * SECOND).await;
        broker.restart_node(1).await.unwrap();
        assert_eq!(receipt.await.unwrap().offset, Some(0));
    });
}

/// Records for this partition, with each kind of field.
fn varied(partition: i32) -> [Output; 3] {
    let plain = Output::to("t").partition(partition).timestamp(7);
    [
        plain
            .clone()
            .key("k")
            .value("v")
            .header("h", "1")
            .null_header("h"),
        plain.clone().key("").value("").timestamp(5),
        plain,
    ]
}

async fn assert_returned(producer: &Producer, outputs: &[Output], outcome: Outcome) {
    let results = join_all(outputs.iter().map(|output| producer.send(output.clone()))).await;
    for (result, output) in results.into_iter().zip(outputs) {
        let error = result.unwrap_err();
        assert_eq!(
            (error.outcome(), error.into_output().as_ref()),
            (outcome, Some(output))
        );
    }
}

#[test]
fn a_failed_send_returns_its_record() {
    for codec in ["none", "lz4"] {
        for (fault, outcome) in [
            (Fault::close(), Outcome::NotWritten),
            (Fault::silence().on(ApiKey::Produce), Outcome::Unknown),
            (
                Fault::error(ResponseError::TopicAuthorizationFailed).on(ApiKey::Produce),
                Outcome::NotWritten,
            ),
        ] {
            run(async {
                let broker = broker(1);
                broker.inject(fault);
                let keys = [
                    ("delivery.timeout.ms", "3000"),
                    ("linger.ms", "100"),
                    ("compression.type", codec),
                ];
                assert_returned(&start(&broker, &keys), &varied(0), outcome).await;
            });
        }
    }
}

#[test]
fn a_send_to_a_missing_partition_returns_its_record() {
    run(async {
        let broker = broker(3);
        let producer = start(&broker, &[("delivery.timeout.ms", "3000")]);
        assert_returned(&producer, &varied(100), Outcome::NotWritten).await;
    });
}

#[test]
fn a_returned_record_names_no_partition_that_the_producer_has_chosen() {
    run(async {
        let broker = broker(3);
        broker.inject(Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce));
        let producer = start(&broker, &[("delivery.timeout.ms", "3000")]);
        let keyless = Output::to("t").value("v").timestamp(7);
        assert_returned(
            &producer,
            &[keyless.clone().key("k"), keyless],
            Outcome::NotWritten,
        )
        .await;
    });
}

#[test]
fn an_error_has_the_brokers_code_and_says_whether_another_send_may_succeed() {
    use std::error::Error;
    for (code, is_retriable) in [
        (ResponseError::NotEnoughReplicas, true),
        (ResponseError::TopicAuthorizationFailed, false),
        (ResponseError::InvalidRecord, false),
    ] {
        run(async {
            let broker = broker(1);
            broker.inject(Fault::error(code).on(ApiKey::Produce));
            let producer = start(&broker, &[("delivery.timeout.ms", "2000")]);
            let error = producer.send(numbered(0)).await.unwrap_err();
            assert_eq!(
                (error.code().map(|it| it.0), error.is_retriable()),
                (Some(code.code()), is_retriable)
            );
            let source = error.source().unwrap().to_string();
            assert!(source.starts_with("Produce to t failed"), "{source}");
        });
    }
}

/// KAFKA-13574.
#[test]
fn not_leader_after_an_append_is_never_reported_as_not_written() {
    run(async {
        let broker = broker(1);
        broker.inject(next_write(
            Fault::error(ResponseError::NotLeaderOrFollower).after_applying(),
        ));
        let receipt = enqueue(&start(&broker, &[]), numbered(0));
        sleep(SECOND / 100).await;
        broker.deny_topic("t");
        assert_eq!(
            (failure(receipt.await), numbers(&broker)),
            ((SendErrorKind::Unauthorized, Outcome::Unknown), vec![0])
        );
    });
}

/// Jepsen, Bufstream; franz-go #846.
#[test]
fn no_offset_is_invented() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        for (code, offset, expected) in [
            (0, -1, Some(None)),
            (ResponseError::DuplicateSequenceNumber.code(), 0, Some(None)),
            (ResponseError::TopicAuthorizationFailed.code(), 0, None),
        ] {
            let partition = PartitionProduceResponse::default()
                .with_error_code(code)
                .with_base_offset(offset);
            let topic = TopicProduceResponse::default()
                .with_name(topic_name("t"))
                .with_partition_responses(vec![partition]);
            broker.inject(next_write(Fault::answer_body(body(
                &ProduceResponse::default().with_responses(vec![topic]),
                12,
            ))));
            for result in join_all([0, 1].map(|number| producer.send(numbered(number)))).await {
                assert_eq!(result.ok().map(|written| written.offset), expected);
            }
        }
    });
}

/// KAFKA-19012.
#[test]
fn a_batch_that_expires_during_its_transmission_keeps_its_bytes() {
    run(async {
        let broker = broker(2);
        broker.set_link(Link::default().bytes_per_second(300_000));
        let producer = start(&broker, &[("delivery.timeout.ms", "2000")]);
        assert_eq!(
            failure(producer.send(numbered(0).value(vec![1; 800_000])).await),
            (SendErrorKind::TimedOut, Outcome::Unknown)
        );
        producer
            .send(numbered(1).partition(1).value(vec![2; 200_000]))
            .await
            .unwrap();
        assert!(
            broker.partition_records("t", 0).unwrap()[0]
                .value()
                .unwrap()
                == &vec![1; 800_000]
        );
    });
}

/// rust-rdkafka #518.
#[test]
fn every_receipt_resolves_after_a_drop_during_an_outage() {
    run(async {
        let broker = broker(1);
        broker.kill_node(1).await.unwrap();
        let receipt = enqueue(
            &start(&broker, &[("message.timeout.ms", "5000")]),
            numbered(0),
        );
        assert_eq!(failure(receipt.await).1, Outcome::NotWritten);
    });
}

/// `main` prints the `Debug` form of the error that it returns.
#[test]
fn debug_form_of_a_send_error_begins_with_its_message() {
    run(async {
        let broker = broker(1);
        broker.kill_node(1).await.unwrap();
        let producer = start(&broker, &[]);
        let error = producer.send(numbered(0)).await.unwrap_err();
        let printed = format!("{error:?}");
        assert!(printed.starts_with(&error.to_string()), "{printed}");
        let cause = "cannot connect to bootstrap server";
        assert!(printed.contains(cause), "{printed}");
    });
}
