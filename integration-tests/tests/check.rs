//! `Check` against Apache Kafka with an authorizer. A consumer with the same settings confirms each
//! verdict on ACLs.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::check::{Check, Finding, Status, Step};
use consumer_app::{Consumer, ConsumerBuilder, OffsetReset};
use integration_tests::kafka::{Cluster, ProduceSpec};
use test_broker::tls::{Authority, Validity};

const LIMIT: Duration = Duration::from_secs(60);
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

fn start(authority: &Authority) -> Result<Cluster> {
    let broker = authority.issue(&["127.0.0.1"], Validity::Now)?;
    let kafka = Cluster::builder()
        .listener("SECURE", "SASL_SSL")
        .property("ssl.keystore.type", "PEM")
        .property("ssl.keystore.key", &broker.key)
        .property("ssl.keystore.certificate.chain", &broker.certificate)
        .property("sasl.enabled.mechanisms", "PLAIN")
        .property(
            "listener.name.secure.plain.sasl.jaas.config",
            &format!("{PLAIN} user_alice=secret;"),
        )
        .property(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .property("super.users", "User:ANONYMOUS")
        .property("auto.create.topics.enable", "true")
        .start()?;
    for grant in [
        "--operation Read --operation Create --topic open --topic typo",
        "--operation Read --group open --resource-pattern-type prefixed",
        "--operation Describe --topic visible --group visible",
    ] {
        tool(
            &kafka,
            "AclCommand",
            &format!("--add --allow-principal User:alice {grant}"),
        )?;
    }
    for topic in ["open", "visible", "hidden"] {
        kafka.create_topic(topic, 1, 1, &[])?;
    }
    kafka.produce(ProduceSpec::new("open", 1))?;
    Ok(kafka)
}

fn tool(kafka: &Cluster, class: &str, line: &str) -> Result<String> {
    let mut arguments = vec!["--bootstrap-server", kafka.bootstrap_servers()];
    arguments.extend(line.split(' '));
    Ok(kafka.tool(&format!("org.apache.kafka.tools.{class}"), &arguments)?)
}

/// The first failure, or else the first warning.
async fn problem(builder: ConsumerBuilder, topic: &str) -> Result<Option<Finding>> {
    let report = Check::new(builder)
        .topics([topic])
        .timeout(LIMIT)
        .run()
        .await?;
    let mut findings = report.findings.iter();
    let warning = findings.find(|finding| finding.status == Status::Warning);
    let problem = report.first_failure().or(warning).cloned();
    Ok(problem.inspect(|problem| println!("{problem}")))
}

async fn fails(builder: ConsumerBuilder, topic: &str, step: Step, part: &str) -> Result<()> {
    let found = problem(builder, topic)
        .await?
        .with_context(|| format!("expected {part}"))?;
    ensure!(
        (found.step, found.status) == (step, Status::Failed) && found.detail.contains(part),
        "expected {part}: {found}"
    );
    Ok(())
}

async fn consume(builder: ConsumerBuilder, topic: &str) -> Result<Consumer> {
    let mut consumer = builder
        .auto_offset_reset(OffsetReset::Earliest)
        .build()
        .await?;
    consumer.subscribe([topic]).await?;
    ensure!(!consumer.poll(LIMIT).await?.is_empty(), "no records");
    Ok(consumer)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_finds_acl_denials_and_wrong_listeners_and_changes_nothing() -> Result<()> {
    let authority = Authority::new("tests")?;
    let kafka = start(&authority)?;
    let secure = kafka
        .listener_address(1, "SECURE")?
        .context("no listener")?;
    let login = |password| format!("{PLAIN} username=alice password={password};");
    let alice = |group: &str| {
        Consumer::builder()
            .bootstrap_servers(&secure.to_string())
            .group_id(group)
            .set("security.protocol", "SASL_SSL")
            .set("ssl.truststore.certificates", &authority.pem())
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.jaas.config", &login("secret"))
    };

    fails(alice("open"), "typo", Step::Access, "does not exist").await?;
    let new_cluster = problem(alice("open"), "open")
        .await?
        .context("no warning")?;
    ensure!(new_cluster.status == Status::Warning && new_cluster.detail.contains("no coordinator"));
    let topics = tool(&kafka, "TopicCommand", "--list")?;
    ensure!(topics.lines().eq(["hidden", "open", "visible"]), "{topics}");

    for protocol in ["classic", "consumer"] {
        let group = format!("open-{protocol}");
        let member = || {
            alice(&group)
                .set("group.protocol", protocol)
                .set("group.instance.id", "a")
                .set("enable.auto.commit", "false")
        };
        let consumer = consume(member(), "open").await?;
        let before = kafka.describe_group(&group)?;
        ensure!(problem(member(), "open").await?.is_none());
        ensure!(kafka.describe_group(&group)? == before && kafka.committed(&group)?.is_empty());
        consumer.commit().await?;
    }
    ensure!(problem(alice("open-unused"), "open").await?.is_none());
    let groups = tool(&kafka, "GroupsCommand", "--list")?;
    ensure!(
        groups.contains("open-classic") && !groups.contains("open-unused"),
        "{groups}"
    );

    for (group, topic, code) in [
        ("open-1", "hidden", "TOPIC_AUTHORIZATION_FAILED"),
        ("open-2", "visible", "TOPIC_AUTHORIZATION_FAILED"),
        ("hidden", "open", "GROUP_AUTHORIZATION_FAILED"),
        ("visible", "open", "GROUP_AUTHORIZATION_FAILED"),
    ] {
        fails(alice(group), topic, Step::Access, code).await?;
        let error = consume(alice(group), topic)
            .await
            .err()
            .context("the consumer has access")?;
        ensure!(
            error.to_string().to_lowercase().contains("authoriz"),
            "{error}"
        );
    }

    for (key, value, step, part) in [
        (
            "security.protocol",
            "SASL_PLAINTEXT",
            Step::Tls,
            "speaks TLS",
        ),
        (
            "bootstrap.servers",
            kafka.bootstrap_servers(),
            Step::Tls,
            "plaintext listener",
        ),
        (
            "security.protocol",
            "SSL",
            Step::Sasl,
            "security.protocol=SASL_SSL",
        ),
        (
            "sasl.mechanism",
            "SCRAM-SHA-512",
            Step::Sasl,
            "enabled: PLAIN",
        ),
        (
            "sasl.jaas.config",
            &login("wrong"),
            Step::Sasl,
            "rejected the credentials",
        ),
    ] {
        fails(alice("open").set(key, value), "open", step, part).await?;
    }
    let controller = Consumer::builder().bootstrap_servers(&kafka.controller_address().to_string());
    fails(controller, "open", Step::Versions, "controller").await
}
