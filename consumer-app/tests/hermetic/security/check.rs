//! `Check`: the failure of each step, and that a check leaves the cluster unchanged.

use std::io;

use consumer_app::check::{Check, Report, Status, Step};
use consumer_app::connect::{Connect, ConnectFuture, Resolve, ResolveFuture};
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use kafka_protocol::protocol::{Encodable, StrBytes};
use test_broker::{Fault, ResponseError};

use super::*;
use crate::support::pipes::Pipe;
use crate::support::{broker, broker_of, older_broker};

fn check(builder: ConsumerBuilder) -> Check {
    Check::new(builder.group_id("g")).topics(["t"])
}

async fn report(check: Check) -> Report {
    let started = Instant::now();
    let report = check.run_local().await;
    assert!(started.elapsed() < Duration::from_secs(5), "{report:#?}");
    report
}

/// Asserts the step of the first failure and a part of its text.
async fn fails(check: Check, step: Step, part: &str) -> Report {
    let report = report(check).await;
    let failure = report.first_failure();
    assert!(
        failure.is_some_and(|failure| failure.step == step && failure.to_string().contains(part)),
        "expected {step}, {part:?}: {failure:?}"
    );
    report
}

/// Asserts that the check passes, and returns its warnings.
async fn warnings(builder: ConsumerBuilder) -> String {
    let report = report(check(builder)).await;
    assert!(report.first_failure().is_none(), "{report:#?}");
    let warnings = report
        .findings
        .iter()
        .filter(|finding| finding.status == Status::Warning);
    warnings.map(ToString::to_string).collect()
}

#[test]
fn every_step_is_reported_for_every_advertised_broker() {
    run(async {
        let broker = sasl_broker(true, |settings| settings);
        for mechanism in MECHANISMS {
            let builder = alice(&broker, "SASL_SSL", mechanism).bootstrap_servers("node-1:9092");
            let findings = report(check(builder)).await.findings;
            assert!(
                findings
                    .iter()
                    .all(|finding| finding.status == Status::Passed),
                "{findings:#?}"
            );
            let outline = findings
                .chunk_by(|a, b| a.subject == b.subject)
                .map(|findings| {
                    let steps: Vec<_> = findings
                        .iter()
                        .map(|finding| finding.step.to_string())
                        .collect();
                    format!("{}: {}", findings[0].subject, steps.join(" "))
                });
            assert_eq!(
                outline.collect::<Vec<_>>(),
                [
                    "client: config",
                    "bootstrap server node-1:9092: TCP TLS versions SASL metadata",
                    "broker 1 at node-1:9092: TCP TLS versions SASL metadata",
                    "broker 2 at node-2:9092: TCP TLS versions SASL metadata",
                    "topic t: access",
                    "group g: access",
                ]
            );
        }
    });
}

#[test]
fn a_check_creates_no_topic_joins_no_group_and_commits_nothing() {
    for newest in [0, 3, 4, 8, 13] {
        run(async {
            let settings = TestBroker::builder().topic("t", 1).auto_create_topics(true);
            let broker = settings
                .api_versions(ApiKey::Metadata, 0..=newest)
                .start_in_memory()
                .unwrap();
            let builder = builder(&broker).set("allow.auto.create.topics", "true");
            fails(check(builder).topics(["typo"]), Step::Access, "topic typo").await;
            settle().await;
            assert!(broker.topic_id("typo").is_err());
            assert!(broker.groups().is_empty());
            assert_eq!(broker.counters().connections_open, 0);
            let harmless = [
                ApiKey::ApiVersions,
                ApiKey::Metadata,
                ApiKey::Heartbeat,
                ApiKey::FindCoordinator,
            ];
            assert!(
                broker
                    .requests()
                    .iter()
                    .all(|request| harmless.contains(&request.api_key))
            );
        });
    }
}

#[test]
fn a_check_with_the_settings_of_a_running_static_member_leaves_its_group_unchanged() {
    for protocol in ["classic", "consumer"] {
        run(async {
            let broker = broker(1);
            produce(&broker, 0, 1);
            let member = || {
                builder(&broker)
                    .group_id("g")
                    .set("group.protocol", protocol)
                    .set("group.instance.id", "a")
            };
            let mut consumer = member().spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            read(&mut consumer, 1).await;
            consumer.commit().await.unwrap();
            let before = (broker.group("g"), broker.committed_offsets("g"));
            assert_eq!(warnings(member()).await, "");
            assert_eq!((broker.group("g"), broker.committed_offsets("g")), before);
        });
    }
}

#[test]
fn configuration_warnings_are_findings_even_if_a_trust_store_is_unusable() {
    run(async {
        let broker = broker(1);
        let warned = || builder(&broker).set("retry.backoff.ms", "2000");
        let expected = "client: config warning: retry.backoff.ms exceeds retry.backoff.max.ms, which is used instead";
        assert_eq!(warnings(warned()).await, expected);

        let unusable = warned()
            .set("security.protocol", "SSL")
            .set("ssl.truststore.location", "missing.pem");
        let report = fails(check(unusable), Step::Config, "ssl.truststore.location").await;
        assert_eq!(report.findings[1].to_string(), expected);
    });
}

#[test]
fn an_invalid_configuration_opens_no_connection() {
    run(async {
        let broker = broker(1);
        fails(
            check(builder(&broker).set("fetch.min.byte", "1")),
            Step::Config,
            "fetch.min.bytes",
        )
        .await;
        assert!(broker.requests().is_empty());
    });
}

enum BrokenDns {
    Unknown,
    Empty,
    Silent,
}

impl Resolve for BrokenDns {
    fn resolve<'a>(&'a self, _: &'a str, _: u16) -> ResolveFuture<'a> {
        Box::pin(async move {
            match self {
                Self::Unknown => Err(io::Error::other("NXDOMAIN")),
                Self::Empty => Ok(Vec::new()),
                Self::Silent => std::future::pending().await,
            }
        })
    }
}

#[test]
fn dns_failures_name_the_bootstrap_servers() {
    for resolver in [BrokenDns::Unknown, BrokenDns::Empty, BrokenDns::Silent] {
        let builder = Consumer::builder().bootstrap_servers("kafka.test:9092");
        run(fails(
            check(builder).resolver(resolver),
            Step::Dns,
            "bootstrap.servers",
        ));
    }
}

/// Drops connection attempts to the host `firewalled`.
struct Firewall(Pipe);

impl Connect for Firewall {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        match host {
            "firewalled" => Box::pin(std::future::pending()),
            _ => self.0.connect(host, port),
        }
    }
}

#[test]
fn unreachable_bootstrap_servers_and_advertised_listeners_have_different_remedies() {
    run(async {
        let broker = broker_of(3, 3);
        let from = |servers| {
            builder(&broker)
                .connector(Arc::new(Firewall(Pipe::new(&broker))))
                .bootstrap_servers(servers)
        };
        fails(check(from("node-1:1")), Step::Tcp, "bootstrap.servers").await;
        fails(
            check(from("firewalled:1,firewalled:2")),
            Step::Tcp,
            "4000 ms",
        )
        .await;
        let one_works = "firewalled:1,node-1:9092";
        assert!(warnings(from(one_works)).await.contains("firewalled:1"));

        broker.advertise(2, "firewalled", 2).unwrap();
        broker.advertise(3, "firewalled", 3).unwrap();
        broker.move_coordinator("g", 3).unwrap();
        let report = fails(check(from(one_works)), Step::Tcp, "advertised.listeners").await;
        let [.., topic, group] = &report.findings[..] else {
            panic!("{report:#?}")
        };
        assert_eq!(
            (topic.status, group.status),
            (Status::Passed, Status::Warning)
        );
    });
}

#[test]
fn each_wrong_security_protocol_fails_at_its_step() {
    run(async {
        let [sasl, sasl_tls] = [false, true].map(|tls| sasl_broker(tls, |settings| settings));
        let plaintext = broker(1);
        for (broker, protocol, step, part) in [
            (&sasl_tls, "SASL_PLAINTEXT", Step::Tls, "to SSL or SASL_SSL"),
            (&sasl_tls, "SSL", Step::Sasl, "security.protocol=SASL_SSL"),
            (&sasl, "SASL_SSL", Step::Tls, "plaintext listener"),
            (
                &sasl,
                "PLAINTEXT",
                Step::Sasl,
                "security.protocol=SASL_PLAINTEXT",
            ),
            (
                &plaintext,
                "SASL_PLAINTEXT",
                Step::Sasl,
                "security.protocol",
            ),
        ] {
            let builder = alice(broker, "SASL_SSL", "PLAIN").set("security.protocol", protocol);
            fails(check(builder), step, part).await;
        }
    });
}

#[test]
fn certificate_problems_fail_the_tls_step() {
    run(async {
        let stranger = Authority::new("stranger").unwrap();
        for (server, part) in [
            (
                stranger.issue(&["node-1"], Validity::Now).unwrap().server(),
                "ssl.truststore",
            ),
            (
                CA.issue(&["other"], Validity::Now).unwrap().server(),
                "hostname verification",
            ),
            (
                certificate(Validity::Now).mutual_server(&CA),
                "client certificate",
            ),
        ] {
            let broker = TestBroker::builder()
                .tls(server.unwrap())
                .start_in_memory()
                .unwrap();
            fails(check(alice(&broker, "SASL_SSL", "PLAIN")), Step::Tls, part).await;
        }
    });
}

#[test]
fn a_wrong_password_is_tried_once_and_not_reported() {
    run(async {
        let broker = sasl_broker(false, |settings| settings.nodes(1));
        let builder = with_password(alice(&broker, "SASL_PLAINTEXT", "PLAIN"), "hunter2");
        let report = fails(check(builder), Step::Sasl, "rejected the credentials").await;
        assert!(!format!("{report:?}").contains("hunter2"));
        assert_eq!(broker.requests_of(ApiKey::SaslAuthenticate).len(), 1);
    });
}

#[test]
fn kerberos_keys_are_harmless_with_another_mechanism() {
    run(async {
        let broker = sasl_broker(false, |settings| settings);
        let builder = alice(&broker, "SASL_PLAINTEXT", "SCRAM-SHA-256")
            .set("sasl.kerberos.service.name", "kafka")
            .set("sasl.kerberos.keytab", "missing.keytab");
        assert_eq!(warnings(builder).await, "");
    });
}

#[test]
fn broker_faults_fail_their_step() {
    let group_denied = || Fault::error(ResponseError::GroupAuthorizationFailed);
    let topic_denied = Fault::error(ResponseError::TopicAuthorizationFailed).topic("t");
    for (api, fault, step, part) in [
        (
            ApiKey::ApiVersions,
            Fault::silence(),
            Step::Versions,
            "4000 ms",
        ),
        (
            ApiKey::ApiVersions,
            Fault::close(),
            Step::Versions,
            "security.protocol",
        ),
        (
            ApiKey::ApiVersions,
            Fault::answer_raw("HTTP/1.1 400"),
            Step::Versions,
            "HTTP server",
        ),
        (
            ApiKey::SaslAuthenticate,
            Fault::silence(),
            Step::Sasl,
            "4000 ms",
        ),
        (
            ApiKey::Metadata,
            Fault::silence(),
            Step::Metadata,
            "4000 ms",
        ),
        (
            ApiKey::Metadata,
            Fault::answer_body("?"),
            Step::Metadata,
            "malformed",
        ),
        (
            ApiKey::Metadata,
            topic_denied,
            Step::Access,
            "READ ACL on the topic",
        ),
        (ApiKey::Heartbeat, Fault::silence(), Step::Access, "4000 ms"),
        (
            ApiKey::Heartbeat,
            group_denied(),
            Step::Access,
            "READ ACL on the group",
        ),
        (
            ApiKey::FindCoordinator,
            group_denied(),
            Step::Access,
            "DESCRIBE ACL on the group",
        ),
    ] {
        run(async {
            let broker = sasl_broker(false, |settings| settings);
            broker.inject(fault.on(api));
            fails(check(alice(&broker, "SASL_PLAINTEXT", "PLAIN")), step, part).await;
        });
    }
}

#[test]
fn missing_apis_fail_the_versions_step() {
    run(async {
        for (api, part) in [
            (ApiKey::Metadata, "controller"),
            (ApiKey::Fetch, "upgrade"),
            (ApiKey::ConsumerGroupHeartbeat, "group.protocol=classic"),
        ] {
            let broker = TestBroker::builder()
                .without_api(api)
                .start_in_memory()
                .unwrap();
            fails(
                check(builder(&broker).set("group.protocol", "consumer")),
                Step::Versions,
                part,
            )
            .await;
        }
    });
}

#[test]
fn a_service_that_disconnects_on_newer_api_versions_passes() {
    run(async {
        let broker = broker(1);
        broker.inject(Fault::close().on(ApiKey::ApiVersions).times(2));
        assert_eq!(warnings(builder(&broker)).await, "");
        assert_eq!(broker.requests()[2].api_version, 0);
    });
}

#[test]
fn an_offline_partition_fails_and_inconclusive_results_are_warnings() {
    run(async {
        let broker = older_broker(2, ApiKey::Metadata, 0..=7);
        broker.inject(Fault::error(ResponseError::NotCoordinator).on(ApiKey::Heartbeat));
        let warnings = warnings(builder(&broker)).await;
        assert!(
            warnings.contains("READ is not verified") && warnings.contains("no coordinator"),
            "{warnings}"
        );
        assert!(broker.requests_of(ApiKey::FindCoordinator).is_empty());
        broker.remove_leader("t", 1).unwrap();
        fails(
            check(builder(&broker)),
            Step::Access,
            "no leader for 1 of 2",
        )
        .await;
    });
}

/// A Metadata v8 response of another cluster, in which `t` may only be described.
fn metadata(brokers: &[(&'static str, i32)]) -> Fault {
    metadata_allowing(brokers, &[DESCRIBE])
}

/// Kafka's `AclOperation` codes.
const READ: u8 = 3;
const WRITE: u8 = 4;
const DESCRIBE: u8 = 8;

fn metadata_allowing(brokers: &[(&'static str, i32)], operations: &[u8]) -> Fault {
    let operations = operations.iter().map(|code| 1 << code).sum();
    let brokers = brokers.iter().zip(1..).map(|(&(host, port), id)| {
        MetadataResponseBroker::default()
            .with_node_id(id.into())
            .with_host(host.into())
            .with_port(port)
    });
    let topic = MetadataResponseTopic::default().with_name(Some(StrBytes::from("t").into()));
    let response = MetadataResponse::default()
        .with_cluster_id(Some("\x1b]0;other\x07".into()))
        .with_brokers(brokers.collect())
        .with_topics(vec![topic.with_topic_authorized_operations(operations)]);
    let mut body = Vec::new();
    response.encode(&mut body, 8).unwrap();
    Fault::answer_body(body).on(ApiKey::Metadata)
}

#[test]
fn an_input_topic_needs_read_and_an_output_topic_needs_write() {
    use Status::{Failed, Passed, Warning};
    let cases: [(&[u8], _); 4] = [
        (
            &[DESCRIBE, READ],
            [(Passed, "READ allowed"), (Failed, "the WRITE ACL")],
        ),
        (
            &[DESCRIBE, WRITE],
            [(Failed, "the READ ACL"), (Passed, "WRITE allowed")],
        ),
        (
            &[DESCRIBE],
            [(Failed, "Fetch would fail"), (Failed, "Produce would fail")],
        ),
        (
            &[],
            [
                (Warning, "READ is not verified"),
                (Warning, "WRITE is not verified"),
            ],
        ),
    ];
    for (operations, expected) in cases {
        run(async {
            let broker = older_broker(1, ApiKey::Metadata, 0..=8);
            broker.inject(metadata_allowing(&[("node-1", 9092)], operations));
            let mut findings = report(check(builder(&broker)).output_topics(["t"]))
                .await
                .findings;
            findings.retain(|finding| finding.subject.to_string() == "topic t");
            assert_eq!(findings.len(), 2);
            for (finding, (status, part)) in findings.iter().zip(expected) {
                assert!(
                    finding.status == status && finding.detail.contains(part),
                    "{finding}"
                );
            }
            assert!(broker.requests_of(ApiKey::Produce).is_empty());
        });
    }
}

#[test]
fn problems_in_the_metadata_are_reported_as_plain_text() {
    let node = ("node-1", 9092);
    for (servers, fault, step, part) in [
        (
            "node-1:9092",
            metadata(&[]),
            Step::Metadata,
            "BROKER_NOT_AVAILABLE",
        ),
        (
            "node-1:9092",
            metadata(&[("node-1", 70_000)]),
            Step::Tcp,
            "70000",
        ),
        (
            "node-1:9092",
            metadata(&[("\x1b[2J\n\u{9b}\u{202e}", 1)]),
            Step::Tcp,
            r"\u{1b}[2J\n",
        ),
        (
            "node-1:9092",
            metadata(&[node]),
            Step::Access,
            "DESCRIBE is allowed",
        ),
        (
            "node-1:9092",
            metadata(&[node]).node(2),
            Step::Metadata,
            "leads to another cluster",
        ),
        (
            "node-1:9092,node-2:9092",
            metadata(&[node]).node(2),
            Step::Metadata,
            "correct bootstrap.servers",
        ),
    ] {
        run(async {
            let settings = TestBroker::builder()
                .nodes(2)
                .api_versions(ApiKey::ApiVersions, 0..=2)
                .api_versions(ApiKey::Metadata, 0..=8);
            let broker = settings.start_in_memory().unwrap();
            broker.inject(fault);
            for finding in fails(
                check(builder(&broker).bootstrap_servers(servers)),
                step,
                part,
            )
            .await
            .findings
            {
                assert!(
                    finding.to_string().chars().all(|c| matches!(c, ' '..='~')),
                    "{finding:?}"
                );
            }
        });
    }
}

#[test]
fn brokers_that_advertise_the_same_address_fail_the_cluster_check_and_else_cause_a_warning() {
    run(async {
        let broker = broker_of(2, 1);
        broker.advertise(2, "node-1", 9092).unwrap();
        let key = "metadata.cluster.check.enable";
        fails(check(builder(&broker)), Step::Versions, key).await;
        let unchecked = builder(&broker).set(key, "false");
        assert!(warnings(unchecked).await.contains("the same address"));
    });
}
