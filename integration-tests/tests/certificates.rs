//! Runs the consumer's certificate cases against Apache Kafka, with this client and with the Java
//! client.

#[path = "../../consumer-app/tests/certificates/cases.rs"]
mod cases;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::{Consumer, OffsetReset, TopicPartition};
use integration_tests::kafka::{Cluster, ConsumeSpec, ProduceSpec};

use self::cases::{Case, column};

fn listener(case: &Case) -> String {
    case.broker.replace('-', "_").to_uppercase()
}

/// One broker, with a listener for each certificate.
fn start(cases: &[Case], fixtures: &Path) -> Result<Cluster> {
    let path = |name: &str| fixtures.join(name).display().to_string();
    let mut builder = Cluster::builder()
        .property("num.network.threads", "1")
        .property("ssl.keystore.type", "PEM")
        .property("ssl.keystore.location", &path("san.pem"))
        .property("ssl.truststore.type", "PEM")
        .property("ssl.truststore.location", &path("ca.crt"));
    let listeners: BTreeMap<_, _> = cases.iter().map(|case| (listener(case), case)).collect();
    for (name, case) in listeners {
        let (key, value) = match case.broker {
            "required" | "requested" => ("ssl.client.auth", case.broker.to_owned()),
            store => ("ssl.keystore.location", path(&format!("{store}.pem"))),
        };
        builder = builder
            .listener(&name, "SSL")
            .advertised(1, &name, case.host())
            .property(
                &format!("listener.name.{}.{key}", name.to_lowercase()),
                &value,
            );
    }
    Ok(builder.start()?)
}

async fn read(case: &Case) -> Result<()> {
    let builder = Consumer::builder().auto_offset_reset(OffsetReset::Earliest);
    let builder = case
        .settings
        .iter()
        .fold(builder, |all, (key, value)| all.set(key, value));
    let mut consumer = builder.build().await?;
    consumer.assign([TopicPartition::new("t", 0)]).await?;
    ensure!(
        consumer.poll(Duration::from_secs(30)).await?.len() == 1,
        "no record"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_clients_have_the_expected_result_in_every_case() -> Result<()> {
    let fixtures =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../consumer-app/tests/certificates/fixtures");
    let cases = Case::all(&fixtures);
    let kafka = start(&cases, &fixtures)?;
    kafka.create_topic("t", 1, 1, &[])?;
    kafka.produce(ProduceSpec::new("t", 1))?;
    let mut mismatches = Vec::new();
    for mut case in cases {
        let address = kafka
            .listener_address(1, &listener(&case))?
            .context("no listener")?;
        let address = format!("{}:{}", case.host(), address.port());
        case.settings
            .insert("bootstrap.servers".to_owned(), address);
        mismatches.extend(case.mismatch(&read(&case).await.map_err(|error| error.to_string())));

        let expected = column(case.line, 1);
        if expected != "-" {
            case.settings
                .insert("fetch.max.wait.ms".to_owned(), "10".to_owned());
            let java = kafka.java_records(ConsumeSpec {
                properties: case.settings,
                ..ConsumeSpec::new("t")
            });
            let java = java
                .map(|records| records.len())
                .map_err(|error| error.to_string());
            println!("{}\n    Java: {java:?}", case.line);
            if (java == Ok(1)) != (expected == "reads") {
                mismatches.push(format!("{}\n    Java: {java:?}", case.line));
            }
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}
