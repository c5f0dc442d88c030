//! `consume --share-group` and `perf --share-group`.

use std::time::Duration;

use nix::sys::signal::Signal;
use test_broker::{
    ApiKey, Builder, Fault, ShareGroupConfig, ShareOffsetReset, ShareRecordState, TestBroker,
};

use crate::broker::Broker;
use crate::process::{Program, run, words};

fn filled(builder: Builder, count: usize) -> Broker {
    let broker = Broker::start(builder.topic("t", 1));
    broker.configure_share_group(
        "g",
        ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest),
    );
    broker.fill("t", 0, count);
    broker
}

fn accepted(broker: &Broker) -> Vec<i64> {
    broker
        .share_progress("g", "t", 0)
        .unwrap()
        .offsets(ShareRecordState::Accepted)
}

#[test]
fn exactly_the_printed_records_are_accepted() {
    // Version 1 acquires the whole batch each time, so more runs would exhaust the rest.
    for (version, runs) in [(1, 2), (2, 7)] {
        let broker = filled(
            TestBroker::builder().api_versions(ApiKey::ShareFetch, 1..=version),
            20,
        );
        for next in (0..runs).map(|run| run * 2) {
            let ended = run(&words(
                &broker,
                "consume -t t --share-group g --max-records 2",
            ));
            assert_eq!(
                (ended.code, ended.text()),
                (Some(0), &*format!("{next}\n{}\n", next + 1)),
                "{}",
                ended.stderr
            );
            assert_eq!(accepted(&broker), Vec::from_iter(0..next + 2));
        }
    }
}

#[test]
fn a_signal_accepts_the_printed_records() {
    let broker = filled(TestBroker::builder(), 3);
    let program = Program::start(&words(&broker, "consume -t t --share-group g"));
    program.wait_for_lines(3);
    program.signal(Signal::SIGTERM);
    assert_eq!(
        (program.ended().code, accepted(&broker)),
        (Some(0), vec![0, 1, 2])
    );
}

#[test]
fn a_record_that_cannot_be_printed_is_not_accepted() {
    let broker = filled(TestBroker::builder(), 0);
    broker.produce("t", 0, ["four", "x", "four"]).unwrap();
    let ended = run(&words(
        &broker,
        "consume -t t --share-group g -c 3 -s value=i",
    ));
    assert_eq!(
        (ended.code, ended.lines().len(), accepted(&broker)),
        (Some(1), 1, vec![0]),
        "{}",
        ended.stderr
    );
}

#[test]
fn perf_accepts_what_it_counts() {
    let broker = filled(TestBroker::builder(), 2000);
    let ended = run(&words(
        &broker,
        "perf -t t --share-group g --records 700 --passes 2 --json",
    ));
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert_eq!(ended.json()[1]["records"], 700);
    assert_eq!(accepted(&broker), Vec::from_iter(0..1400));
}

#[test]
fn options_that_need_offsets_are_usage_errors() {
    let broker = filled(TestBroker::builder(), 1);
    for option in [
        "--from beginning",
        "-e",
        "-p 0",
        "--group h",
        "-X isolation.level=read_committed",
    ] {
        assert_eq!(
            run(&words(
                &broker,
                &format!("consume -t t --share-group g {option}")
            ))
            .code,
            Some(2),
            "{option}"
        );
    }
}

#[test]
fn a_throttled_fetch_is_a_warning() {
    let broker = filled(TestBroker::builder(), 3);
    broker.inject(Fault::throttle(Duration::from_millis(10)).on(ApiKey::ShareFetch));
    let program = Program::start(&words(&broker, "consume -t t --share-group g"));
    program.wait_for_stderr("throttled a ShareFetch");
    program.signal(Signal::SIGTERM);
    assert_eq!(program.ended().code, Some(0));
}
