//! What hosted services and mirrors do to a processor: ambiguous error codes, refused
//! authentications and copied commits.

use actor_kit::{Sweep, sweep};
use consumer_app::OffsetAndMetadata;
use consumer_app::testing::{ApiKey, Fault, Link, ResponseError, share_builder};
use kafka_protocol::messages::SaslAuthenticateResponse;

use super::*;
use crate::support::crafted::body;
use crate::support::{run, tp};

#[derive(Debug, Clone, Copy)]
enum Mode {
    Classic,
    Kip848,
    ExactlyOnce,
    Share,
}

impl Mode {
    const ALL: [Self; 4] = [Self::Classic, Self::Kip848, Self::ExactlyOnce, Self::Share];

    /// The requests that it adds to those of the modes before it.
    const fn requests(self) -> &'static [ApiKey] {
        use ApiKey::*;
        match self {
            Self::Classic => &[
                ApiVersions,
                SaslHandshake,
                SaslAuthenticate,
                Metadata,
                FindCoordinator,
                JoinGroup,
                SyncGroup,
                Heartbeat,
                OffsetFetch,
                ListOffsets,
                Fetch,
                InitProducerId,
                Produce,
                OffsetCommit,
            ],
            Self::Kip848 => &[ConsumerGroupHeartbeat],
            Self::ExactlyOnce => &[
                FindCoordinator,
                InitProducerId,
                AddPartitionsToTxn,
                Produce,
                AddOffsetsToTxn,
                TxnOffsetCommit,
                EndTxn,
            ],
            Self::Share => &[FindCoordinator, ShareGroupHeartbeat, ShareFetch],
        }
    }

    fn start(self, broker: &TestBroker) -> Service {
        let builder = match self {
            Self::Classic | Self::ExactlyOnce => member(broker),
            Self::Kip848 => member(broker).set("group.protocol", "consumer"),
            Self::Share => share_builder(broker, "g"),
        };
        let builder = builder
            .sasl_plain("user", "secret")
            .set("security.protocol", "SASL_PLAINTEXT");
        let processor = builder.processor(["t"]);
        match self {
            Self::Classic | Self::Kip848 => pipeline::start(processor, succeed),
            Self::ExactlyOnce => pipeline::start(processor.exactly_once(), succeed),
            Self::Share => Service::start(processor.share_group(), succeed),
        }
    }
}

fn cluster() -> TestBroker {
    let broker = pipeline::cluster(
        TestBroker::builder().sasl(["PLAIN"]).transaction_version(1),
        1,
        6,
    );
    broker.set_user("user", "secret");
    broker
}

async fn health(service: &Service) -> String {
    service
        .handle
        .consumer()
        .await
        .unwrap()
        .health()
        .await
        .to_string()
}

sweep!(an_ambiguous_code_is_named_and_outlasted_in_every_request);
fn an_ambiguous_code_is_named_and_outlasted_in_every_request(sweep: &Sweep) {
    use ResponseError::{BrokerNotAvailable, PolicyViolation, Unknown, UnknownServerError};
    let codes = [
        UnknownServerError,
        BrokerNotAvailable,
        PolicyViolation,
        Unknown(30_000),
    ];
    let requests = Mode::ALL
        .into_iter()
        .flat_map(|mode| mode.requests().iter().map(move |api| (mode, *api)));
    for (mode, api, code) in sweep.one_in(
        29,
        requests.flat_map(|(mode, api)| codes.map(|code| (mode, api, code))),
    ) {
        run(async {
            println!("{mode:?}, {api:?}, {code:?}");
            let broker = cluster();
            let fault = broker.inject(Fault::error(code).on(api));
            let service = mode.start(&broker);
            sleep(SECOND * 38).await;
            let (health, name) = (
                health(&service).await,
                kafka_types::ErrorCode(code.code()).to_string(),
            );
            // A Metadata response can still have its topics.
            let has_fallback = api == ApiKey::Metadata && committed(&broker, 0) == 6;
            assert!(
                broker.fault_hits(fault) > 0 && (health.contains(&name) || has_fallback),
                "{health}"
            );
            broker.remove_fault(fault);
            until(|| service.handle.metrics().succeeded == 6 || service.task.is_finished()).await;
            service.stop().await.assert_once_and_in_key_order(1, 6, 6);
        });
    }
}

sweep!(a_policy_violation_that_lasts_stops_the_processor);
fn a_policy_violation_that_lasts_stops_the_processor(sweep: &Sweep) {
    for (mode, api) in sweep.one_of([
        (Mode::Classic, ApiKey::Produce),
        (Mode::Classic, ApiKey::JoinGroup),
        (Mode::Classic, ApiKey::OffsetCommit),
        (Mode::Kip848, ApiKey::ConsumerGroupHeartbeat),
        (Mode::ExactlyOnce, ApiKey::Produce),
        (Mode::Share, ApiKey::ShareFetch),
    ]) {
        run(async {
            let broker = cluster();
            broker.inject(Fault::error(ResponseError::PolicyViolation).on(api));
            let error = mode.start(&broker).error().await.to_string();
            assert!(
                error.contains("POLICY_VIOLATION"),
                "{mode:?}, {api:?}: {error}"
            );
        });
    }
}

#[test]
fn a_service_without_producer_ids_takes_outputs_and_dead_letters_only_with_the_key() {
    async fn run_job(builder: ConsumerBuilder, topic: &str) -> Result<(), ProcessorError> {
        let job = builder.processor(["t"]).until_end();
        if topic == "dead" {
            let job = job.dead_letter_topic("dead");
            return job.run(|_| fail_if(true)).await;
        }
        let output = consumer_app::processor::Output::to("out");
        let copy = move |_| std::future::ready(Ok::<_, BoxError>([output.clone()]));
        job.run_transform(copy).await
    }
    for topic in ["out", "dead"] {
        run(async {
            let builder = TestBroker::builder().without_api(ApiKey::InitProducerId);
            let builder = builder.topic("t", 1).topic("out", 1).topic("dead", 1);
            let broker = builder.start_in_memory().unwrap();
            append(&broker, 0, [0], 1);
            let error = run_job(member(&broker), topic).await.unwrap_err();
            let error = error.to_string();
            assert!(error.contains("enable.idempotence=false"), "{error}");
            assert_eq!(broker.records(topic).unwrap().len(), 0);

            let plain = member(&broker).set("enable.idempotence", "false");
            run_job(plain, topic).await.unwrap();
            assert_eq!(broker.records(topic).unwrap().len(), 1);
        });
    }
}

#[test]
fn outputs_without_idempotence_outlast_an_outage() {
    let (log, ()) = crate::support::log::logged(|| {
        run(async {
            let broker = pipeline::cluster(TestBroker::builder(), 1, 6);
            let outage = Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce);
            let outage = broker.inject(outage);
            let plain = member(&broker).set("enable.idempotence", "false");
            let service = pipeline::start(plain.processor(["t"]), succeed);
            sleep(SECOND * 150).await;
            broker.remove_fault(outage);
            pipeline::complete(&broker, 1, 6).await;
            service.stop().await;
            assert!(broker.requests_of(ApiKey::InitProducerId).is_empty());
        });
    });
    assert!(!log.contains("skipped keys"), "{log}");
}

sweep!(a_refusal_is_final_at_the_start_and_later_only_if_it_lasts);
fn a_refusal_is_final_at_the_start_and_later_only_if_it_lasts(sweep: &Sweep) {
    for mode in sweep.one_of(Mode::ALL) {
        run(async {
            let (broker, began) = (cluster(), Instant::now());
            let refuse = async || {
                broker.set_user("user", "another");
                for node in 1..=2 {
                    broker.kill_node(node).await.unwrap();
                    broker.restart_node(node).await.unwrap();
                }
            };
            refuse().await;
            let error = mode.start(&broker).error().await.to_string();
            assert!(
                error.contains("that the user exists") && began.elapsed() < SECOND * 12,
                "{error}"
            );

            broker.set_user("user", "secret");
            let service = mode.start(&broker);
            sleep(SECOND * 10).await;
            refuse().await;
            pipeline::extend(&broker, 0, 6..12);
            sleep(SECOND * 20).await;
            assert!(
                health(&service)
                    .await
                    .contains("SASL_AUTHENTICATION_FAILED")
            );
            broker.set_user("user", "secret");
            until(|| service.handle.metrics().succeeded == 12).await;

            refuse().await;
            let error = service.error().await.to_string();
            assert!(error.contains("that the user exists"), "{error}");
        });
    }
}

/// A cluster with `records` records, whose commit says that all offsets below 30 but 10 are
/// finished.
async fn with_copied_commit(records: i64) -> TestBroker {
    let source = keyed(1, 30, 30);
    let _service = Service::start(processor(&source), |record| hang_if(record.offset() == 10));
    until(|| committed(&source, 0) == 10).await;
    let metadata = source.committed("g", "t", 0).unwrap().metadata;
    let copy = pipeline::cluster(TestBroker::builder(), 1, records);
    let tool = member(&copy).spawn_local().unwrap();
    tool.commit_offsets([(
        tp(0),
        OffsetAndMetadata {
            metadata,
            ..10.into()
        },
    )])
    .await
    .unwrap();
    copy
}

#[test]
fn finished_ranges_beyond_the_end_of_a_mirror_skip_no_new_record() {
    for guarantee in [std::convert::identity, Processor::exactly_once] {
        for end in [10, 29] {
            run(async {
                let mirror = with_copied_commit(end).await;
                let service = pipeline::start(guarantee(processor(&mirror)), succeed);
                sleep(SECOND * 3).await;
                assert_eq!(committed(&mirror, 0), end);
                pipeline::extend(&mirror, 0, end..40);
                until(|| committed(&mirror, 0) == 40).await;
                assert_eq!(service.stop().await.len(), 30);
            });
        }
    }
}

#[test]
fn a_slow_offset_fetch_repeats_no_finished_record() {
    run(async {
        let broker = with_copied_commit(30).await;
        let loading = Fault::error(ResponseError::CoordinatorLoadInProgress);
        broker.inject(loading.on(ApiKey::OffsetFetch).times(80));
        assert_eq!(finish(&broker, 30).await, [10]);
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
