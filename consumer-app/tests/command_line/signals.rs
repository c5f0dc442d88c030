//! Ctrl-C and SIGTERM.

use std::io::Read;

use nix::sys::signal::Signal;
use test_broker::{ApiKey, RequestRecord, TestBroker};

use crate::broker::Broker;
use crate::process::Program;

/// Returns the arguments for `consume`. The long poll is short because the request that closes a
/// fetch session queues behind it, and the client waits only briefly for that request.
fn consume(broker: &Broker) -> Vec<&str> {
    let words = ["consume", "-b", &broker.address, "-t", "t", "--from"];
    [
        &words,
        ["beginning", "-X", "fetch.max.wait.ms=50"].as_slice(),
    ]
    .concat()
}

#[test]
fn a_signal_closes_the_fetch_sessions_and_a_restart_reads_again() {
    let broker = Broker::start(TestBroker::builder().nodes(2).topic("t", 4));
    for partition in 0..4 {
        broker.fill("t", partition, 10);
    }
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        let program = Program::start(&consume(&broker));
        program.wait_for_lines(40);
        let opened = broker.counters().fetch_sessions;
        assert!(opened > 0, "{:?}", broker.counters());
        program.signal(signal);
        let ended = program.ended();
        assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
        assert_eq!(ended.lines().len(), 40);
        broker.wait_for_no_session();
    }
}

#[test]
fn a_signal_exits_cleanly_in_every_startup_phase() {
    type Predicate = fn(&RequestRecord) -> bool;
    let moments: [Predicate; 4] = [
        |_| true,
        |request| request.api_key == ApiKey::Metadata,
        |request| request.api_key == ApiKey::ListOffsets,
        |request| request.api_key == ApiKey::Fetch,
    ];
    for _ in 0..5 {
        for moment in moments {
            // A shared broker could record the previous program's last request as this program's
            // first.
            let broker = Broker::with_topic("t", 2);
            let program = Program::start(&consume(&broker));
            broker.wait_for_request(moment);
            program.signal(Signal::SIGINT);
            let ended = program.ended();
            assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
            // Only connections are checked, because the client cannot close a session whose id it
            // has not received yet.
            broker.wait_for_no_connection();
        }
    }
}

#[test]
fn a_signal_exits_cleanly_while_no_broker_is_reachable() {
    let program = Program::start(&["consume", "-b", "127.0.0.1:1", "-t", "t"]);
    program.wait_for_stderr("cannot connect");
    program.signal(Signal::SIGTERM);
    assert_eq!(program.ended().code, Some(0));
}

#[test]
fn a_frozen_broker_does_not_block_the_exit() {
    let broker = Broker::with_records("t", 1, 1);
    let program = Program::start(&consume(&broker));
    program.wait_for_lines(1);
    broker.freeze_node(1).unwrap();
    program.signal(Signal::SIGINT);
    let ended = program.ended();
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    assert_eq!(ended.lines(), ["0"]);
}

#[test]
fn a_second_signal_exits_while_stdout_is_blocked() {
    let broker = Broker::with_topic("t", 1);
    // The topic holds more bytes than any pipe buffer.
    for _ in 0..100 {
        broker.produce("t", 0, [vec![b'x'; 100_000]]).unwrap();
    }
    let (program, mut stdout) = Program::start_unread(&consume(&broker), &[]);
    // The program has started writing, and blocks once the pipe is full.
    let mut piece = [0; 1000];
    stdout.read_exact(&mut piece).unwrap();
    program.signal(Signal::SIGINT);
    program.signal(Signal::SIGTERM);
    // The two signals above are of different kinds because identical pending signals are merged.
    let ended = program.ended();
    assert_eq!(ended.code, Some(130), "{}", ended.stderr);
    drop(stdout);
}

#[test]
fn an_interrupt_before_max_records_is_a_failure() {
    let broker = Broker::with_records("t", 1, 5);
    let words = [consume(&broker).as_slice(), &["--max-records", "6"]].concat();
    let program = Program::start(&words);
    program.wait_for_lines(5);
    program.signal(Signal::SIGINT);
    let ended = program.ended();
    assert_eq!(ended.code, Some(1));
    assert_eq!(ended.stderr, "consumer-app: interrupted before the end\n");
    assert_eq!(ended.lines(), ["0", "1", "2", "3", "4"]);
}
