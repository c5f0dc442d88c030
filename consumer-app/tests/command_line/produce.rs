//! `produce`, with the records that Debian's kcat 1.7.1 writes for the same options and input.

use std::io::{Seek, Write};
use std::process::{Command, Output};

use nix::sys::signal::Signal;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use crate::broker::Broker;
use crate::process::{Program, output, words};

const PROGRAM: &str = env!("CARGO_BIN_EXE_consumer-app");

/// The options, the input, and each record as partition, key, value and headers. `FILE` stands for
/// the input's path.
#[rustfmt::skip]
const CASES: &[(&str, &[u8], &str)] = &[
    ("-p 1", b"a\r\n\r\n\n\nlast", r"1 - 'a\r'; 1 - '\r'; 1 - 'last'"),
    ("-p 0 -z lz4", b"\xef\xbb\xbf\0\xff\n", r"0 - '\xef\xbb\xbf\x00\xff'"),
    ("-p 0", b"", ""),
    ("-K=", b"7=a=b\n2=\n", "0 '7' 'a=b'; 1 '2' ''"),
    ("-p 0 -K :: -Z", b"k::\n::v\nnone\n", "0 'k' -; 0 - 'v'; 0 - 'none'"),
    ("-p 0 -K : -k fixed", b"k:v\nnone\n", "0 'k' 'v'; 0 'fixed' 'none'"),
    ("-p 0 -D ,; -c 2", b"a\n;b,;c,;d", r"0 - 'a\n;b'; 0 - 'c'"),
    ("-p 0 -H a=1=2 -H n", b"v", "0 - 'v' 'a' '1=2' 'n' -"),
    ("-p 0 FILE FILE", b"a\nb\n", r"0 - 'a\nb\n'; 0 - 'a\nb\n'"),
    ("-p 0 -l FILE", b"a\nb\n", "0 - 'a'; 0 - 'b'"),
    ("-p 0 -q -e -v -u -E", b"a\n", "0 - 'a'"),
    ("-p 0 -X transactional.id=x", b"a\nb\n", "0 - 'a'; 0 - 'b'"),
];

/// The options, and what they print for `TEE_INPUT`.
const TEE_CASES: &[(&str, &str)] = &[
    ("-T -K :", "k:ablast"),
    ("-T -c 1", "k:a"),
    ("-T -l FILE", "k:ablast"),
    ("-T FILE", ""),
];
const TEE_INPUT: &[u8] = b"k:a\n\nb\nlast";

/// Returns how the program has ended, and the topic's records.
fn produce(program: &str, options: &str, input: &[u8]) -> (Output, String) {
    let (broker, mut file) = (
        Broker::start(TestBroker::builder().topic("t", 6)),
        tempfile::NamedTempFile::new().unwrap(),
    );
    file.write_all(input).and_then(|()| file.rewind()).unwrap();
    let options = options.split(' ').map(|word| {
        if word == "FILE" {
            file.path().as_os_str()
        } else {
            word.as_ref()
        }
    });
    let ended = Command::new(program)
        .args(["-b", &broker.bootstrap_servers(), "-P", "-t", "t"])
        .args(options)
        .stdin(file.reopen().unwrap())
        .output()
        .unwrap();
    let mut records = Vec::new();
    for partition in 0..6 {
        broker.wait_for_markers("t", partition);
        for record in broker.partition_records("t", partition).unwrap() {
            let headers = record
                .headers()
                .iter()
                .flat_map(|header| [Some(header.key()), header.value()]);
            let fields = [record.key(), record.value()]
                .map(|field| field.map(|bytes| &bytes[..]))
                .into_iter()
                .chain(headers);
            records.push(fields.fold(partition.to_string(), |line, field| {
                field.map_or(format!("{line} -"), |bytes| {
                    format!("{line} '{}'", bytes.escape_ascii())
                })
            }));
        }
    }
    (ended, records.join("; "))
}

pub(crate) fn check_cases(program: &str) {
    for (options, input, expected) in CASES {
        let (ended, records) = produce(program, options, input);
        assert_eq!(
            (ended.status.code(), &*records),
            (Some(0), *expected),
            "{options}: {ended:?}"
        );
    }
    for (options, expected) in TEE_CASES {
        let (ended, _) = produce(program, options, TEE_INPUT);
        assert_eq!(
            String::from_utf8_lossy(&ended.stdout),
            *expected,
            "{options}"
        );
    }
}

#[test]
fn the_records_are_those_of_kcat() {
    check_cases(PROGRAM);
}

#[test]
fn a_failure_prints_both_counts_and_costs_no_other_record() {
    let input = [&b"a\n"[..], &[b'x'; 2_000], b"\nb"].concat();
    for (options, code, written, text) in [
        (
            "-p 0 -X max.request.size=1000",
            1,
            "0 - 'a'; 0 - 'b'",
            "not written: 1; with an unknown outcome: 0",
        ),
        ("-p 6 -X max.block.ms=500", 1, "", "not written: 3"),
        ("no-such-file", 1, "", "cannot read"),
        ("-X linger.ms=soon", 2, "", "linger.ms"),
    ] {
        let (ended, records) = produce(PROGRAM, options, &input);
        assert_eq!((ended.status.code(), &*records), (Some(code), written));
        assert!(
            String::from_utf8_lossy(&ended.stderr).contains(text),
            "{ended:?}"
        );
    }
}

#[test]
fn a_rejected_record_is_reported_with_its_line_while_the_pipe_is_open() {
    let broker = Broker::with_topic("t", 1);
    broker.inject(
        Fault::error(ResponseError::InvalidRecord)
            .on(ApiKey::Produce)
            .times(1),
    );
    let (program, mut stdin) = Program::start_piped(&words(&broker, "produce -t t"));
    stdin.write_all(b"\nrejected\n").unwrap();
    program.wait_for_stderr("stdin:2: a record for t was not written");
    stdin.write_all(b"written\n").unwrap();
    drop(stdin);
    let ended = program.ended();
    assert_eq!(
        (ended.code, broker.records("t").unwrap().len()),
        (Some(1), 1)
    );
    assert!(
        ended
            .stderr
            .contains("not written: 1; with an unknown outcome: 0"),
        "{ended:?}"
    );
}

#[test]
fn a_full_buffer_delays_the_input_and_skips_no_line() {
    let lines = Vec::from_iter((0..100).map(|number| format!("{number:01000}")));
    let options = "-p 0 -X queue.buffering.max.kbytes=16 -X max.block.ms=0 -X linger.ms=10";
    let (ended, records) = produce(PROGRAM, options, lines.join("\n").as_bytes());
    assert_eq!(ended.status.code(), Some(0), "{ended:?}");
    assert!(
        records
            .split("; ")
            .eq(lines.iter().map(|line| format!("0 - '{line}'")))
    );
}

#[test]
fn tee_keeps_the_delimiters_unless_kcat_is_imitated() {
    let broker = Broker::with_topic("t", 1);
    let (program, mut stdin) = Program::start_piped(&words(&broker, "produce -t t -T"));
    stdin.write_all(b"a\nb\n").unwrap();
    assert_eq!(program.wait_for_lines(2), ["a", "b"]);
}

#[test]
fn the_verbosity_selects_the_results_that_are_printed() {
    for (options, lines, part) in [
        ("-p 0 -v", 0, ""),
        ("-p 0 -vv", 2, "stdin:2: written to partition 0 at offset 1"),
        ("-X max.request.size=1", 3, "stdin:2: a record for t"),
        ("-X max.request.size=1 -q", 1, "records not written: 2"),
    ] {
        let stderr = String::from_utf8(produce(PROGRAM, options, b"a\nb").0.stderr).unwrap();
        assert!(
            stderr.lines().count() == lines && stderr.contains(part),
            "{options}: {stderr}"
        );
    }
}

#[test]
fn a_transaction_commits_only_at_the_end_of_an_input_without_failures() {
    let broker = Broker::with_topic("t", 1);
    let start = |text: &str| {
        let line = "produce -t t -X transactional.id=x -X max.request.size=1000";
        let (program, mut stdin) = Program::start_piped(&words(&broker, line));
        stdin.write_all(text.as_bytes()).unwrap();
        (program, stdin)
    };
    let (program, _stdin) = start("interrupted\n");
    broker.wait_for_request(|request| request.api_key == ApiKey::Produce);
    program.signal(Signal::SIGTERM);
    assert_eq!(program.ended().code, Some(1));

    let (program, _stdin) = start(&format!("aborted\n{:02000}\n", 0));
    let ended = program.ended();
    assert_eq!(ended.code, Some(1));
    assert!(
        ended.stderr.contains("no record was committed: stdin:2"),
        "{ended:?}"
    );

    let (program, stdin) = start("committed\n");
    drop(stdin);
    program.ended().quiet();
    broker.wait_for_markers("t", 0);
    assert_eq!(
        output(&broker, "-C -t t -e -X isolation.level=read_committed"),
        "committed\n"
    );
}
