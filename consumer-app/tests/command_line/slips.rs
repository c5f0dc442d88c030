//! Ordinary mistakes, and habits from kcat and rpk, get the right advice without a long wait.

use std::io::Write;
use std::time::Duration;

use test_broker::TestBroker;

use crate::broker::Broker;
use crate::process::{Ended, Program, run, words};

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
