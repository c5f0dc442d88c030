//! Differential tests: with `-C` or `-G`, stdout equals that of Debian's kcat 1.7.1.

use std::process::Command;
use std::time::Duration;

use test_broker::{BatchBuilder, ProducerRecord, TestBroker};

use crate::broker::Broker;
use crate::process::{run, words};

/// Each topic has one partition with records, since the order across partitions is undefined.
fn cluster() -> Broker {
    let builder = TestBroker::builder()
        .nodes(2)
        .topic("t", 2)
        .topic("trimmed", 1)
        .topic("txn", 1);
    let broker = Broker::start(builder.group_initial_rebalance_delay(Duration::ZERO));
    let every_byte = Vec::from_iter((0..=u8::MAX).rev());
    let records = [
        ProducerRecord::new("abcdefghijkl")
            .key("key1")
            .header("a", "1")
            .null_header("n")
            .header("a", ""),
        ProducerRecord::tombstone("gone"),
        ProducerRecord::new("").key(""),
        ProducerRecord::new(every_byte.clone())
            .key(every_byte.clone())
            .header("x\0y", every_byte),
        ProducerRecord::new("\"é€😀\"\n\0after").header("", "a\0b"),
    ];
    for (record, time) in records.into_iter().zip([1000, 2000, 4000, 3000, 5000]) {
        broker.produce("t", 1, [record.timestamp(time)]).unwrap();
    }
    let append = |topic, partition, batch: BatchBuilder| {
        let end = broker.offsets(topic, partition).unwrap().log_end_offset;
        broker
            .append_raw(topic, partition, &batch.base_offset(end).build())
            .unwrap();
    };
    append(
        "t",
        1,
        BatchBuilder::new().timestamp(-1).record("no timestamp"),
    );
    append(
        "t",
        1,
        BatchBuilder::new()
            .log_append_time(6000)
            .record("log append time"),
    );
    broker.fill("trimmed", 0, 10);
    broker.delete_records("trimmed", 0, 5).unwrap();
    for (id, commit) in [(1, Some(false)), (2, Some(true)), (3, None)] {
        append(
            "txn",
            0,
            BatchBuilder::new()
                .producer(id, 0, 0)
                .transactional()
                .record(ProducerRecord::new(id.to_string())),
        );
        if let Some(commit) = commit {
            append("txn", 0, BatchBuilder::end_transaction(id, 0, commit));
        }
    }
    broker
}

/// Runs the lines in order. `GROUP` stands for a group of each program's own.
fn compare(prefix: &str, lines: &[&str]) {
    let broker = cluster();
    let (mut differences, mut printed) = (Vec::new(), 0);
    for line in lines {
        let line = format!("{prefix} {line} -X fetch.wait.max.ms=10");
        let kcat = Command::new("timeout")
            .args(["60", "kcat"])
            .args(words(&broker, &line.replace("GROUP", "kcat")))
            .output()
            .unwrap();
        let ours = run(&words(&broker, &line.replace("GROUP", "ours")));
        printed += kcat.stdout.len();
        if (kcat.status.success(), &kcat.stdout) != (ours.code == Some(0), &ours.stdout) {
            differences.push(format!(
                "{line}\nkcat: {} {}\nours: {} {}",
                kcat.stdout.escape_ascii(),
                kcat.stderr.escape_ascii(),
                ours.stdout.escape_ascii(),
                ours.stderr
            ));
        }
    }
    assert!(
        printed > 0 && differences.is_empty(),
        "{}",
        differences.join("\n")
    );
}

#[test]
#[ignore = "needs kcat: .ci/full kcat"]
fn formats_match_kcat() {
    compare(
        "-C -t t -e",
        &[
            "-q",
            "-u",
            "-Z",
            "-K:",
            "-qZK\\t",
            "-D ---",
            "-K %p -D %o\\n",
            "-D \\x00",
            "-D \\x1e",
            "-D \\xff",
            "-D a -D b",
            "-D \\xzz",
            "-D \\x5cn\\x25o\\\\n",
            "-K \\x00",
            "-J -D \\xff",
            "-J",
            "-J -Z -K: -D |",
            "-J -f ;%s",
            "-J -s value=i",
            "-J -D a%ob",
            "-f %t,%p,%o,%T,%k,%K,%s,%S,%R,%h,%%\\r\\n",
            "-Z -K: -D ; -f %k=%s/%h",
            "-f \\\\\\q\\x41,\\x041,\\x41BC,\\65,\\0101,\\0x41,\\xz,é\\",
            "-f a\\0b%oc",
            "-f %z",
            "-f %",
            "-K: -s i",
            "-Z -K: -s key=I -s value=>bBhHcs$",
            "-s value=q",
            "-s value=Q",
            "-s value=<hi",
            "-K: -s value=b$",
            "-s value=qq",
            "-s z",
            "-s value=i -f %S:%s,",
        ],
    );
}

#[test]
#[ignore = "needs kcat: .ci/full kcat"]
fn positions_match_kcat() {
    compare(
        "-C -f %o,",
        &[
            "-t t -c 2",
            "-t t -e -c 0",
            "-t t -p 0 -e",
            "-t t -p 9 -e",
            "-t t -e -o beginning",
            "-t t -e -o end",
            "-t t -e -o 3",
            "-t t -p 1 -o 3 -c 1",
            "-t t -e -o 99",
            "-t t -e -o 99 -X auto.offset.reset=earliest",
            "-t t -e -o -2",
            "-t t -o-2 -c1",
            "-t t -e -o -99",
            "-t t -e -o -0",
            "-t t -e -X auto.offset.reset=latest",
            "-t t -e -o s@2000",
            "-t t -o s@2001 -c 2",
            "-t t -e -o s@99999",
            "-t t -p 1 -o e@4000",
            "-t t -p 1 -o s@1500 -o e@5000",
            "-t t -p 1 -o e@5000 -o 3",
            "-t t -e -o e@99999",
            "-t trimmed -e",
            "-t trimmed -e -o 2",
            "-t trimmed -e -o 2 -X auto.offset.reset=earliest",
            "-t txn -e",
            "-t txn -e -X isolation.level=read_uncommitted",
            "-t t -e -o stored",
            "-t t -p 1 -c 2 -o stored -X group.id=GROUP -X auto.offset.reset=earliest",
            "-t t -p 1 -e -o stored -X group.id=GROUP",
        ],
    );
}

#[test]
#[ignore = "needs kcat: .ci/full kcat"]
fn groups_match_kcat() {
    compare(
        "-G GROUP -f %t:%o,",
        &[
            "-o beginning -c 2 t",
            "-c 1 t",
            "-e t",
            "-e t",
            "-o beginning -c 1 t",
            "-o 4 -c 1 t",
            "-o -1 -e t",
            "-e trimmed",
            "-o beginning -c 3 ^tri",
            "-e t trimmed",
        ],
    );
}

#[test]
#[ignore = "needs kcat: .ci/full kcat"]
fn kcat_writes_the_records_that_produce_is_tested_for() {
    crate::produce::check_cases("kcat");
}
