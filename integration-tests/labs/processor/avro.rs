//! Avro orders from Kafka into a handler, beside the Java consumer with Java Avro
//! (`java/avro/AvroLab.java`).

#[path = "../../../crates/schema-registry/tests/support/fake_registry.rs"]
mod fake_registry;
#[path = "../../../crates/stage-bench/benches/support/order.rs"]
mod order;

use anyhow::{Context, Result, ensure};
use consumer_app::processor::Delivery;
use consumer_app::schema::{Client, SchemaRegistry};
use integration_tests::kafka::{Jars, Key};
use integration_tests::lab::median_by;

use self::order::{AVRO_SCHEMA, Order, order};
use super::timed::Task;
use super::{Lab, Run, print_heading};
use crate::pass::Pass;

const TOPIC: &str = "orders";
const KEYS: u64 = 10_000;

pub(crate) fn report(lab: &mut Lab) -> Result<()> {
    let (records, value) = (lab.arguments.records, encode(order()));
    let title = format!("Avro orders of {} bytes, median of three runs", value.len());
    let keys = vec![Key::Numbered {
        distinct: KEYS,
        size: 8,
    }];
    lab.fill(TOPIC, records, keys, value)?;
    let task = Task {
        // Java's compiler needs a longer start than the other parts allow.
        start_record: records / 2,
        warmup_ms: lab.arguments.warmup_ms,
        window_ms: lab.arguments.window_ms,
        ..Task::whole(lab.kafka.bootstrap_servers(), TOPIC.to_owned(), records)
    };
    let (jars, schema) = (Jars::fetch_avro()?, format!("-Dschema={AVRO_SCHEMA}"));
    let (mut ours, mut java) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        ours.push(Run::Avro(task.clone()).measure::<Pass>()?);
        java.push(task.java(&jars, &[&schema], "AvroLab")?);
    }
    print_heading(
        &title,
        "client | CPU µs per record | records/s | CPU µs of each run",
    );
    for (client, runs) in [("consumer-app", ours), ("Java with Java Avro", java)] {
        let each = Vec::from_iter(runs.iter().map(|run| format!("{:.2}", run.cpu_ns() / 1e3)));
        let median = median_by(runs, |a, b| a.cpu_ns().total_cmp(&b.cpu_ns()));
        let (cpu, rate, each) = (median.cpu_ns() / 1e3, median.rate(), each.join(", "));
        println!("| {client} | {cpu:.2} | {rate:.0} | {each} |");
    }
    Ok(())
}

/// The child process. A wrong value stops the processor, and so fails the run.
pub(crate) async fn run(task: Task) -> Result<Pass> {
    // The only lookup precedes the measurement.
    let server = fake_registry::Registry::empty();
    server.add(1, "AVRO", AVRO_SCHEMA, &[]);
    let registry = SchemaRegistry::from(Client::builder(&server.url).build()?);
    task.run_with(move |record: Delivery| {
        let registry = registry.clone();
        async move {
            let order: Order = registry.value(&record).await?.context("a null value")?;
            let lines = order.lines.iter();
            let cents = lines.map(|line| i64::from(line.quantity) * line.price_cents);
            ensure!(cents.sum::<i64>() == order.total_cents, "a wrong total");
            Ok(())
        }
    })
    .await
}

/// The order in Confluent's wire format, with the schema id 1.
fn encode(order: Order) -> Vec<u8> {
    let optional = |value: Option<String>| match value {
        Some(value) => [long(1), text(&value)].concat(),
        None => long(0),
    };
    let mut parts = vec![
        vec![0, 0, 0, 0, 1],
        long(order.id),
        text(&order.reference),
        text(&order.customer),
        long(order.status as i64),
        long(order.created_at),
        text(&order.currency),
        long(order.total_cents),
        order.tax_rate.to_le_bytes().into(),
        vec![order.express.into()],
        optional(order.coupon),
        optional(order.note),
        long(order.lines.len() as i64),
    ];
    for line in order.lines {
        parts.extend([
            text(&line.sku),
            long(line.quantity.into()),
            long(line.price_cents),
        ]);
    }
    parts.push(long(0));
    parts.concat()
}

fn long(number: i64) -> Vec<u8> {
    let (mut rest, mut bytes) = (((number << 1) ^ (number >> 63)).cast_unsigned(), Vec::new());
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

fn text(text: &str) -> Vec<u8> {
    [&long(text.len() as i64), text.as_bytes()].concat()
}
