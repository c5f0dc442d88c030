//! Ordinary mistakes, and habits from kcat and rpk, get the right advice without a long wait.

use std::io::{BufRead, BufReader, Write};
use std::time::Duration;

use test_broker::{ApiKey, ClosedPort, Fault, TestBroker};

use crate::broker::Broker;
use crate::process::{Ended, Program, output, run, words};

/// Asserts that each line is a usage error with this advice, and without clap's advice about `-G`
/// and `--`.
fn assert_advice(lines: &[&str], advice: &str) {
    let port = ClosedPort::bind().unwrap();
    for line in lines {
        let line = line.replace("HOST", &port.address().to_string());
        let ended = run(&Vec::from_iter(line.split(' ')));
        assert_eq!((ended.code, ended.text()), (Some(2), ""), "{line}");
        let stderr = &ended.stderr;
        assert!(stderr.contains(advice), "{line}: {stderr}");
        let misleads = stderr.contains("-G <GROUP>") || stderr.contains("as a value");
        assert!(!misleads, "{line}: {stderr}");
    }
}

fn run_piped(broker: &Broker, line: &str) -> Ended {
    let (program, mut stdin) = Program::start_piped(&words(broker, line));
    // The write fails if the program has already exited.
    let _ = stdin.write_all(b"hello\n");
    // The pipe stays open, as the stdin of a script may.
    program.ended()
}

#[test]
fn piped_input_without_a_mode_causes_a_note_and_is_not_written() {
    let broker = Broker::with_records("t", 1, 1);
    let ended = run_piped(&broker, "-t t -e");
    assert_eq!((ended.code, ended.text()), (Some(0), "0\n"));
    assert!(ended.stderr.contains("add -P"), "{ended:?}");
    assert_eq!(broker.records("t").unwrap().len(), 1);
    assert_advice(&["-t t -k key", "-t t -H a=b"], "or -P");
}

#[test]
fn a_script_that_selects_the_consumer_gets_no_note_about_stdin() {
    let builder = TestBroker::builder().topic("t", 1);
    let broker = Broker::start(builder.group_initial_rebalance_delay(Duration::ZERO));
    broker.fill("t", 0, 1);
    for line in [
        "consume -t t -e",
        "-C -t t -e",
        "-G g -o beginning -c 1 t",
        "-q -t t -e",
    ] {
        assert_eq!(run_piped(&broker, line).quiet(), b"0\n", "{line}");
    }
    // Here stdin is /dev/null, as under cron.
    assert_eq!(run(&words(&broker, "-t t -e")).quiet(), b"0\n");
}

#[test]
fn options_before_the_command_are_explained() {
    assert_advice(
        &["-b HOST topics", "-b HOST topics -t t --json"],
        "options follow the command: put 'topics' first",
    );
    assert_advice(
        &["-b HOST lag --all-groups", "-b HOST lag -g g"],
        "put 'lag' first",
    );
    assert_advice(&["-b HOST produce -t t -k a"], "put 'produce' first");
}

#[test]
fn a_topic_may_have_the_name_of_a_command() {
    let builder = TestBroker::builder().topic("topics", 1);
    let broker = Broker::start(builder.group_initial_rebalance_delay(Duration::ZERO));
    broker.fill("topics", 0, 1);
    for line in [
        "-t topics -e",
        "-o beginning -c 1 topics -G g",
        "consume -g h -e topics",
    ] {
        assert_eq!(output(&broker, line), "0\n", "{line}");
    }
}

#[test]
fn a_bare_topic_is_pointed_to_its_option() {
    assert_advice(
        &[
            "consume orders -b HOST",
            "consume topics -b HOST",
            "-b HOST orders",
            "consume orders --share-group g",
        ],
        "use '-t TOPIC'",
    );
    let mistyped = run(&["consume", "-t", "t", "-X", "sasl.password", "secret"]);
    assert!(!mistyped.stderr.contains("secret"), "{mistyped:?}");
}

#[test]
fn kcats_listing_is_pointed_to_topics() {
    assert_advice(
        &["-L -b HOST", "-b HOST -L -t t", "-Lb HOST"],
        "use 'consumer-app topics",
    );
    assert_advice(&["-Q -b HOST"], "unexpected argument '-Q'");
    assert_advice(&["consume --topik t"], "'--topic'");
}

#[test]
fn a_list_of_topics_is_pointed_to_repeating_the_option() {
    assert_advice(
        &[
            "consume -t a,b",
            "-C -t a,b",
            "topics -t a,b",
            "check -t a,b",
        ],
        "repeat -t",
    );
}

#[test]
fn consume_accepts_json_like_the_other_commands() {
    let broker = Broker::with_records("t", 1, 1);
    let short = run(&words(&broker, "consume -t t -e --json"));
    assert_eq!(short.json()[0]["value"], "0");
    assert_eq!(
        short.text(),
        output(&broker, "consume -t t -e --output json")
    );
    assert_advice(
        &["-t t --json -J", "-t t --json --output count"],
        "cannot be used with",
    );
}

#[test]
fn the_timeout_ends_the_wait_for_a_refused_port() {
    let port = ClosedPort::bind().unwrap();
    let address = port.address().to_string();
    for command in [
        "topics",
        "consume -t t",
        "consume -t t -g g",
        "consume -t t --share-group g",
    ] {
        let line = format!("{command} -b {address} --timeout-ms 50");
        let ended = run(&Vec::from_iter(line.split(' ')));
        assert_eq!((ended.code, ended.text()), (Some(1), ""), "{line}");
        let last = ended.stderr.lines().last().unwrap();
        assert!(last.contains("in 50ms (--timeout-ms)"), "{line}: {last}");
        assert!(last.contains("refused"), "{line}: {last}");
    }
    let help = run(&["topics", "-h"]);
    assert!(help.text().contains("[default: 5000]"), "{help:?}");
}

#[test]
fn a_short_timeout_does_not_fail_a_slow_cluster() {
    let broker = Broker::with_topic("t", 1);
    broker.inject(Fault::delay(Duration::from_millis(100)).on(ApiKey::Metadata));
    let port = ClosedPort::bind().unwrap();
    for command in ["topics", "consume -t t"] {
        let servers = format!("{},{}", port.address(), broker.address);
        let line = format!("{command} -b {servers} --timeout-ms 1");
        let ended = run(&Vec::from_iter(line.split(' ')));
        assert_eq!(ended.code, Some(0), "{line}: {}", ended.stderr);
    }
}

#[test]
fn a_member_that_commits_warns_about_head() {
    let builder = TestBroker::builder().topic("t", 1);
    let broker = Broker::start(builder.group_initial_rebalance_delay(Duration::ZERO));
    broker.fill("t", 0, 5);
    for (options, commits) in [
        ("-g a", true),
        ("-g b -c 100", true),
        ("-G c", true),
        ("-g d -X enable.auto.commit=false", false),
    ] {
        let line = format!("-t t -X auto.offset.reset=earliest -X fetch.max.wait.ms=50 {options}");
        let (program, stdout) = Program::start_unread(&words(&broker, &line), &[]);
        let first = BufReader::new(stdout).lines().next();
        assert_eq!(first.unwrap().unwrap(), "0");
        let ended = program.ended();
        assert_eq!(ended.code, Some(0), "{line}: {}", ended.stderr);
        let warns = ended.stderr.contains("--max-records, not with head");
        assert_eq!(warns, commits, "{line}: {}", ended.stderr);
    }
    let help = run(&["consume", "--help"]);
    assert_eq!(help.text().matches("not with head").count(), 3, "{help:?}");
}
