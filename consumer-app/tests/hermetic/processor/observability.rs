use consumer_app::processor::Output;
use opentelemetry::trace::{SpanKind, Status, TraceContextExt, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::layer::SubscriberExt;

use super::*;
use crate::support::log::{logged, subscribe};
use crate::support::run;

#[derive(Debug, Clone, Default)]
struct Spans(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Spans {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0
            .lock()
            .unwrap()
            .extend(batch.into_iter().filter(|span| span.name == "process t"));
        Ok(())
    }
}

#[test]
fn each_call_has_a_consumer_span_linked_to_a_valid_traceparent() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    let spans = Spans::default();
    let provider = SdkTracerProvider::builder()
        .with_simple_exporter(spans.clone())
        .build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let _subscriber = subscribe(tracing_subscriber::registry().with(layer));
    run(async {
        let broker = broker(1);
        let parents = [format!("00-{TRACE}-00f067aa0ba902b7-01"), "00-é".to_owned()];
        broker
            .produce(
                "t",
                0,
                parents.map(|parent| ProducerRecord::new("v").header("traceparent", parent)),
            )
            .unwrap();
        let impatient = processor(&broker).max_attempts(1).handler_timeout(SECOND);
        Service::start(impatient, |record| hang_if(record.offset() == 1))
            .error()
            .await;
    });
    let [linked, failed] = &spans.0.lock().unwrap()[..] else {
        panic!("expected two spans")
    };
    assert_eq!(linked.span_kind, SpanKind::Consumer);
    assert_eq!(linked.links[0].span_context.trace_id().to_string(), TRACE);
    assert!(failed.links.is_empty() && matches!(failed.status, Status::Error { .. }));
    let attributes: Vec<_> = failed
        .attributes
        .iter()
        .map(|pair| format!("{}={}", pair.key, pair.value))
        .collect();
    for expected in [
        "messaging.system=kafka",
        "messaging.operation.type=process",
        "messaging.destination.name=t",
        "messaging.destination.partition.id=0",
        "messaging.consumer.group.name=g",
        "messaging.kafka.offset=1",
        "error.type=timeout",
    ] {
        assert!(
            attributes.iter().any(|attribute| attribute == expected),
            "{expected} in {attributes:?}"
        );
    }
}

#[test]
fn a_producer_adds_the_current_trace_unless_the_record_has_one() {
    let provider = SdkTracerProvider::builder().build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let _subscriber = subscribe(tracing_subscriber::registry().with(layer));
    run(async {
        let (broker, span) = (broker(1), tracing::info_span!("request"));
        let producer = member(&broker).spawn_producer_local().unwrap();
        for output in [
            Output::to("t"),
            Output::to("t").header("traceparent", "own"),
        ] {
            span.in_scope(|| producer.try_enqueue(output)).unwrap();
        }
        producer.send(Output::to("t")).await.unwrap();
        let ids = span.context().span().span_context().clone();
        let expected = format!("00-{}-{}-01", ids.trace_id(), ids.span_id());
        let records = broker.partition_records("t", 0).unwrap();
        let headers = records.iter().map(|record| {
            Vec::from_iter(
                record
                    .headers()
                    .iter()
                    .map(|header| (header.key(), header.value().unwrap())),
            )
        });
        let name = &b"traceparent"[..];
        assert_eq!(
            Vec::from_iter(headers),
            [
                vec![(name, expected.as_bytes())],
                vec![(name, &b"own"[..])],
                vec![]
            ]
        );
    });
}

#[test]
fn p07_a_blocking_offset_is_logged_and_exported() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recorder = metrics::set_default_local_recorder(&recorder);
    let (log, exported) = logged(|| {
        run(async {
            let broker = keyed(1, 10, 2);
            let service =
                Service::start(processor(&broker), |record| hang_if(record.offset() == 5));
            spawn_local(service.handle.export_metrics(SECOND));
            sleep(SECOND * 68).await;
            recorder.handle().render()
        })
    });
    assert!(
        log.contains("holds back its partition") && log.contains("partition=t-0 offset=5"),
        "{log}"
    );
    for (name, value) in [
        ("records_in_flight", 1),
        ("records_waiting", 2),
        ("succeeded_total", 7),
        ("dead_letters_total", 0),
    ] {
        let line = format!("kafka_processor_metrics_{name}{{client_id=\"test\"}} {value}\n");
        assert!(exported.contains(&line), "{line} in {exported}");
    }
}
