//! `--exit-at-end`: each partition ends where it ended at the start.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use test_broker::{
    ApiKey, BatchBuilder, Fault, ProducerRecord, RequestRecord, RequestSummary, TestBroker,
};

use crate::broker::Broker;
use crate::process::{Ended, Program, output, run, words};

/// The ListOffsets timestamps that select the end and the start of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// Runs `consume --exit-at-end --output json`, and returns each partition's offsets in the order
/// printed.
fn offsets(broker: &Broker, more: &[&str]) -> BTreeMap<i64, Vec<i64>> {
    let words = [
        "consume",
        "-b",
        &broker.address,
        "-t",
        "t",
        "-e",
        "--output",
        "json",
    ];
    by_partition(&run(&[&words, more].concat()))
}

fn by_partition(ended: &Ended) -> BTreeMap<i64, Vec<i64>> {
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let mut offsets: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for record in ended.json() {
        let number = |name: &str| record[name].as_i64().expect("a number");
        offsets
            .entry(number("partition"))
            .or_default()
            .push(number("offset"));
    }
    offsets
}

#[test]
fn prints_all_existing_records_and_exits_while_a_producer_runs() {
    let broker = Broker::start(TestBroker::builder().nodes(2).topic("t", 4));
    broker.fill("t", 0, 1000);
    broker.fill("t", 1, 2000);
    broker.fill("t", 3, 3000);
    let is_over = AtomicBool::new(false);
    let printed = thread::scope(|scope| {
        // Partition 0 grows as fast as possible, and partition 2 stays empty.
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                broker.fill("t", 0, 10);
                thread::yield_now();
            }
        });
        let printed = offsets(&broker, &[]);
        is_over.store(true, Ordering::Relaxed);
        printed
    });
    assert_eq!(printed.keys().copied().collect::<Vec<_>>(), [0, 1, 3]);
    for (&partition, offsets) in &printed {
        assert!(
            offsets.iter().copied().eq(0..offsets.len() as i64),
            "partition {partition}"
        );
    }
    assert!(printed[&0].len() >= 1000);
    assert_eq!((printed[&1].len(), printed[&3].len()), (2000, 3000));
}

#[test]
fn records_produced_after_the_start_are_not_printed() {
    let broker = Broker::with_records("t", 1, 10);
    broker.inject(Fault::delay(Duration::from_secs(2)).on(ApiKey::Fetch));
    let words = ["consume", "-b", &broker.address, "-t", "t", "-e"];
    let program = Program::start(&words);
    // The program has the end offset once it has gone back to the earliest offset and fetches.
    broker.wait_for_requests(|requests| {
        let looked_up = |request: &RequestRecord, wanted| match &request.summary {
            RequestSummary::ListOffsets { partitions, .. } => {
                partitions.iter().any(|(_, _, time)| *time == wanted)
            }
            _ => false,
        };
        let mut in_order = requests.iter();
        in_order.any(|request| looked_up(request, LATEST))
            && in_order.any(|request| looked_up(request, EARLIEST))
            && in_order.any(|request| request.api_key == ApiKey::Fetch)
    });
    broker.fill("t", 0, 10);
    let ended = program.ended();
    let expected: String = (0..10).map(|value| format!("{value}\n")).collect();
    assert_eq!(ended.quiet(), expected.as_bytes());
}

#[test]
fn exits_when_the_partitions_are_empty() {
    let broker = Broker::with_topic("t", 3);
    assert_eq!(offsets(&broker, &[]), BTreeMap::new());
    broker.fill("t", 1, 10);
    broker.delete_records("t", 1, 10).unwrap();
    assert_eq!(offsets(&broker, &[]), BTreeMap::new());
    assert_eq!(offsets(&broker, &["--from", "latest"]), BTreeMap::new());
    assert_eq!(offsets(&broker, &["--from", "5"]), BTreeMap::new());
}

#[test]
fn exits_when_the_last_offsets_have_no_records() {
    let broker = Broker::with_topic("t", 5);
    for partition in 0..5 {
        broker
            .produce("t", partition, [("a", "1"), ("b", "2"), ("a", "3")])
            .unwrap();
    }
    // Compaction has removed the last records of this batch.
    let gap = BatchBuilder::new()
        .base_offset(3)
        .record("4")
        .last_offset_delta(9);
    broker.append_raw("t", 0, &gap.build()).unwrap();
    // This batch has no records left.
    let emptied = BatchBuilder::new()
        .base_offset(3)
        .last_offset_delta(4)
        .record_count(0);
    broker.append_raw("t", 1, &emptied.build()).unwrap();
    // This log ends with a transaction marker.
    broker
        .append_raw(
            "t",
            2,
            &BatchBuilder::end_transaction(7, 0, true)
                .base_offset(3)
                .build(),
        )
        .unwrap();
    // Whole batches are removed, so the last record lies well before the end offset.
    for partition in [3, 4] {
        broker.produce("t", partition, ["4", "5"]).unwrap();
        broker.produce("t", partition, ["6"]).unwrap();
        assert_eq!(broker.remove_batches("t", partition, &[3, 5]).unwrap(), 2);
        assert_eq!(broker.offsets("t", partition).unwrap().high_watermark, 6);
    }
    let printed = offsets(&broker, &[]);
    assert_eq!(printed[&0], [0, 1, 2, 3]);
    for partition in 1..5 {
        assert_eq!(printed[&partition], [0, 1, 2], "partition {partition}");
    }
}

#[test]
fn only_kcat_exits_at_an_open_transaction() {
    let broker = Broker::with_topic("t", 1);
    let of = |producer| BatchBuilder::new().producer(producer, 0, 0).transactional();
    for entry in [
        of(7).record("committed").build(),
        of(8).base_offset(1).record("aborted").build(),
        BatchBuilder::end_transaction(7, 0, true)
            .base_offset(2)
            .build(),
        BatchBuilder::end_transaction(8, 0, false)
            .base_offset(3)
            .build(),
        of(9).base_offset(4).record("open").build(),
    ] {
        broker.append_raw("t", 0, &entry).unwrap();
    }
    let all = offsets(&broker, &["-X", "isolation.level=read_uncommitted"]);
    assert_eq!(all[&0], [0, 1, 4]);
    assert_eq!(output(&broker, "-C -t t -e"), "committed\n");
    broker.set_committed("kcat", "t", 0, 4).unwrap();
    assert_eq!(output(&broker, "-G kcat t -e"), "");
    broker.set_committed("g", "t", 0, 0).unwrap();
    assert_eq!(run(&words(&broker, "lag -g g --json")).json()[0]["lag"], 5);

    let waiting = Program::start(&words(&broker, "consume -t t -e"));
    waiting.wait_for_lines(1);
    let commit = BatchBuilder::end_transaction(9, 0, true).base_offset(5);
    broker.append_raw("t", 0, &commit.build()).unwrap();
    assert_eq!(waiting.ended().lines(), ["committed", "open"]);
}

#[test]
fn a_new_group_prints_the_records_that_it_commits() {
    let broker = Broker::start(
        TestBroker::builder()
            .topic("t", 1)
            .group_initial_rebalance_delay(Duration::ZERO),
    );
    broker.fill("t", 0, 100);
    assert_eq!(
        output(&broker, "consume -t t -g g -c 100").lines().count(),
        100
    );
    assert_eq!(broker.committed("g", "t", 0).unwrap().offset, 100);
}

#[test]
fn from_and_auto_offset_reset_select_the_start_offset() {
    let broker = Broker::with_topic("t", 2);
    broker.fill("t", 0, 10);
    broker.fill("t", 1, 5);
    let from = |from| offsets(&broker, &["--from", from]);
    assert_eq!(from("7"), BTreeMap::from([(0, vec![7, 8, 9])]));
    assert_eq!(
        from("4"),
        BTreeMap::from([(0, (4..10).collect()), (1, vec![4])])
    );
    assert_eq!(from("latest"), BTreeMap::new());
    assert_eq!(from("beginning").values().map(Vec::len).sum::<usize>(), 15);
    // Without `--from`, `auto.offset.reset` from a file or a property applies.
    assert_eq!(
        offsets(&broker, &["-X", "auto.offset.reset=latest"]),
        BTreeMap::new()
    );
    let none = ["-X", "auto.offset.reset=none"];
    let words = ["consume", "-b", &broker.address, "-t", "t", "-e"];
    let ended = run(&[words.as_slice(), &none].concat());
    assert_eq!(ended.code, Some(2), "{}", ended.stderr);
    assert_eq!(
        offsets(
            &broker,
            &[none.as_slice(), &["--from", "beginning"]].concat()
        )
        .len(),
        2
    );
    // An offset below the log start offset selects the log start offset.
    broker.delete_records("t", 0, 6).unwrap();
    assert_eq!(
        from("3"),
        BTreeMap::from([(0, (6..10).collect()), (1, vec![3, 4])])
    );
}

#[test]
fn a_partition_is_no_longer_fetched_after_its_end() {
    let broker = Broker::start(TestBroker::builder().nodes(2).topic("t", 2));
    broker.fill("t", 0, 10);
    broker.fill("t", 1, 10);
    let hang = broker.leader("t", 1).unwrap().0.unwrap();
    let words = ["consume", "-b", &broker.address, "-t", "t", "-e"];
    broker.inject(Fault::silence().on(ApiKey::Fetch).node(hang));
    let program = Program::start(&words);
    assert_eq!(program.wait_for_lines(10).len(), 10);
    // This record completes the pending long poll, and no further Fetch may include the partition.
    broker
        .produce("t", 0, [ProducerRecord::new("late")])
        .unwrap();
    let waits = program.wait_for_stderr("waiting: ");
    assert!(waits.contains("t-1") && !waits.contains("t-0"), "{waits}");
    let fetched_past_end = broker.requests().into_iter().any(|request| {
        let fetch = request.fetch().cloned();
        let partitions = fetch.into_iter().flat_map(|fetch| fetch.partitions);
        let mut partition_0 = partitions.filter(|entry| entry.partition.partition() == 0);
        partition_0.any(|entry| entry.fetch_offset > 10)
    });
    assert!(!fetched_past_end, "{:?}", broker.requests());
}

#[test]
fn responses_without_records_do_not_end_a_partition() {
    let cases = [
        (
            Fault::throttle(Duration::from_millis(200)),
            "the broker throttles this client",
        ),
        // A broker responds like this when a read from tiered storage times out.
        (Fault::records(Vec::new()), "records exist"),
    ];
    let running = cases.map(|(fault, note)| {
        let broker = Broker::with_records("t", 1, 4);
        broker.inject(Fault::delay(Duration::from_millis(100)).on(ApiKey::Fetch));
        // The first response establishes the session and reports the high watermark.
        broker.inject(Fault::records(Vec::new()).on(ApiKey::Fetch));
        let words = ["consume", "-b", &broker.address, "-t", "t", "-e"];
        let program = Program::start(&words);
        broker.wait_for_request(|request| {
            request.fetch().is_some_and(|fetch| fetch.session_epoch > 0)
        });
        broker.inject(fault.on(ApiKey::Fetch));
        (broker, program, note)
    });
    for (broker, program, note) in running {
        program.wait_for_stderr(note);
        broker.clear_faults();
        let ended = program.ended();
        assert_eq!((ended.code, ended.lines().len()), (Some(0), 4), "{ended:?}");
    }
}

#[test]
fn a_group_member_prints_and_commits_up_to_the_end_at_its_start() {
    for protocol in ["group.protocol=classic", "group.protocol=consumer"] {
        let broker = Broker::with_records("t", 2, 3);
        let member = ["-g", "g", "-X", protocol];
        let held = broker.inject(Fault::close().on(ApiKey::Fetch));
        let words = ["consume", "-b", &broker.address, "-t", "t", "-e"];
        let program = Program::start(&[words.as_slice(), &member].concat());
        broker.wait_for_request(|request| request.fetch().is_some());
        broker.fill("t", 0, 2);
        broker.fill("t", 1, 1);
        broker.remove_fault(held);
        let ended = program.ended();
        assert_eq!(
            (ended.code, ended.text()),
            (Some(0), "0\n1\n2\n"),
            "{ended:?}"
        );
        let rest = BTreeMap::from([(0, vec![3, 4]), (1, vec![0])]);
        assert_eq!(offsets(&broker, &member), rest);
        assert_eq!(offsets(&broker, &member), BTreeMap::new());
    }
}

#[test]
fn a_log_that_shrinks_is_read_to_its_new_end() {
    let broker = Broker::with_topic("t", 1);
    broker.fill("t", 0, 2);
    broker.fill("t", 0, 2);
    let held = broker.inject(Fault::close().on(ApiKey::Fetch));
    // A group member fetches only after it has looked up the ends.
    let program = Program::start(&["consume", "-b", &broker.address, "-t", "t", "-e", "-g", "g"]);
    broker.wait_for_request(|request| request.fetch().is_some());
    broker.truncate("t", 0, 2).unwrap();
    broker.remove_fault(held);
    let ended = program.ended();
    assert_eq!((ended.code, ended.text()), (Some(0), "0\n1\n"));
    assert!(ended.stderr.contains("ends at 2, not 4"), "{ended:?}");
}

#[test]
fn a_member_exits_although_another_member_has_some_or_all_partitions() {
    for partitions in [1, 2] {
        let broker = Broker::with_topic("t", partitions);
        broker.fill("t", 0, 3);
        let member = ["-g", "g", "-X", "heartbeat.interval.ms=100"];
        // The range assignor gives partition 0 to the first member id.
        let words = [
            "consume",
            "-b",
            &broker.address,
            "-t",
            "t",
            "-o",
            "beginning",
            "-X",
            "client.id=a",
        ];
        let other = Program::start(&[words.as_slice(), &member].concat());
        other.wait_for_lines(3);
        assert_eq!(offsets(&broker, &member), BTreeMap::new());
    }
}
