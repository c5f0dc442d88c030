//! The span of a handler call, by the OpenTelemetry messaging conventions. It omits the key, which
//! may be personal data.

use tracing::field::Empty;
use tracing::level_filters::LevelFilter;
use tracing::{Span, info_span};

use super::Attempt;
use crate::processor::model::Failure;

/// Creates the `process` span of an attempt, unless no subscriber wants it.
pub(crate) fn process(attempt: &Attempt) -> Option<Span> {
    // Without a subscriber, `info_span!` evaluates its fields for the crate `log`, and a logger
    // would print a line for each record.
    if LevelFilter::current() < LevelFilter::INFO {
        return None;
    }
    let record = &attempt.first;
    let shared = &attempt.shared;
    // These are closures, so that a disabled span costs nothing.
    let single = || (attempt.len() == 1).then_some(record);
    let is_tombstone = || single().is_some_and(|record| record.value().is_none());
    let takes_batches = || {
        let kind = shared.settings.kind_of(attempt.assignment().route);
        kind.batch_size() > 1
    };
    // A sink's write may span partitions and topics, and then has no single destination.
    let partition = || {
        let has_one_partition = attempt.other_assignments().next().is_none();
        has_one_partition.then(|| record.partition())
    };
    let topic = || {
        let has_one_topic = attempt
            .other_assignments()
            .all(|other| other.partition.topic() == record.topic());
        has_one_topic.then(|| record.topic())
    };
    let span = info_span!(
        target: "consumer_app::processor",
        parent: None,
        "process",
        otel.name = topic().map_or_else(|| "process".to_owned(), |topic| format!("process {topic}")),
        otel.kind = "consumer",
        otel.status_code = Empty,
        "error.type" = Empty,
        messaging.system = "kafka",
        messaging.operation.name = "process",
        "messaging.operation.type" = "process",
        messaging.destination.name = topic(),
        messaging.destination.partition.id = partition().map(display),
        messaging.consumer.group.name = shared.group(),
        messaging.client.id = shared.consumer.config().client_id(),
        messaging.batch.message_count = takes_batches().then_some(attempt.len() as i64),
        messaging.kafka.offset = single().map(|record| record.offset()),
        messaging.kafka.message.tombstone = is_tombstone().then_some(true),
    );
    if span.is_disabled() {
        return None;
    }
    #[cfg(feature = "opentelemetry")]
    link_to_producers(&span, attempt);
    Some(span)
}

/// Links `span` to the span that produced each record, and continues that span's trace if the
/// application has chosen so.
#[cfg(feature = "opentelemetry")]
fn link_to_producers(span: &Span, attempt: &Attempt) {
    use opentelemetry::trace::TraceContextExt;
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    // A span has one parent, and the records of a batch can belong to different traces.
    if attempt.shared.settings.continues_traces
        && attempt.len() == 1
        && let Some(producer) = producer_context(&attempt.first)
    {
        let parent = opentelemetry::Context::new().with_remote_span_context(producer);
        // This fails only if the subscriber does not export the span to OpenTelemetry.
        let _ = span.set_parent(parent);
    }
    let records = attempt.deliveries();
    for producer in records.filter_map(|record| producer_context(&record)) {
        span.add_link(producer);
    }
}

/// Marks the span as failed, with the kind of the failure.
pub(crate) fn failed(span: &Span, failure: &Failure) {
    let kind = match failure {
        Failure::Error(_) => "error",
        Failure::Panicked(_) => "panic",
        Failure::TimedOut(_) => "timeout",
        Failure::Dropped => "dropped",
    };
    span.record("error.type", kind)
        .record("otel.status_code", "error");
}

/// Reads the W3C headers `traceparent` and `tracestate`.
#[cfg(feature = "opentelemetry")]
fn producer_context(
    record: &crate::processor::model::delivery::Delivery,
) -> Option<opentelemetry::trace::SpanContext> {
    use opentelemetry::propagation::TextMapPropagator;
    use opentelemetry::trace::TraceContextExt;

    let propagator = opentelemetry_sdk::propagation::TraceContextPropagator::new();
    let headers = record.headers().into_iter().filter_map(|header| {
        let name = propagator
            .fields()
            .find(|name| name.as_bytes() == header.key())?;
        let value = str::from_utf8(header.value()?).ok()?;
        Some((name.to_owned(), value.to_owned()))
    });
    let headers: std::collections::HashMap<_, _> = headers.collect();
    let context = propagator.extract_with_context(&opentelemetry::Context::new(), &headers);
    let span_context = context.span().span_context().clone();
    span_context.is_valid().then_some(span_context)
}
