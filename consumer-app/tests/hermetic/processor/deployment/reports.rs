//! Public reports about other clients, on a group's start, slow links and hosted brokers.

use kafka_protocol::messages::SaslAuthenticateResponse;
use test_broker::{ApiKey, Fault, Link, ResponseError};

use super::*;
use crate::support::crafted::body;

/// It would commit nothing by its interval within a test.
fn at_end(builder: ConsumerBuilder) -> Processor {
    builder
        .auto_offset_reset(OffsetReset::Latest)
        .processor(["t"])
        .commit_interval(SECOND * 3_600)
}

/// pykafka #167.
#[test]
fn a_second_member_before_the_first_commit_replays_no_history() {
    for (key, value) in PROTOCOLS {
        run(async {
            let (broker, journal) = (keyed(2, 10, 10), Journal::default());
            let start =
                || Service::sharing(&journal, at_end(member(&broker).set(key, value)), succeed);
            let _first = start();
            sleep(SECOND / 10).await;
            let _second = start();
            sleep(SECOND * 12).await;
            (0..2).for_each(|partition| append(&broker, partition, [0], 1));
            until(|| journal.len() >= 2).await;
            assert_eq!([journal.offsets(0), journal.offsets(1)], [[10]; 2]);
        });
    }
}

/// spring-kafka #110.
#[test]
fn a_partition_that_moves_before_its_busy_owner_reads_it_loses_nothing() {
    for (key, value) in PROTOCOLS {
        run(async {
            let broker = keyed(2, 10, 10);
            let processor = || {
                at_end(member(&broker).set(key, value))
                    .concurrency(1)
                    .drain_timeout(SECOND)
            };
            let _first = Service::start(processor(), |_| hang_if(true));
            sleep(SECOND).await;
            (0..2).for_each(|partition| append(&broker, partition, 0..3, 1));
            let second = Service::start(processor(), succeed);
            until(|| second.journal.len() >= 3).await;
            assert_eq!(
                [second.journal.offsets(0), second.journal.offsets(1)].concat(),
                [10, 11, 12]
            );
        });
    }
}

/// kafka-node #886.
#[test]
fn a_group_that_has_received_nothing_resumes_at_its_start() {
    run(async {
        let broker = keyed(1, 10, 10);
        let first = Service::start(at_end(member(&broker)), succeed);
        sleep(SECOND).await;
        assert_eq!(first.stop().await.len(), 0);
        append(&broker, 0, [0], 1);
        let second = Service::start(at_end(member(&broker)), succeed);
        until(|| second.journal.offsets(0) == [10]).await;
    });
}

/// TrackingSoft/Kafka #23.
#[test]
fn a_large_record_may_take_longer_than_the_request_timeout() {
    run(async {
        let broker = broker(1);
        append(&broker, 0, [0], 630_000);
        broker.set_link(Link::default().bytes_per_second(100_000));
        let service = Service::start(
            member(&broker)
                .set("request.timeout.ms", "1500")
                .processor(["t"]),
            succeed,
        );
        until(|| service.journal.len() == 1).await;
        assert!(broker.counters().record_bytes_sent < 700_000);
    });
}

/// aws-msk-iam-auth #28.
#[test]
fn a_start_outlasts_a_limit_on_the_rate_of_connections() {
    run(async {
        let cluster = TestBroker::builder()
            .sasl(["PLAIN"])
            .api_versions(ApiKey::SaslAuthenticate, 0..=1);
        let broker = pipeline::cluster(cluster, 1, 5);
        broker.set_user("user", "secret");
        let refusal = SaslAuthenticateResponse::default()
            .with_error_code(ResponseError::SaslAuthenticationFailed.code())
            .with_error_message(Some("[id]: Too many connects".into()));
        let fault = broker.inject(
            Fault::answer_body(body(&refusal, 1))
                .on(ApiKey::SaslAuthenticate)
                .times(12),
        );
        let builder = member(&broker)
            .sasl_plain("user", "secret")
            .set("security.protocol", "SASL_PLAINTEXT");
        let service = Service::start(builder.processor(["t"]), succeed);
        until(|| service.journal.len() == 5).await;
        assert_eq!(broker.fault_hits(fault), 12);
    });
}
