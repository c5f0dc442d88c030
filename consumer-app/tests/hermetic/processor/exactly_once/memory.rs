//! Staged outputs stay within the budget and the running calls, and all of them commit in the end.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{Outage, Output, RetryAfter};

use super::*;
use crate::processor::pipeline::start_with;
use crate::processor::transform::{MODES, Mode};

const BUFFER_MEMORY: u64 = 1 << 20;
const OUTPUT: usize = 20_000;
const CONCURRENCY: usize = 4;

/// How long each test's trouble lasts.
const TROUBLE: Duration = Duration::from_secs(20);

struct Case {
    partitions: i32,
    records: i64,
    key: fn(i64) -> i64,
    order: Order,
    metadata_bytes: usize,
    is_output_down: bool,
    has_retry_deadline: bool,
    /// The result of a call for this offset, at this time since the start.
    handler: fn(i64, Duration) -> Handled,
}

const EVEN: Case = Case {
    partitions: 1,
    records: 200,
    key: |offset| offset,
    order: Order::Key,
    metadata_bytes: 4096,
    is_output_down: false,
    has_retry_deadline: false,
    handler: |_, _| Ok(()),
};

fn retry_if(condition: bool) -> Handled {
    match condition {
        true => Err(RetryAfter::new("not yet", SECOND).into()),
        false => Ok(()),
    }
}

impl Case {
    fn check(&self) {
        for mode in &MODES[1..] {
            run(self.check_in(*mode));
        }
    }

    async fn check_in(&self, mode: Mode) {
        let builder = TestBroker::builder().offset_metadata_max_bytes(self.metadata_bytes);
        let (broker, began) = (cluster(builder, self.partitions, 0), Instant::now());
        for partition in 0..self.partitions {
            append(&broker, partition, (0..self.records).map(self.key), 1);
        }
        if self.is_output_down {
            broker.inject(Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce));
        }
        let builder = member(&broker).set("buffer.memory", &BUFFER_MEMORY.to_string());
        let processor = mode(builder.processor(["t"])).order(self.order);
        let (processor, handler) = (processor.concurrency(CONCURRENCY), self.handler);
        let processor = match self.has_retry_deadline {
            true => processor.retry_for(TROUBLE * 100),
            false => processor.max_attempts(1000),
        };
        let service = start_with(processor, move |record| async move {
            sleep(SECOND / 1000).await;
            handler(record.offset(), began.elapsed())?;
            Ok(vec![Output::to("out").key("k").value(vec![0; OUTPUT])])
        });
        let mut peak = 0;
        until(|| {
            peak = service.handle.metrics().held_bytes.max(peak);
            if began.elapsed() > TROUBLE {
                broker.clear_faults();
            }
            (0..self.partitions).all(|partition| committed(&broker, partition) == self.records)
        })
        .await;
        // The processor has half of `buffer.memory`. The calls that fill it and those that then
        // unblock a commit come on top.
        let limit = BUFFER_MEMORY / 2 + 2 * (CONCURRENCY * (OUTPUT + 1000)) as u64;
        assert!((BUFFER_MEMORY / 8..=limit).contains(&peak), "{peak}");
        let inputs = self.partitions as usize * self.records as usize;
        sleep(SECOND).await;
        assert_eq!(broker.records("out").unwrap().len(), inputs);
    }
}

#[test]
fn a_rare_key_does_not_exempt_the_backlog_of_a_frequent_one() {
    Case {
        key: |offset| if offset % 20 == 19 { offset } else { 0 },
        is_output_down: true,
        ..EVEN
    }
    .check();
}

sweep!(
    long,
    partitions_whose_share_is_smaller_than_an_output_do_not_each_exceed_it
);
fn partitions_whose_share_is_smaller_than_an_output_do_not_each_exceed_it(sweep: &Sweep) {
    for order in sweep.one_of([Order::Key, Order::Partition, Order::Unordered]) {
        Case {
            partitions: 100,
            records: 2,
            order,
            is_output_down: true,
            ..EVEN
        }
        .check();
    }
}

actor_kit::long_test!(retries_wait_for_memory_too);
fn retries_wait_for_memory_too() {
    Case {
        is_output_down: true,
        handler: |_, elapsed| retry_if(elapsed < TROUBLE / 2),
        ..EVEN
    }
    .check();
}

sweep!(outputs_that_wait_for_a_failing_record_do_not_keep_it_from_its_retry);
fn outputs_that_wait_for_a_failing_record_do_not_keep_it_from_its_retry(sweep: &Sweep) {
    for (partitions, records) in sweep.one_of([(1, 200), (50, 4)]) {
        Case {
            partitions,
            records,
            metadata_bytes: 0,
            handler: |offset, elapsed| retry_if(offset == 0 && elapsed < TROUBLE),
            ..EVEN
        }
        .check();
    }
}

#[test]
fn outputs_that_the_metadata_cannot_list_wait_for_each_failing_record_in_turn() {
    Case {
        metadata_bytes: 40,
        handler: |offset, elapsed| retry_if(offset % 2 == 0 && elapsed < TROUBLE),
        ..EVEN
    }
    .check();
}

/// The first record has no failure time, and that of the next failing one does not fit beside the
/// committed ranges.
#[test]
fn full_metadata_without_room_for_a_failure_time_causes_no_deadlock() {
    Case {
        metadata_bytes: 60,
        has_retry_deadline: true,
        handler: |offset, elapsed| match offset {
            0 if elapsed < TROUBLE / 2 => Err(Outage::new("down").into()),
            0 => Ok(()),
            _ => retry_if(offset % 2 == 0 && elapsed < TROUBLE),
        },
        ..EVEN
    }
    .check();
}

#[test]
fn an_outage_of_some_keys_does_not_hold_back_the_record_that_a_commit_needs() {
    Case {
        metadata_bytes: 0,
        handler: |offset, elapsed| match offset % 4 < 3 && elapsed < TROUBLE {
            true => Err(Outage::new("down").into()),
            false => Ok(()),
        },
        ..EVEN
    }
    .check();
}

#[test]
fn a_partition_continues_while_the_outputs_of_a_stuck_one_fill_the_memory() {
    run(async {
        let broker = versioned(2, 2, 0);
        append(&broker, 0, 0..200, 1);
        let builder = member(&broker).set("buffer.memory", &BUFFER_MEMORY.to_string());
        let processor = builder.processor(["t"]).exactly_once_in_order();
        let _service = start_with(processor.concurrency(CONCURRENCY), async |record| {
            hang_if((record.partition(), record.offset()) == (0, 0)).await?;
            Ok(vec![Output::to("out").key("k").value(vec![0; OUTPUT])])
        });
        sleep(TROUBLE).await;
        append(&broker, 1, 0..400, 1);
        sleep(SECOND * 5).await;
        assert_eq!((committed(&broker, 0), committed(&broker, 1)), (0, 400));
    });
}

#[test]
fn outputs_that_wait_for_a_frequent_key_do_not_limit_a_transaction_to_one_record() {
    for (mode, metadata_bytes) in [(MODES[2], 4096), (MODES[1], 0)] {
        run(async {
            let builder = TestBroker::builder().offset_metadata_max_bytes(metadata_bytes);
            let broker = cluster(builder, 1, 0);
            // The keys at the end run first, and their outputs fill the memory.
            let key = |offset| if offset < 100 { 0 } else { offset };
            append(&broker, 0, (0..130).map(key), 1);
            broker.inject(Fault::delay(SECOND).on(ApiKey::EndTxn));
            let builder = member(&broker).set("buffer.memory", &BUFFER_MEMORY.to_string());
            let processor = mode(builder.processor(["t"])).concurrency(16);
            let service = start_with(processor, async |_| {
                sleep(SECOND / 100).await;
                Ok(vec![Output::to("out").key("k").value(vec![0; OUTPUT])])
            });
            let mut peak = 0;
            until(|| {
                peak = service.handle.metrics().held_bytes.max(peak);
                committed(&broker, 0) == 130
            })
            .await;
            assert!(commits(&broker) <= 40, "{}", commits(&broker));
            assert!(
                peak <= BUFFER_MEMORY / 2 + 17 * (OUTPUT as u64 + 1000),
                "{peak}"
            );
        });
    }
}

/// Commits 1,000 inputs of 1 KB and three keys, which exceed the memory. Returns the number of
/// transactions, and their time.
async fn commit_backlog(interval: Duration, output: usize) -> (u32, Duration) {
    let (broker, began) = (versioned(2, 1, 0), Instant::now());
    for _ in 0..100 {
        append(&broker, 0, (0..10).map(|index| index % 3), 1_000);
    }
    let builder = member(&broker).set("buffer.memory", &BUFFER_MEMORY.to_string());
    let processor = builder.processor(["t"]).exactly_once();
    let processor = processor.commit_interval(interval).until_end();
    let service = start_with(processor, move |_| async move {
        sleep(SECOND / 50).await;
        Ok(vec![Output::to("out").key("k").value(vec![0; output])])
    });
    service.task.await.unwrap().unwrap();
    sleep(MARKERS).await;
    assert_eq!(committed(&broker, 0), 1_000);
    (commits(&broker) as u32, began.elapsed())
}

#[test]
fn waiting_inputs_that_fill_the_memory_do_not_shorten_the_commit_interval() {
    run(async {
        let (commits, time) = commit_backlog(SECOND / 4, 4).await;
        assert!(SECOND / 5 * commits <= time, "{commits} in {time:?}");
    });
}

#[test]
fn staged_records_that_fill_the_memory_do_not_wait_for_the_commit_interval() {
    for output in [4, 5_000] {
        run(async {
            // The calls of the most frequent key take 8 s.
            let (_, time) = commit_backlog(SECOND * 60, output).await;
            assert!(time < SECOND * 15, "{time:?}");
        });
    }
}
