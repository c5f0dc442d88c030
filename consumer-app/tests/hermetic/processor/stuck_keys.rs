//! A stuck key with more waiting records than the commit metadata can list one by one.

use actor_kit::{Sweep, sweep};
use consumer_app::OffsetAndMetadata;
use consumer_app::processor::{BadRecords, Order, RetryAfter};

use super::pipeline::{self, KEYS, assert_outputs, cluster, complete};
use super::positions::SeekTo;
use super::*;
use crate::support::pipes::{CuttablePipe, Pipe};
use crate::support::{broker_of, run, tp};

/// The stuck key has 1,700 of these records, from offset 0 on.
const COUNT: i64 = 1700 * KEYS;

const fn is_stuck(offset: i64) -> bool {
    offset % KEYS == 0
}

fn stuck() -> Vec<i64> {
    (0..COUNT).filter(|offset| is_stuck(*offset)).collect()
}

fn others() -> impl Iterator<Item = i64> + Clone {
    (0..COUNT).filter(|offset| !is_stuck(*offset))
}

fn locked() -> BoxError {
    RetryAfter::new("locked", SECOND * 3600).into()
}

async fn delay_stuck(record: Delivery) -> Handled {
    match is_stuck(record.offset()) {
        true => Err(locked()),
        false => Ok(()),
    }
}

fn metadata(broker: &TestBroker) -> String {
    broker.committed("g", "t", 0).unwrap().metadata
}

async fn until_only_stuck(service: &Service) {
    until(|| service.journal.len() == others().count()).await;
}

/// Handles the other keys, and shuts down.
async fn leave_stuck(broker: &TestBroker, processor: Processor) {
    let service = Service::start(processor, delay_stuck);
    until_only_stuck(&service).await;
    service.stop().await;
    assert_eq!(committed(broker, 0), 0);
    assert!(metadata(broker).starts_with("done.v3:"));
}

sweep!(a_clean_restart_repeats_nothing_whatever_the_order_of_each_owner);
fn a_clean_restart_repeats_nothing_whatever_the_order_of_each_owner(sweep: &Sweep) {
    for (first, second) in sweep.one_of([
        (Order::Key, Order::Key),
        (Order::Key, Order::Partition),
        (Order::Key, Order::Unordered),
        (Order::Unordered, Order::Key),
    ]) {
        run(async {
            let broker = keyed(1, COUNT, KEYS);
            leave_stuck(&broker, processor(&broker).order(first)).await;
            let service = Service::start(processor(&broker).order(second), delay_stuck);
            sleep(SECOND * 20).await;
            assert_eq!(service.stop().await.len(), 0);
            assert_eq!(finish(&broker, COUNT).await, stuck());
            assert_eq!(metadata(&broker), "");
        });
    }
}

#[test]
fn the_null_key_can_be_stuck_while_the_empty_key_is_not() {
    run(async {
        let broker = broker(1);
        let records = (0..COUNT).map(|offset| match is_stuck(offset) {
            true => ProducerRecord::new("v"),
            false => ProducerRecord::new("v").key(""),
        });
        broker.produce("t", 0, records).unwrap();
        leave_stuck(&broker, processor(&broker)).await;
        assert_eq!(finish(&broker, COUNT).await, stuck());
    });
}

#[test]
fn a_kill_repeats_only_the_records_since_the_last_commit() {
    run(async {
        let broker = keyed(1, COUNT, KEYS);
        let network = CuttablePipe::new(Pipe::new(&broker));
        let builder = member(&broker).connector(Arc::<CuttablePipe>::clone(&network));
        let processor = builder.processor(["t"]).commit_interval(SECOND * 10);
        let service = Service::start(processor, |record| hang_if(is_stuck(record.offset())));
        until_only_stuck(&service).await;
        sleep(SECOND * 11).await;
        append(&broker, 0, 0..KEYS, 1);
        until(|| service.journal.offsets(0).contains(&(COUNT + KEYS - 1))).await;
        network.cut_all();
        service.task.abort();
        let expected = [stuck(), Vec::from_iter(COUNT..COUNT + KEYS)].concat();
        assert_eq!(finish(&broker, COUNT + KEYS).await, expected);
    });
}

#[test]
fn owners_that_stop_before_the_end_of_the_restored_ranges_repeat_nothing() {
    run(async {
        let (broker, journal) = (broker(1), Journal::default());
        for _ in 0..COUNT / KEYS / 10 {
            append(&broker, 0, (0..KEYS * 10).map(|index| index % KEYS), 1);
        }
        leave_stuck(&broker, processor(&broker)).await;
        for _ in 0..3 {
            let small = member(&broker).set("buffer.memory", "1048576");
            let service = Service::sharing(&journal, small.processor(["t"]), async |_| {
                sleep(SECOND / 10).await;
                Ok(())
            });
            sleep(SECOND * 15).await;
            service.stop().await;
            assert!(metadata(&broker).starts_with("done.v3:"));
        }
        assert!(journal.len() > 100);
        let handled = [journal.offsets(0), finish(&broker, COUNT).await].concat();
        assert_eq!(handled, stuck());
    });
}

#[test]
fn a_later_record_that_an_operator_has_skipped_stays_skipped() {
    run(async {
        let (broker, skipped) = (keyed(1, COUNT, KEYS), 100 * KEYS);
        let service = Service::start(processor(&broker), delay_stuck);
        until_only_stuck(&service).await;
        service.handle.skip(&tp(0), skipped).await.unwrap();
        service.stop().await;
        let mut expected = stuck();
        expected.retain(|offset| *offset != skipped);
        assert_eq!(finish(&broker, COUNT).await, expected);
    });
}

#[test]
fn a_sink_writes_again_what_it_wrote_after_the_stuck_record_and_nothing_else() {
    run(async {
        let (broker, rows) = (keyed(1, COUNT, KEYS), Journal::default());
        let written = rows.clone();
        let write = move |batch: Vec<Delivery>| {
            let mut bad = BadRecords::others_written();
            for (index, row) in batch.iter().enumerate() {
                match row.offset() {
                    0 => bad = bad.with(index, "version conflict"),
                    _ => written.add(row),
                }
            }
            std::future::ready(bad.into_result())
        };
        let processor = processor(&broker).max_attempts(1000);
        let processor = processor.shutdown_on(sleep(SECOND * 60));
        processor.run_sink(100, SECOND, write).await.unwrap();
        assert!(rows.offsets(0).contains(&KEYS));
        assert_eq!(finish(&broker, COUNT).await, stuck());
    });
}

#[test]
fn the_outputs_of_the_other_keys_all_commit_once_under_exactly_once() {
    run(async {
        let broker = cluster(TestBroker::builder(), 1, COUNT);
        let network = CuttablePipe::new(Pipe::new(&broker));
        let builder = member(&broker).connector(Arc::<CuttablePipe>::clone(&network));
        let killed = pipeline::start(builder.processor(["t"]).exactly_once(), delay_stuck);
        until_only_stuck(&killed).await;
        sleep(SECOND * 5).await;
        assert_outputs(&broker, 1, others());
        network.cut_all();
        killed.task.abort();

        let second = pipeline::start(processor(&broker).exactly_once(), delay_stuck);
        pipeline::extend(&broker, 0, COUNT..COUNT + KEYS);
        until(|| second.journal.len() == KEYS as usize - 1).await;
        sleep(SECOND * 5).await;
        assert_outputs(&broker, 1, others().chain(COUNT + 1..COUNT + KEYS));
        second.stop().await;

        let third = pipeline::start(processor(&broker).exactly_once_in_order(), succeed);
        complete(&broker, 1, COUNT + KEYS).await;
        assert_eq!(third.stop().await.len(), stuck().len() + 1);
    });
}

#[test]
fn a_seek_or_a_moved_offset_delivers_every_record_from_there() {
    run(async {
        let broker = keyed(1, COUNT, KEYS);
        leave_stuck(&broker, processor(&broker)).await;
        let (metadata, start) = (metadata(&broker), COUNT - 100);
        let seeking = member(&broker).rebalance_listener(SeekTo::Offset(start));
        let service = Service::start(seeking.processor(["t"]), succeed);
        until(|| committed(&broker, 0) == COUNT).await;
        assert_eq!(service.stop().await.len(), 100);

        let moved = OffsetAndMetadata {
            metadata,
            ..start.into()
        };
        let tool = member(&broker).spawn_local().unwrap();
        tool.commit_offsets([(tp(0), moved)]).await.unwrap();
        assert_eq!(finish(&broker, COUNT).await, Vec::from_iter(start..COUNT));
    });
}

#[test]
fn records_that_replace_truncated_ones_are_delivered() {
    run(async {
        let broker = broker_of(2, 1);
        append(&broker, 0, (0..70).map(|offset| offset % KEYS), 1);
        append(&broker, 0, (70..COUNT).map(|offset| offset % KEYS), 1);
        leave_stuck(&broker, processor(&broker)).await;
        broker.truncate("t", 0, 70).unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        append(&broker, 0, 70..100, 1);
        let expected = (0..100).filter(|offset| is_stuck(*offset) || *offset >= 70);
        assert_eq!(finish(&broker, 100).await, Vec::from_iter(expected));
    });
}

#[test]
fn the_stuck_records_that_retention_has_left_are_delivered() {
    for reset in ["earliest", "latest"] {
        run(async {
            let broker = keyed(1, COUNT, KEYS);
            leave_stuck(&broker, processor(&broker)).await;
            broker.delete_records("t", 0, 100 * KEYS + 1).unwrap();
            let builder = member(&broker).set("auto.offset.reset", reset);
            let service = Service::start(builder.processor(["t"]), succeed);
            until(|| committed(&broker, 0) == COUNT).await;
            assert_eq!(service.stop().await.offsets(0), stuck()[101..]);
        });
    }
}

#[test]
fn non_null_key_order_holds_only_the_records_of_a_stuck_key_also_after_a_restart() {
    run(async {
        let broker = broker(1);
        let [null, empty] = [ProducerRecord::new("v"), ProducerRecord::new("v").key("")];
        broker
            .produce("t", 0, [null, empty].into_iter().cycle().take(6))
            .unwrap();
        for (stuck, expected) in [(0..2, vec![2, 4]), (0..0, vec![0, 1, 3, 5])] {
            let (processor, (calls, handled)) = (
                processor(&broker).order(consumer_app::processor::Order::NonNullKey),
                std::sync::mpsc::channel(),
            );
            let running = processor
                .shutdown_on(sleep(SECOND * 20))
                .run(move |record: Delivery| {
                    let is_stuck = stuck.contains(&record.offset());
                    if !is_stuck {
                        calls.send(record.offset()).unwrap();
                    }
                    hang_if(is_stuck)
                });
            running.await.unwrap();
            assert_eq!(Vec::from_iter(handled.try_iter()), expected);
        }
    });
}
