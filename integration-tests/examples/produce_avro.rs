//! Writes an Avro record in the schema registry's format, with the encoder of `serde_avro_fast`.
//!
//! Register `SCHEMA` under the subject `orders-value` first, and pass its id:
//!
//! ```text
//! cargo run -p integration-tests --features avro-example --example produce_avro -- localhost:9092 1
//! ```

use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::producer::{Output, Producer};
use serde_avro_fast::Schema;
use serde_avro_fast::ser::SerializerConfig;

const SCHEMA: &str =
    r#"{"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "long"}]}"#;

#[derive(serde::Serialize)]
struct Order {
    cents: i64,
}

/// The registry's format is a zero byte, the schema's id in big-endian order, and the datum.
fn encode(order: &Order, schema: &Schema, id: u32) -> Result<Vec<u8>> {
    let prefix = [&[0][..], &id.to_be_bytes()].concat();
    Ok(serde_avro_fast::to_datum(
        order,
        prefix,
        &mut SerializerConfig::new(schema),
    )?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let (servers, id) = arguments
        .next()
        .zip(arguments.next())
        .context("usage: produce_avro HOST:PORT SCHEMA_ID")?;
    let value = encode(&Order { cents: 250 }, &SCHEMA.parse()?, id.parse()?)?;
    let producer = Producer::builder()
        .bootstrap_servers(&servers)
        .build()
        .await?;
    println!(
        "{:?}",
        producer
            .send(Output::to("orders").key("alice").value(value))
            .await?
    );
    Ok(producer.close(Duration::from_secs(10)).await?)
}
