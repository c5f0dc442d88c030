//! Runs the service of `docs/guide/migrating.md` and its port.

mod original;
mod ported;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use integration_tests::kafka::{Cluster, Key, ProduceSpec};
use tokio::time::{sleep, timeout};

use crate::PATIENCE;

const ORDERS: i64 = 200;

#[test]
fn the_guide_shows_both_programs() {
    let guide = include_str!("../../../../../docs/guide/migrating.md");
    for source in [
        include_str!("example/original.rs"),
        include_str!("example/ported.rs"),
    ] {
        let (_, code) = source.split_once("\n\n").expect("a module comment");
        let code = code.replace("pub(super) ", "");
        assert!(guide.contains(&code), "the guide lacks:\n{code}");
    }
}

/// Writes the same orders each time.
fn order(kafka: &Cluster) -> Result<()> {
    let spec = ProduceSpec {
        keys: vec![Key::Numbered {
            distinct: 50,
            size: 10,
        }],
        ..ProduceSpec::new("orders", ORDERS.unsigned_abs())
    };
    Ok(kafka.produce(spec.surviving_new_leaders()).map(drop)?)
}

async fn until_invoices(kafka: &Cluster, count: i64) {
    let written = || kafka.end_offsets("invoices").expect("the end offsets");
    while written().values().sum::<i64>() < count {
        sleep(Duration::from_millis(200)).await;
    }
}

fn committed(kafka: &Cluster) -> Result<BTreeMap<i32, i64>> {
    let commits = kafka.committed("billing")?.into_iter();
    Ok(commits
        .map(|commit| (commit.partition, commit.offset))
        .collect())
}

/// The port takes the group over, and hands it back. A repeated or skipped order, or a key in
/// another partition, would change the number of invoices in a partition.
#[tokio::test]
async fn the_port_resumes_where_rdkafka_stopped_and_keeps_the_partitions_of_keys() -> Result<()> {
    let kafka = Cluster::builder().start()?;
    let brokers = kafka.bootstrap_servers();
    kafka.create_topic("orders", 3, 1, &[])?;
    kafka.create_topic("invoices", 7, 1, &[])?;
    let mut first = None;
    for round in 1..=3 {
        order(&kafka)?;
        let stop = until_invoices(&kafka, round * ORDERS);
        match round {
            2 => timeout(PATIENCE, ported::run(brokers, stop)).await??,
            _ => timeout(PATIENCE, original::run(brokers, stop)).await??,
        }
        assert_eq!(committed(&kafka)?, kafka.end_offsets("orders")?);
        let invoices = Vec::from_iter(kafka.end_offsets("invoices")?.into_values());
        let first = first.get_or_insert_with(|| invoices.clone());
        assert_eq!(
            invoices,
            Vec::from_iter(first.iter().map(|count| round * count))
        );
    }
    Ok(())
}
