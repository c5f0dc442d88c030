//! The options of kcat and the console consumer. `kcat.rs` compares the former with kcat itself.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::Command;
use std::time::Duration;

use test_broker::{ApiKey, BatchBuilder, Fault, ProducerRecord, ResponseError, TestBroker};

use crate::broker::Broker;
use crate::process::{Program, output, run, words};

/// Topic `t` has the values `a` to `e`, with timestamps 1000 to 5000.
fn filled() -> Broker {
    let builder = TestBroker::builder().topic("t", 1).topic("t2", 1);
    let broker = Broker::start(builder.group_initial_rebalance_delay(Duration::ZERO));
    let records = ["a", "b", "c", "d", "e"].into_iter().zip(1..);
    broker
        .produce(
            "t",
            0,
            records.map(|(value, second)| ProducerRecord::new(value).timestamp(second * 1000)),
        )
        .unwrap();
    broker
}

fn check(broker: &Broker, cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        assert_eq!(output(broker, line).replace('\n', ""), *expected, "{line}");
    }
}

#[test]
fn from_accepts_words_times_and_relative_offsets() {
    let broker = filled();
    broker.delete_records("t", 0, 1).unwrap();
    check(
        &broker,
        &[
            ("consume -t t --from earliest -c 1", "b"),
            ("consume -t t --from 1970-01-01T00:00:02.5Z -c 1", "c"),
            ("consume -t t --from 2100-01-01T00:00:00Z -e", ""),
            ("-t t -o s@3000 -o e@5000", "cd"),
            ("-t t -t t2 -o -2 -e", "de"),
            ("-t t -o -99 -c 1", "b"),
            ("-C -t t -c 1", "b"),
        ],
    );
}

#[test]
fn only_kcat_mode_overrides_committed_offsets_or_commits_without_joining() {
    check(
        &filled(),
        &[
            ("-t t -g g -o s@2000 -c 1", "b"),
            ("-t t -g g -o s@2000 -o e@4000", "c"),
            ("-t t -X group.id=g -o stored -e", "de"),
            ("-C -t t -X group.id=g -c 1", "a"),
            ("-C -t t -X group.id=g -o stored -c 1", "d"),
            ("-G g -c 1 -X enable.auto.commit=false t", "e"),
            ("-G g -c 1 t", "e"),
            ("-G g -o beginning -c 1 ^t$", "a"),
        ],
    );
}

#[test]
fn console_consumer_options_work() {
    let broker = filled();
    let open = BatchBuilder::new()
        .producer(1, 0, 0)
        .transactional()
        .record("open");
    broker.append_raw("t2", 0, &open.build()).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "isolation.level=read_uncommitted").unwrap();
    let path = file.path().display();
    check(
        &broker,
        &[
            ("--topic t --from-beginning --max-messages 2", "ab"),
            ("--topic t --partition 0 --offset 3 --max-messages 1", "d"),
            ("--topic t --timeout-ms 50", ""),
            ("--include [s-u] -e", "abcde"),
            (
                "--include t. --group g --from-beginning --max-messages 1 --isolation-level read_uncommitted",
                "open",
            ),
            ("--topic t2 -e --isolation-level read_uncommitted", "open"),
            (
                "--topic t2 -e --consumer-property isolation.level=read_uncommitted",
                "open",
            ),
            (&format!("--topic t2 -e --consumer.config {path}"), "open"),
            (
                &format!(
                    "-C --topic t2 -e --command-config {path} --isolation-level read_committed"
                ),
                "",
            ),
            ("-C -t t2 -e", ""),
        ],
    );
}

#[test]
fn kcat_conventions_apply_only_in_kcat_mode() {
    let broker = filled();
    broker
        .produce(
            "t2",
            0,
            [
                ProducerRecord::new(vec![0xfe, 0xff]),
                ProducerRecord::tombstone(""),
            ],
        )
        .unwrap();
    check(
        &broker,
        &[
            ("-t t2 -e -K % -D \\0 -s value=<h", "null%-2\0%null\0"),
            (
                "-t t2 -e -Z -f %k:%s:%S, -s value=H",
                "NULL:65279:2,:NULL:-1,",
            ),
            ("-C -t t2 -e -K : -D , -s h", ":-257,:,"),
            (
                "-C -t t -c 1 -J",
                r#"{"topic":"t","partition":0,"offset":0,"tstype":"create","ts":1000,"broker":1,"key":null,"payload":"a"}"#,
            ),
        ],
    );
    assert_eq!(run(&words(&broker, "-t t -q -e -o 99")).quiet(), b"");
}

#[test]
fn invalid_input_is_explained_and_commits_nothing() {
    let broker = filled();
    for (line, code, message) in [
        ("-t t -D \\q", 2, "a backslash must be followed"),
        ("-t t -f %é", 2, "% must be followed"),
        ("-t t -o stored", 2, "group.id"),
        ("-G g ^(", 2, "unclosed group"),
        ("--include x.*", 1, "no topic matches"),
        (
            "-t t -g g -o beginning -K : -s i",
            1,
            "t-0 at offset 0: the pack string of -s needs 4",
        ),
    ] {
        let ended = run(&words(&broker, line));
        assert_eq!((ended.code, ended.text()), (Some(code), ""), "{line}");
        assert!(ended.stderr.contains(message), "{line}: {}", ended.stderr);
    }
    assert_eq!(
        broker.committed("g", "t", 0).map_or(0, |next| next.offset),
        0
    );
}

#[test]
fn a_terminal_receives_escapes_and_a_pipe_the_exact_bytes() {
    let (broker, value) = (filled(), "\x1b[2J\u{9b}é\n");
    broker.produce("t2", 0, [value]).unwrap();
    let line = "consume -t t2 -e";
    assert_eq!(output(&broker, line), format!("{value}\n"));

    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_consumer-app"));
    assert!(
        command
            .args(words(&broker, line))
            .stdout(terminal.slave)
            .status()
            .unwrap()
            .success()
    );
    let shown = BufReader::new(File::from(terminal.master)).lines().next();
    assert_eq!(shown.unwrap().unwrap(), r"\x1b[2J\xc2\x9bé\n");
}

#[test]
fn bash_completes_an_option() {
    let script = r#"eval "$("$0" completions bash)"
        COMP_WORDS=(consumer-app lag --all) COMP_CWORD=2
        $(complete -p consumer-app | sed 's/.* -F //') --all lag
        echo "${COMPREPLY[@]}""#;
    let bash = Command::new("bash")
        .args(["-c", script, env!("CARGO_BIN_EXE_consumer-app")])
        .output()
        .unwrap();
    assert_eq!(bash.stdout, b"--all-groups\n", "{bash:?}");
}

#[test]
fn a_partition_that_returns_resumes_at_the_groups_offset() {
    let broker = filled();
    let line = "-G g -o beginning -X enable.auto.commit=false -X heartbeat.interval.ms=50 t";
    let program = Program::start(&words(&broker, line));
    program.wait_for_lines(5);
    broker.set_committed("g", "t", 0, 3).unwrap();
    broker.inject(
        Fault::error(ResponseError::RebalanceInProgress)
            .on(ApiKey::Heartbeat)
            .times(1),
    );
    assert_eq!(program.wait_for_lines(7)[5..], ["d", "e"]);
}

#[test]
fn attached_text_keeps_its_equals_sign() {
    let broker = Broker::with_topic("t", 1);
    let record = ProducerRecord::new("1").key("a");
    broker.produce("t", 0, [record]).unwrap();
    check(
        &broker,
        &[
            ("consume -C -t t -e -K=", "a=1"),
            ("-C -t t -eK=>", "a=>1"),
            ("consume -t t -e -D=", "1="),
            ("consume -C -t t -e -f=%s", "=1"),
            ("consume -C -t t -e -K =", "a=1"),
            ("consume -C -t t -e -f -K=", "-K="),
            ("consume -C -t t -e --format -K=", "-K="),
            ("consume -t=t -e --key-separator=:", "a:1"),
        ],
    );
}
