//! A sink: one write for up to 10,000 records of all partitions, at the latest after 2 s.

use consumer_app::{ConsumerBuilder, processor::ProcessorError};

pub(crate) async fn run(builder: ConsumerBuilder) -> Result<(), ProcessorError> {
    builder
        .processor(["payments"])
        .circuit_breaker()
        .dead_letter_topic("payments.dlq")
        .shutdown_on_signals()
        .run_sink(10_000, std::time::Duration::from_secs(2), crate::insert)
        .await
}
