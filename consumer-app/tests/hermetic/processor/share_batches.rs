//! With `share.acquire.mode=batch_optimized`, the processor acquires whole producer batches.

use consumer_app::testing;
use test_broker::ShareRecordState::{Accepted, Acquired};

use super::*;
use crate::share::{attempts, in_state};
use crate::support::run;

const BATCH: usize = 100;
const BATCHES: usize = 6;
const RECORD_BYTES: usize = 1_000;

fn start(call_time: Duration) -> (TestBroker, Service) {
    let broker = broker(1);
    for _ in 0..BATCHES {
        append(&broker, 0, 0..BATCH as i64, RECORD_BYTES);
    }
    let processor = testing::share_builder(&broker, "g")
        .set("share.acquire.mode", "batch_optimized")
        .processor(["t"])
        .share_group();
    let service = Service::start(processor, move |_| async move {
        sleep(call_time).await;
        Ok(())
    });
    (broker, service)
}

#[test]
fn each_batch_is_downloaded_about_once() {
    run(async {
        let (broker, service) = start(SECOND / 10);
        until(|| in_state(&broker, Accepted).len() == BATCH * BATCHES).await;
        let log_bytes = BATCH * BATCHES * RECORD_BYTES;
        let sent = broker.counters().bytes_sent as usize;
        assert!(sent < log_bytes * 3 / 2, "{sent} bytes");
        assert_eq!(service.stop().await.len(), attempts(&broker));
    });
}

#[test]
fn waiting_records_keep_their_locks_and_finished_ones_are_acknowledged() {
    run(async {
        let (broker, service) = start(SECOND * 20);
        until(|| service.journal.len() >= BATCH / 2).await;
        sleep(SECOND).await;
        let finished = service.journal.len();
        assert_eq!(in_state(&broker, Accepted).len(), finished);
        assert_eq!(in_state(&broker, Acquired).len(), BATCH - finished);
        assert_eq!(attempts(&broker), BATCH);
    });
}

#[test]
fn a_stop_runs_the_rest_of_the_batch() {
    run(async {
        let (broker, service) = start(SECOND / 10);
        until(|| service.journal.len() > 20).await;
        assert_eq!(
            (service.stop().await.len(), attempts(&broker)),
            (BATCH, BATCH)
        );
    });
}
