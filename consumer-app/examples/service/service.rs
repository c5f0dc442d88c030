//! A complete service: settings from a file, shared state, dead letters, a graceful shutdown, probes and metrics.

use consumer_app::inspector::Inspector;
use consumer_app::processor::{Delivery, Permanent, with_state};
use consumer_app::{Consumer, ConsumerConfig, OffsetReset};

use crate::Database;

#[tokio::main]
pub(crate) async fn main() -> anyhow::Result<()> {
    let config = ConsumerConfig::from_properties_file("consumer.properties")?;
    let processor = Consumer::builder()
        .auto_offset_reset(OffsetReset::Earliest) // The file can override this.
        .config(&config)
        .processor(["payments"])
        .circuit_breaker()
        .dead_letter_topic("payments.dlq")
        .shutdown_on_signals();

    let address = std::env::var("INSPECTOR").unwrap_or("127.0.0.1:9480".into());
    let inspector = Inspector::for_processor(processor.handle()).start_on(address.parse()?)?;
    println!("inspector at http://{}/", inspector.local_addr());

    let charge = with_state(Database::default(), async |database, record: Delivery| {
        // A retry cannot repair a malformed record, so it becomes a dead letter at once.
        let cents = record.value_json().map_err(Permanent::new)?;
        database.charge(&record, cents.unwrap_or(0)).await
    });
    Ok(processor.run(charge).await?)
}
