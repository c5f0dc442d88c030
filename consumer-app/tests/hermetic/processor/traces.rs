//! The trace context, from a producer through the processor's calls to their outputs.

use actix::{Actor, Context, Handler, ResponseFuture};
use axum::body::Body;
use axum::extract::State;
use axum::http::{Request, StatusCode};
use consumer_app::Producer;
use consumer_app::processor::{Join, Output};
use opentelemetry::trace::{SpanId, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tower_service::Service as _;
use tracing::Instrument;
use tracing_subscriber::layer::SubscriberExt;

use super::*;
use crate::support::log::subscribe;
use crate::support::run;

const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// The spans that have ended.
#[derive(Debug, Clone, Default)]
struct Spans(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Spans {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch);
        Ok(())
    }
}

impl Spans {
    #[track_caller]
    fn only(&self, name: &str) -> SpanData {
        let spans = self.0.lock().unwrap();
        let named = Vec::from_iter(spans.iter().filter(|span| span.name == name));
        assert_eq!(named.len(), 1, "{name} in {spans:#?}");
        named[0].clone()
    }
}

fn run_traced(test: impl AsyncFnOnce(&Spans)) {
    let spans = Spans::default();
    let provider = SdkTracerProvider::builder()
        .with_simple_exporter(spans.clone())
        .build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let _subscriber = subscribe(tracing_subscriber::registry().with(layer));
    run(test(&spans));
}

fn traceparent_of(span: &SpanData) -> String {
    let context = &span.span_context;
    format!("00-{}-{}-01", context.trace_id(), context.span_id())
}

/// The `traceparent` headers of all records of `topic`.
fn traceparents_in(broker: &TestBroker, topic: &str) -> Vec<String> {
    let records = broker.records(topic).unwrap();
    let headers = records.iter().flat_map(|record| record.headers());
    headers
        .filter(|header| header.key() == b"traceparent")
        .map(|header| header.value_str().unwrap().unwrap().to_owned())
        .collect()
}

async fn accept(State(producer): State<Producer>) -> StatusCode {
    let sent = producer.send(Output::to("t"));
    sent.instrument(tracing::info_span!("request"))
        .await
        .unwrap();
    StatusCode::ACCEPTED
}

struct Ledger(Producer);

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Delivery> for Ledger {
    type Result = ResponseFuture<Handled>;

    fn handle(&mut self, payment: Delivery, _: &mut Context<Self>) -> Self::Result {
        let _entered = payment.span().entered();
        let receipt = self.0.try_enqueue(Output::to("bookings"));
        Box::pin(async move {
            receipt?.await?;
            Ok(())
        })
    }
}

#[test]
fn one_trace_leads_from_an_http_request_through_an_actor_to_a_transforms_output() {
    run_traced(async |spans| {
        let broker = broker(1);
        broker.create_topic("bookings", 1).unwrap();
        broker.create_topic("invoices", 1).unwrap();
        let producer = builder(&broker).spawn_producer_local().unwrap();

        let route = axum::routing::post(accept).with_state(producer.clone());
        let mut server: axum::Router = axum::Router::new().route("/payments", route);
        let request = Request::post("/payments").body(Body::empty()).unwrap();
        let response = server.call(request).await.unwrap();
        assert_eq!(response.status(), StatusCode::ACCEPTED);

        let job = processor(&broker).continue_traces().until_end();
        let kafka = job.start_actor(Ledger(producer).start().recipient());
        kafka.send(Join).await.unwrap().unwrap();

        let billing = builder(&broker).group_id("billing");
        let job = billing.processor(["bookings"]).local().until_end();
        let invoice = async |_: Delivery| {
            sleep(SECOND).await;
            Ok::<_, BoxError>([Output::to("invoices")])
        };
        let job = job.exactly_once().continue_traces();
        job.run_transform(invoice).await.unwrap();
        sleep(MARKERS).await;

        let chain = ["request", "process t", "process bookings"].map(|name| spans.only(name));
        for (parent, child) in chain.iter().zip(&chain[1..]) {
            let parent = &parent.span_context;
            assert_eq!(child.span_context.trace_id(), parent.trace_id());
            assert_eq!(child.parent_span_id, parent.span_id());
        }
        let expected = traceparent_of(&chain[2]);
        assert_eq!(traceparents_in(&broker, "invoices"), [expected]);
    });
}

#[test]
fn by_default_a_call_begins_a_trace_which_an_output_gets_unless_it_has_its_own() {
    run_traced(async |spans| {
        let broker = broker(1);
        broker.create_topic("out", 1).unwrap();
        let input = ProducerRecord::new("v").header("traceparent", PARENT);
        broker.produce("t", 0, [input]).unwrap();
        let transform = async |input: Delivery| {
            let forwarding = Output::to("out").headers_from(input.headers());
            Ok::<_, BoxError>([Output::to("out"), forwarding])
        };
        let job = processor(&broker).until_end();
        job.run_transform(transform).await.unwrap();

        let call = spans.only("process t");
        assert_eq!(call.parent_span_id, SpanId::INVALID);
        let expected = [traceparent_of(&call), PARENT.to_owned()];
        assert_eq!(traceparents_in(&broker, "out"), expected);
    });
}

#[test]
fn a_call_with_several_records_continues_no_trace_and_links_to_each() {
    run_traced(async |spans| {
        let broker = broker(1);
        let input = ProducerRecord::new("v").header("traceparent", PARENT);
        broker.produce("t", 0, [input.clone(), input]).unwrap();
        let job = processor(&broker).continue_traces().until_end();
        let write = async |_: Vec<Delivery>| Handled::Ok(());
        job.run_batches(2, write).await.unwrap();

        let call = spans.only("process t");
        assert_eq!(call.parent_span_id, SpanId::INVALID);
        assert_eq!(call.links.len(), 2);
    });
}
