//! `quickstart --inspect --processor`: a processor on an embedded cluster, with staged incidents
//! for the inspector to show.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::Consumer;
use consumer_app::inspector::Inspector;
use consumer_app::processor::{Delivery, Permanent, ProcessorHandle, Route};
use test_broker::TestBroker;
use tokio::time::sleep;

use crate::inspect::Inspect;
use crate::interrupt::Interrupt;
use crate::log;

const PAYMENTS: &str = "payments";
const PAYOUTS: &str = "payouts";
const RECEIPTS: &str = "receipts";
const DEAD_LETTERS: &str = "billing.dlq";
/// Name, partitions, and the number of records per partition and [`TICK`].
const TOPICS: [(&str, i32, usize); 3] = [(PAYMENTS, 3, 12), (PAYOUTS, 1, 3), (RECEIPTS, 1, 2)];
const TICK: Duration = Duration::from_millis(100);
/// Records kept per partition.
const RETENTION: i64 = 50_000;
/// The payment that fails throughout an incident.
const LOCKED: &str = "locked";
const CALM: Duration = Duration::from_secs(10);
/// Long enough for a record to count as stuck.
const INCIDENT: Duration = Duration::from_secs(60);

/// Whether an incident is under way.
type Incident = Arc<AtomicBool>;

pub(super) async fn run(inspect: &Inspect, mut interrupt: Interrupt) -> Result<()> {
    let broker = TestBroker::builder().nodes(3).request_log(0);
    let broker = broker.topic(DEAD_LETTERS, 1).start().await?;
    let mut processor = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .client_id("billing-1")
        .group_id("billing")
        .router()
        .retry_for(INCIDENT * 10)
        .retry_backoff(TICK * 2, TICK * 30)
        .circuit_breaker()
        .dead_letter_topic(DEAD_LETTERS)
        .shutdown_on(async move { interrupt.wait().await });
    let incident = Incident::default();
    for (topic, partitions, _) in TOPICS {
        broker.create_topic(topic, partitions)?;
        let incident = Arc::clone(&incident);
        let handler = move |record| handle(record, incident.load(Ordering::Relaxed));
        processor = processor.route(Route::topic(topic, handler));
    }
    let handle = processor.handle();
    let _server = inspect.serve(Inspector::for_processor(handle.clone()).show_handler_errors())?;
    log::note("staging dead letters, a stuck record, an outage and a pause; press Ctrl-C to stop");
    tokio::select! {
        result = processor.run_routes() => Ok(result?),
        Err(error) = produce(&broker) => Err(error),
        Err(error) = stage_incidents(&broker, &handle, &incident) => Err(error),
    }
}

async fn handle(record: Delivery, is_incident: bool) -> Result<()> {
    sleep(Duration::from_millis(fastrand::u64(5..40))).await;
    let value = record.value_str()?.unwrap_or_default();
    ensure!(
        !is_incident || record.topic() != PAYOUTS,
        "POST /v1/transfers returned 502: <h1>Bad Gateway</h1>"
    );
    ensure!(
        !is_incident || value != LOCKED,
        "lock wait timeout on account 4711"
    );
    if value != LOCKED {
        value.parse::<u16>().map_err(Permanent::new)?;
    }
    Ok(())
}

async fn produce(broker: &TestBroker) -> Result<Infallible> {
    loop {
        for (topic, partitions, count) in TOPICS {
            for partition in 0..partitions {
                let record = |_| (fastrand::u16(..).to_string(), fastrand::u16(..).to_string());
                let offset = broker.produce(topic, partition, (0..count).map(record))?;
                broker.delete_records(topic, partition, (offset - RETENTION).max(0))?;
            }
        }
        sleep(TICK).await;
    }
}

async fn stage_incidents(
    broker: &TestBroker,
    processor: &ProcessorHandle,
    incident: &Incident,
) -> Result<Infallible> {
    loop {
        sleep(CALM).await;
        let receipts = processor.route(RECEIPTS);
        incident.store(true, Ordering::Relaxed);
        broker.produce(PAYMENTS, 0, ["not a number"])?;
        broker.produce(PAYMENTS, 1, [("4711", LOCKED)])?;
        receipts.pause()?;
        sleep(INCIDENT).await;
        incident.store(false, Ordering::Relaxed);
        receipts.resume()?;
    }
}
