//! A sink: one write for up to 10,000 records of all partitions, at the latest after 2 s.

use std::time::Duration;

use consumer_app::{ConsumerBuilder, processor::ProcessorError};

pub(crate) async fn run(builder: ConsumerBuilder) -> Result<(), ProcessorError> {
    let sink = builder.processor(["payments"]).shutdown_on_signals();
    sink.handler_timeout(Duration::from_secs(10))
        .retry_for(Duration::from_secs(3600))
        .dead_letter_topic("payments.dlq")
        .run_sink(10_000, Duration::from_secs(2), crate::insert)
        .await
}
