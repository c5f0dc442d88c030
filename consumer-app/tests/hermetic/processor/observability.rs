use consumer_app::processor::{Join, Output};
use opentelemetry::trace::{SpanKind, Status, TraceContextExt, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::layer::SubscriberExt;

use super::*;
use crate::support::log::{logged, logged_from, subscribe};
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
fn an_actor_logs_in_the_span_of_its_record_which_ends_with_the_call() {
    /// Keeps its records after it has replied.
    struct Keeper(Arc<Mutex<Vec<Delivery>>>);

    impl actix::Actor for Keeper {
        type Context = actix::Context<Self>;
    }

    impl actix::Handler<Delivery> for Keeper {
        type Result = Handled;

        fn handle(&mut self, record: Delivery, _: &mut Self::Context) -> Handled {
            record.span().in_scope(|| tracing::info!("charging"));
            self.0.lock().unwrap().push(record);
            Ok(())
        }
    }

    let kept = Arc::default();
    let (log, ()) = logged_from(tracing::Level::INFO, || {
        run(async {
            let keeper = actix::Actor::start(Keeper(Arc::clone(&kept)));
            let broker = keyed(1, 2, 1);
            let kafka = processor(&broker)
                .until_end()
                .start_actor(keeper.recipient());
            kafka.send(Join).await.unwrap().unwrap();
        })
    });
    let lines = Vec::from_iter(log.lines().filter(|line| line.ends_with("charging")));
    assert_eq!(lines.len(), 2, "{log}");
    for (offset, line) in lines.into_iter().enumerate() {
        assert!(
            line.contains(&format!("messaging.kafka.offset={offset}")),
            "{line}"
        );
    }
    let kept = kept.lock().unwrap();
    assert!(kept.iter().all(|record| record.span().is_none()));
}

#[test]
fn the_records_of_a_batch_share_the_span_of_their_call() {
    logged_from(tracing::Level::INFO, || {
        run(async {
            let broker = keyed(1, 3, 3);
            let check = async |records: Vec<Delivery>| {
                assert_eq!(records.len(), 3);
                let current = tracing::Span::current().id().unwrap();
                for record in records {
                    assert_eq!(record.span().id().unwrap(), current);
                }
                Handled::Ok(())
            };
            let job = processor(&broker).until_end();
            job.run_batches(3, check).await.unwrap();
        })
    });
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
