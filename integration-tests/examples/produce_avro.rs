//! Writes an Avro record in the schema registry's format, with the encoder of `apache-avro`.
//!
//! Register `SCHEMA` under the subject `orders-value` first, and pass its id:
//!
//! ```text
//! cargo run -p integration-tests --features avro-example --example produce_avro -- localhost:9092 1
//! ```

use std::time::Duration;

use anyhow::{Context, Result};
use apache_avro::Schema;
use apache_avro::writer::datum::GenericDatumWriter;
use consumer_app::producer::{Output, Producer};

const SCHEMA: &str =
    r#"{"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "long"}]}"#;

#[derive(serde::Serialize)]
struct Order {
    cents: i64,
}

/// The registry's format is a zero byte, the schema's id in big-endian order, and the datum.
fn encode(order: &Order, schema: &Schema, id: u32) -> Result<Vec<u8>> {
    let mut value = [&[0][..], &id.to_be_bytes()].concat();
    let writer = GenericDatumWriter::builder(schema).build()?;
    writer.write_ser(&mut value, order)?;
    Ok(value)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let (servers, id) = arguments
        .next()
        .zip(arguments.next())
        .context("usage: produce_avro HOST:PORT SCHEMA_ID")?;
    let schema = Schema::parse_str(SCHEMA)?;
    let value = encode(&Order { cents: 250 }, &schema, id.parse()?)?;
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
