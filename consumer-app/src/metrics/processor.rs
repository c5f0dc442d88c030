//! The processor's series, as both the inspector and the `metrics` crate receive them.

use super::MetricKind::{self, Counter, Gauge};
use crate::reports::ProcessorMetrics;

pub(crate) const GROUP: &str = "processor-metrics";

/// The name of the histogram, whose series have the suffixes `-bucket`, `-sum` and `-count`.
pub(crate) const HANDLER_TIME: &str = "handler-seconds";
pub(crate) const HANDLER_TIME_MEANING: &str = "Duration of the handler calls that have ended.";

pub(crate) struct Series<'a> {
    pub(crate) name: &'static str,
    pub(crate) kind: MetricKind,
    pub(crate) meaning: &'static str,
    /// `None` for the whole processor, and for the only route of one without routes.
    pub(crate) route: Option<&'a str>,
    pub(crate) value: f64,
}

/// All series but the histogram.
#[rustfmt::skip]
pub(crate) fn series(metrics: &ProcessorMetrics) -> impl Iterator<Item = Series<'_>> {
    let oldest = metrics.oldest_unfinished.iter().map(|record| record.age).max();
    let whole = [
        ("records-in-flight", Gauge, "Records in a handler, or being written as dead letters.", metrics.in_flight as f64),
        ("records-waiting", Gauge, "Records that wait for a handler or for an earlier record.", metrics.waiting as f64),
        ("records-retrying", Gauge, "Records in retry backoff.", metrics.retrying as f64),
        ("held-bytes", Gauge, "Memory of the unfinished records.", metrics.held_bytes as f64),
        ("oldest-unfinished-seconds", Gauge, "Age of the oldest record that holds back a commit.", oldest.unwrap_or_default().as_secs_f64()),
        ("failing-keys", Gauge, "Keys whose latest call counted as an outage.", metrics.failing_keys as f64),
        ("succeeded-total", Counter, "Records handled successfully.", metrics.succeeded as f64),
        ("retries-total", Counter, "Failed calls for which a retry was scheduled.", metrics.retries as f64),
        ("skipped-total", Counter, "Records skipped.", metrics.skipped as f64),
        ("dead-letters-total", Counter, "Dead letters written.", metrics.dead_letters as f64),
        ("consumer-errors-total", Counter, "Poll and commit errors that did not stop the processor.", metrics.consumer_errors as f64),
    ];
    let routes = metrics.routes.iter().flat_map(|route| {
        let name = Some(route.name.as_str()).filter(|name| !name.is_empty());
        [
            ("calls-running", Gauge, "Handler calls that are running.", route.running as f64),
            ("concurrency", Gauge, "The limit on simultaneous calls.", route.concurrency as f64),
            ("next-due-seconds", Gauge, "Time until the next delayed record is due; 0 if none is waiting.", route.next_due.unwrap_or_default().as_secs_f64()),
            ("paused", Gauge, "1 while the application has paused it, otherwise 0.", f64::from(route.is_paused)),
            ("breaker-open", Gauge, "1 while the circuit breaker is open, otherwise 0.", f64::from(route.is_breaker_open)),
        ]
        .map(|row| (name, row))
    });
    let transactions = metrics.transactions.iter().flat_map(|found| [
        ("records-uncommitted", Gauge, "Finished records whose outputs wait for a transaction.", found.uncommitted as f64),
        ("transactions-committed-total", Counter, "Committed transactions.", found.commits as f64),
        ("transactions-aborted-total", Counter, "Transactions that did not commit.", found.aborts as f64),
        ("transactions-fenced-total", Counter, "Aborts in which the group fenced this member's generation.", found.fenced as f64),
        ("produce-throttle-time-ms-total", Counter, "Milliseconds for which a quota has throttled the transactions' writes.", found.throttle_time_ms as f64),
    ]);
    let rows = whole.into_iter().chain(transactions).map(|row| (None, row)).chain(routes);
    rows.map(|(route, (name, kind, meaning, value))| Series { name, kind, meaning, route, value })
}

/// The label `le` and the cumulative count of each bucket of the histogram, ending with `+Inf`.
pub(crate) fn buckets(metrics: &ProcessorMetrics) -> impl Iterator<Item = (String, u64)> {
    let finite = metrics.handler_time.buckets();
    let finite = finite.map(|(bound, count)| (bound.as_secs_f64().to_string(), count));
    finite.chain([("+Inf".to_owned(), metrics.handler_time.count())])
}
