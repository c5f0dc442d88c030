//! The `quickstart` subcommand.

use nix::sys::signal::Signal;

use crate::process::{Program, run};

#[test]
fn reads_back_its_records_and_suggests_next_commands() {
    for records in [1, 499, 12_345] {
        let ended = run(&["quickstart", "--records", &records.to_string()]);
        assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
        let lines = ended.lines();
        let words: Vec<Vec<_>> = lines
            .iter()
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(words[0], ["records", &records.to_string()]);
        assert_eq!(words[1], ["partitions", "6"]);
        assert_eq!(words[2], ["brokers", "2"]);
        assert_eq!(words[3][0], "seconds");
        assert!(words[3][1].parse::<f64>().unwrap() > 0.0);
        assert_eq!(lines[4], "checksum ok");
        // The suggested commands include the program's path, so they can be run as printed.
        let program = env!("CARGO_BIN_EXE_consumer-app");
        for command in ["broker", "consume"] {
            assert!(
                lines
                    .iter()
                    .any(|line| line.contains(&format!("{program} {command} "))),
                "{lines:?}"
            );
        }
    }
}

#[test]
fn a_closed_stdout_is_not_an_error() {
    let (program, stdout) = Program::start_unread(&["quickstart", "--records", "1000"], &[]);
    drop(stdout);
    let ended = program.ended();
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
}

#[test]
fn an_interrupt_before_the_checksum_is_verified_is_a_failure() {
    // Producing this many records takes seconds, so the signal arrives before the end.
    let words = ["quickstart", "--records", "20000000"];
    let program = Program::start_with(&words, &[("RUST_LOG", "info")]);
    program.wait_for_stderr("producing");
    program.signal(Signal::SIGINT);
    let ended = program.ended();
    assert_eq!(ended.code, Some(1));
    assert!(ended.stdout.is_empty());
    assert!(
        ended.stderr.ends_with("consumer-app: interrupted\n"),
        "{}",
        ended.stderr
    );
}
