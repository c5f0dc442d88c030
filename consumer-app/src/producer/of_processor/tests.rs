//! The producer against the in-memory broker, on the paused clock.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use producer_actor::{Message, ProduceError};
use record_batch::OwnedRecord;
use test_broker::RequestSummary;
use tokio::time::{Instant, sleep, timeout};

use super::{Producer, TopicPolicy, Writes};
use crate::testing::{self, ApiKey, Fault, ResponseError, TestBroker, run};
use crate::{Consumer, ConsumerBuilder, Error, TopicPartition};

const SECOND: Duration = Duration::from_secs(1);
const DEADLINE: Duration = Duration::from_secs(60);
const FAIL: TopicPolicy = TopicPolicy {
    unwritable: producer_actor::UnwritableTopic::Fail,
    awaited: Vec::new(),
};

struct Fixture {
    broker: TestBroker,
    consumer: Consumer,
    producer: Producer,
}

impl Fixture {
    /// Two nodes; topic `dlq` has three partitions, and node 1 leads the first.
    async fn new() -> Self {
        Self::with(TestBroker::builder(), |builder| builder).await
    }

    async fn with(
        broker: test_broker::Builder,
        configure: impl FnOnce(ConsumerBuilder) -> ConsumerBuilder,
    ) -> Self {
        let broker = broker.nodes(2).topic("dlq", 3).start_in_memory().unwrap();
        broker.move_leader("dlq", 0, 1).unwrap();
        let consumer = configure(testing::builder(&broker)).spawn_local().unwrap();
        let producer = consumer.producer(Writes::DeadLetters, FAIL).await.unwrap();
        Self {
            broker,
            consumer,
            producer,
        }
    }

    fn send(
        &self,
        hint: i32,
        value: impl ToString,
    ) -> impl Future<Output = Result<(), ProduceError>> + Send {
        let value = Some(value.to_string().into());
        self.producer
            .send(Message::new("dlq".into(), hint, None, value, Vec::new()))
    }

    async fn records(&mut self, partition: i32) -> Vec<OwnedRecord> {
        self.consumer
            .assign([TopicPartition::new("dlq", partition)])
            .await
            .unwrap();
        let mut all = Vec::new();
        loop {
            let records = self.consumer.poll(5 * SECOND).await.unwrap();
            if records.is_empty() {
                return all;
            }
            all.extend(records.iter().map(|record| record.to_owned()));
        }
    }

    async fn numbers(&mut self, partition: i32) -> Vec<i32> {
        let parse =
            |record: &OwnedRecord| str::from_utf8(record.value()?).ok()?.trim().parse().ok();
        self.records(partition)
            .await
            .iter()
            .map(|record| parse(record).unwrap())
            .collect()
    }

    fn requests(&self) -> usize {
        self.broker.requests_of(ApiKey::Produce).len()
    }
}

#[test]
fn every_version_writes_exact_bytes_with_acks_all() {
    let bytes = |bytes: &[u8]| Some(Bytes::copy_from_slice(bytes));
    let headers = [
        (&b"z"[..], Some(&b"\xff\0"[..])),
        (b"a", None),
        (b"z", Some(b"")),
        (b"\xfe", None),
    ];
    let owned = headers.map(|(name, value)| (Bytes::from(name), value.map(Bytes::from)));
    let contents = [
        (None, bytes(&[0x80; 20_000])),
        (bytes(b""), None),
        (bytes(b"\0"), bytes(b"")),
    ];
    for version in 3..=12 {
        run(async {
            let broker = TestBroker::builder()
                .api_versions(ApiKey::Produce, 3..=version)
                .api_versions(ApiKey::Metadata, 0..=version + 1);
            let mut test = Fixture::with(broker, |builder| builder).await;
            let messages = contents
                .clone()
                .map(|(key, value)| Message::new("dlq".into(), 0, key, value, owned.to_vec()));
            try_join_all(messages.map(|message| test.producer.send(message)))
                .await
                .unwrap();
            let request = &test.broker.requests_of(ApiKey::Produce)[0];
            assert_eq!(request.api_version, version);
            assert!(matches!(
                request.summary,
                RequestSummary::Produce { acks: -1, .. }
            ));
            let records = test.records(0).await;
            assert_eq!(records.len(), contents.len());
            for (record, (key, value)) in records.iter().zip(&contents) {
                assert_eq!(
                    (record.key(), record.value()),
                    (key.as_ref(), value.as_ref())
                );
                assert!(
                    record
                        .headers()
                        .iter()
                        .map(|header| (header.key(), header.value()))
                        .eq(headers)
                );
            }
        });
    }
}

#[test]
fn concurrent_sends_share_one_request_per_broker() {
    run(async {
        let mut test = Fixture::new().await;
        test.broker
            .inject(Fault::delay(SECOND).on(ApiKey::Metadata).times(1));
        try_join_all((-150..150).map(|n| test.send(n, n)))
            .await
            .unwrap();
        assert_eq!(test.requests(), 2);
        assert_eq!(
            test.numbers(1).await,
            Vec::from_iter((-149..150).step_by(3))
        );
    });
}

#[test]
fn transient_failures_are_retried_in_order() {
    let codes = [
        ResponseError::NotLeaderOrFollower,
        ResponseError::NotEnoughReplicas,
        ResponseError::UnknownTopicOrPartition,
    ];
    for fault in codes
        .map(Fault::error)
        .into_iter()
        .chain([Fault::close(), Fault::silence()])
    {
        for api in [ApiKey::Produce, ApiKey::Metadata] {
            run(async {
                let mut test = Fixture::new().await;
                let fault = test.broker.inject(fault.clone().on(api).times(1));
                let send_later = async |n| {
                    sleep(n * SECOND / 50).await;
                    test.send(0, n).await
                };
                try_join_all((0..20).map(send_later)).await.unwrap();
                assert_eq!(test.broker.fault_hits(fault), 1);
                assert_eq!(test.numbers(0).await, Vec::from_iter(0..20));
            });
        }
    }
}

#[test]
fn follows_leader_moves_and_partition_counts() {
    run(async {
        let mut test = Fixture::new().await;
        test.send(0, 0).await.unwrap();
        test.broker.move_leader("dlq", 0, 2).unwrap();
        test.send(0, 1).await.unwrap();
        assert_eq!(test.numbers(0).await, [0, 1]);

        test.broker.add_partitions("dlq", 5).unwrap();
        sleep(301 * SECOND).await;
        test.send(4, 2).await.unwrap();
        assert_eq!(test.numbers(4).await, [2]);

        test.broker.delete_topic("dlq").unwrap();
        test.broker.create_topic("dlq", 1).unwrap();
        test.send(4, 3).await.unwrap();
        assert_eq!(test.broker.offsets("dlq", 0).unwrap().high_watermark, 1);
    });
}

#[test]
fn the_first_send_does_not_need_the_bootstrap_server() {
    run(async {
        let mut test = Fixture::with(TestBroker::builder(), |builder| {
            builder.bootstrap_servers("node-1:9092")
        })
        .await;
        assert!(test.records(0).await.is_empty());
        test.broker.move_leader("dlq", 0, 2).unwrap();
        test.broker.kill_node(1).await.unwrap();
        test.send(0, 7).await.unwrap();
        assert_eq!(test.numbers(0).await, [7]);
    });
}

#[test]
fn an_oversized_record_fails_alone() {
    run(async {
        let mut test = Fixture::new().await;
        test.broker.delete_topic("dlq").unwrap();
        test.broker
            .create_topic_with("dlq", 1, [("max.message.bytes", "1000")])
            .unwrap();
        let padding = |n| match n {
            7 => 1_000,
            20 => 2_000_000,
            _ => 100,
        };
        let results =
            join_all((0..30).map(|n| test.send(0, n.to_string() + &" ".repeat(padding(n))))).await;
        for (n, result) in (0..).zip(results) {
            assert_eq!(result.is_ok(), padding(n) == 100);
            assert!(matches!(
                result,
                Ok(()) | Err(ProduceError::TooLarge { .. })
            ));
        }
        assert_eq!(
            test.numbers(0).await,
            Vec::from_iter((0..30).filter(|n| padding(*n) == 100))
        );
    });
}

#[test]
fn errors_name_their_cause_immediately_or_at_the_deadline() {
    let cases = [
        (
            ResponseError::TopicAuthorizationFailed,
            "TOPIC_AUTHORIZATION_FAILED",
            Duration::ZERO,
            false,
        ),
        (
            ResponseError::InvalidTopicException,
            "INVALID_TOPIC_EXCEPTION",
            Duration::ZERO,
            false,
        ),
        (
            ResponseError::UnknownTopicOrPartition,
            "UNKNOWN_TOPIC_OR_PARTITION",
            DEADLINE,
            false,
        ),
    ];
    for (code, name, after, retriable) in cases {
        for api in [ApiKey::Metadata, ApiKey::Produce] {
            run(async {
                let (mut test, start) = (Fixture::new().await, Instant::now());
                let fault = test.broker.inject(Fault::error(code).on(api).topic("dlq"));
                let error = test.send(0, 0).await.unwrap_err();
                assert!(error.to_string().contains(name), "{error}");
                assert_eq!(
                    (start.elapsed(), error.is_retriable()),
                    (after, retriable),
                    "{error}"
                );
                // The backoff reaches at least 800 ms after four attempts.
                assert!(test.broker.fault_hits(fault) < 80);
                test.broker.clear_faults();
                test.send(0, 1).await.unwrap();
                assert_eq!(test.numbers(0).await, [1]);
            });
        }
    }
}

#[test]
fn a_transient_error_is_retried_beyond_the_deadline() {
    for api in [ApiKey::Metadata, ApiKey::Produce] {
        run(async {
            let mut test = Fixture::new().await;
            let error = Fault::error(ResponseError::NotEnoughReplicas);
            let fault = test.broker.inject(error.on(api).topic("dlq").times(100));
            let start = Instant::now();
            test.send(0, 1).await.unwrap();
            assert!(start.elapsed() > DEADLINE && test.broker.fault_hits(fault) == 100);
            assert_eq!(test.numbers(0).await, [1]);
        });
    }
}

#[test]
fn a_response_without_the_partition_is_no_acknowledgement() {
    run(async {
        let test = Fixture::new().await;
        // The body is a Produce v12 response with no topics, throttle time or tags.
        let empty = Fault::answer_body(vec![1, 0, 0, 0, 0, 0]);
        test.broker.inject(empty.on(ApiKey::Produce).times(2));
        test.send(0, 0).await.unwrap();
        assert_eq!(test.requests(), 3);
    });
}

#[test]
fn throttling_longer_than_the_request_timeout_causes_no_retry() {
    run(async {
        let (test, start) = (Fixture::new().await, Instant::now());
        test.broker
            .inject(Fault::throttle(40 * SECOND).on(ApiKey::Produce).times(1));
        test.send(0, 0).await.unwrap();
        test.send(0, 1).await.unwrap();
        assert_eq!((test.requests(), start.elapsed()), (2, 40 * SECOND));
    });
}

#[test]
fn a_leaderless_partition_blocks_no_other_and_a_dropped_send_is_withdrawn() {
    run(async {
        let mut test = Fixture::new().await;
        test.broker.remove_leader("dlq", 0).unwrap();
        let results = join_all([0, 1].map(|n| timeout(SECOND, test.send(n, n)))).await;
        assert!(matches!(results[..], [Err(_), Ok(Ok(()))]), "{results:?}");
        test.broker.move_leader("dlq", 0, 2).unwrap();
        test.send(0, 2).await.unwrap();
        assert_eq!(test.numbers(0).await, [2]);
    });
}

#[test]
fn connects_at_the_first_send_and_stops_with_the_consumer() {
    run(async {
        let mut test = Fixture::new().await;
        sleep(DEADLINE).await;
        assert!(test.broker.requests().is_empty());
        test.broker.inject(Fault::silence().on(ApiKey::Produce));
        let handle = test.consumer.handle();
        let send = || {
            test.producer
                .send(Message::new("dlq".into(), 0, None, None, Vec::new()))
        };
        let (in_flight, ()) = tokio::join!(send(), async {
            sleep(SECOND).await;
            test.consumer.close(SECOND).await.unwrap();
        });
        assert!(matches!(in_flight, Err(ProduceError::Closed)));
        assert!(matches!(send().await, Err(ProduceError::Closed)));
        assert!(matches!(
            handle.producer(Writes::DeadLetters, FAIL).await,
            Err(Error::Closed)
        ));
    });
}

#[test]
#[cfg(feature = "tls")]
fn uses_the_consumers_tls_and_sasl_settings() {
    use test_broker::tls::{Authority, Validity};
    run(async {
        let ca = Authority::new("tests").unwrap();
        let certificate = ca.issue(&["node-1", "node-2"], Validity::Now).unwrap();
        let broker = TestBroker::builder()
            .sasl(["PLAIN"])
            .tls(certificate.server().unwrap());
        let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";"#;
        let configure = |builder: ConsumerBuilder| {
            builder
                .set("security.protocol", "SASL_SSL")
                .set("ssl.truststore.certificates", &ca.pem())
                .set("sasl.mechanism", "PLAIN")
                .set("sasl.jaas.config", jaas)
        };
        let (mut test, start) = (Fixture::with(broker, configure).await, Instant::now());
        let error = test.send(0, 0).await.unwrap_err();
        assert!(
            error.to_string().contains("PLAIN authentication"),
            "{error}"
        );
        assert!(!error.is_retriable() && start.elapsed() < DEADLINE);
        test.broker.set_user("a", "b");
        // Until the backoff after the failed login has ended, a record gets that login's error.
        tokio::time::sleep(2 * SECOND).await;
        test.send(0, 1).await.unwrap();
        assert_eq!(test.numbers(0).await, [1]);
    });
}
