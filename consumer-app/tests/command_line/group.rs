//! `consume --group`, `perf --group` and `lag`.

use nix::sys::signal::Signal;
use test_broker::{ApiKey, ProducerRecord};

use crate::broker::Broker;
use crate::process::{Program, run};

fn filled() -> Broker {
    let broker = Broker::with_topic("t", 1);
    let records = ["a", "b", "c", "d", "e"].map(ProducerRecord::new);
    broker.produce("t", 0, records).unwrap();
    broker
}

fn consume<'a>(broker: &'a Broker, count: &'a str) -> [&'a str; 11] {
    [
        "consume",
        "-b",
        &broker.address,
        "-t",
        "t",
        "--group",
        "g",
        "--from",
        "beginning",
        "--max-records",
        count,
    ]
}

#[test]
fn exactly_the_printed_records_are_committed() {
    let broker = filled();
    let first = run(&consume(&broker, "2"));
    assert_eq!(
        (first.code, first.text()),
        (Some(0), "a\nb\n"),
        "{}",
        first.stderr
    );
    let lag = ["lag", "-b", &broker.address, "--group", "g"];
    assert_eq!(run(&lag).text(), "t-0: committed 2, end 5, lag 3\n");
    let second = run(&consume(&broker, "3"));
    assert_eq!((second.code, second.text()), (Some(0), "c\nd\ne\n"));
    let lag = ["lag", "-b", &broker.address, "--group", "g", "--json"];
    let lag = run(&lag);
    let expected = r#"{"topic":"t","partition":0,"committed":5,"end":5,"lag":0}"#;
    assert_eq!((lag.code, lag.text().trim()), (Some(0), expected));
}

#[test]
fn lag_fails_for_a_group_without_committed_offsets() {
    let broker = filled();
    let lag = run(&["lag", "-b", &broker.address, "--group", "g"]);
    assert_eq!(lag.code, Some(1));
    assert!(
        lag.stderr.contains("group g has no committed offsets"),
        "{}",
        lag.stderr
    );
}

#[test]
fn each_perf_pass_in_a_group_reads_the_same_records() {
    let broker = filled();
    let words = [
        "perf",
        "-b",
        &broker.address,
        "-t",
        "t",
        "--records",
        "5",
        "--passes",
        "2",
        "--group",
        "g",
        "--json",
    ];
    let ended = run(&words);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let records = ended
        .json()
        .into_iter()
        .map(|pass| pass["records"].as_u64());
    assert_eq!(records.collect::<Vec<_>>(), [Some(5), Some(5)]);
}

#[test]
fn a_numeric_from_with_a_group_is_a_usage_error() {
    let words = [
        "consume",
        "-b",
        "localhost:1",
        "-t",
        "t",
        "--group",
        "g",
        "--from",
        "7",
    ];
    let ended = run(&words);
    assert_eq!(ended.code, Some(2));
    assert!(ended.stderr.contains("--from"), "{}", ended.stderr);
}

#[test]
fn a_group_id_in_the_settings_causes_no_join_or_commit() {
    let broker = filled();
    assert_eq!(run(&consume(&broker, "2")).code, Some(0));
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("service.properties");
    let settings =
        "group.id=g\ngroup.instance.id=a\nenable.auto.commit=true\nsession.timeout.ms=9000";
    std::fs::write(&file, settings).unwrap();
    for source in [["-X", "group.id=g"], ["-F", file.to_str().unwrap()]] {
        let output = |words: &[&str]| {
            let ended = run(&[words, &["-b", &broker.address], &source].concat());
            assert_eq!(ended.code, Some(0), "{ended:?}");
            ended.text().to_owned()
        };
        broker.clear_requests();
        assert_eq!(
            output(&["consume", "-t", "t", "-o", "beginning", "-c", "1"]),
            "a\n"
        );
        assert_eq!(
            output(&["consume", "-t", "t", "-p", "0", "-e"]),
            "a\nb\nc\nd\ne\n"
        );
        assert!(output(&["perf", "-t", "t", "--records", "5"]).starts_with("5 records"));
        assert!(broker.requests_of(ApiKey::FindCoordinator).is_empty());
        assert_eq!(
            output(&["lag", "-g", "g"]),
            "t-0: committed 2, end 5, lag 3\n"
        );
        for api in [ApiKey::OffsetCommit, ApiKey::JoinGroup, ApiKey::LeaveGroup] {
            assert!(broker.requests_of(api).is_empty(), "{api:?}");
        }
    }
}

#[test]
fn a_member_commits_although_the_settings_turn_the_offset_store_off() {
    let broker = filled();
    let words = ["consume", "-b", &broker.address, "-t", "t", "-g", "g"];
    let more = ["-o", "beginning", "-X", "enable.auto.offset.store=false"];
    let program = Program::start(&[words.as_slice(), &more].concat());
    program.wait_for_lines(5);
    program.signal(Signal::SIGINT);
    assert_eq!(program.ended().code, Some(0));
    assert_eq!(
        broker.committed("g", "t", 0).map(|next| next.offset),
        Some(5)
    );
}
