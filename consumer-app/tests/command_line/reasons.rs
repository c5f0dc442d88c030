//! The messages that explain why the program prints no records, or why it failed.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use nix::sys::signal::Signal;
use test_broker::{ApiKey, ClosedPort, Fault, ResponseError, TestBroker};

use crate::broker::Broker;
use crate::process::{Program, run};

/// Starts a server that is not a Kafka broker, and returns its address. It sends `response` after
/// the first bytes of each connection, or stays silent if `response` is empty.
fn server(response: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    thread::spawn(move || {
        // These connections stay open, so that the client keeps waiting.
        let mut silent: Vec<TcpStream> = Vec::new();
        for stream in listener.incoming().map_while(Result::ok) {
            let mut stream = stream;
            let mut request = [0; 1024];
            if !response.is_empty() && stream.read(&mut request).is_ok() {
                let _ = stream.write_all(response);
            } else {
                silent.push(stream);
            }
        }
    });
    address
}

const HTTP: &[u8] = b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";
/// The fatal alert with which a TLS server rejects bytes that are not a handshake.
const TLS_ALERT: &[u8] = &[21, 3, 3, 0, 2, 2, 22];

#[test]
fn each_cause_of_waiting_has_a_distinct_message() {
    let broker = Broker::start(
        TestBroker::builder()
            .nodes(2)
            .topic("empty", 1)
            .topic("leaderless", 1)
            .topic("t", 2),
    );
    broker.remove_leader("leaderless", 0).unwrap();
    // The leader of partition 1 is frozen, and the other node serves as the bootstrap server.
    let led = broker.leader("t", 1).unwrap().0.unwrap();
    let other = 3 - led;
    let healthy = broker
        .address
        .split(',')
        .nth(usize::try_from(other - 1).unwrap())
        .unwrap()
        .to_owned();
    broker.freeze_node(led).unwrap();
    let port = ClosedPort::bind().unwrap();
    let closed = port.address().to_string();
    let mute = server(b"");
    let cases = [
        (closed.as_str(), "t", "Connection refused"),
        (&mute, "t", "did not complete"),
        ("no-such-host.invalid:9092", "t", "does not resolve"),
        (
            &healthy,
            "empty",
            "waiting at the end: no new records in empty-0 at offset 0",
        ),
        (&healthy, "leaderless", "LEADER_NOT_AVAILABLE"),
        (&healthy, "t", "waiting: no position yet for t-1"),
    ];
    let programs: Vec<_> = cases
        .iter()
        .map(|&(server, topic, part)| {
            let words = ["consume", "-b", server, "-t", topic];
            (Program::start(&words), part)
        })
        .collect();
    let mut lines = BTreeSet::new();
    for (program, part) in programs {
        lines.insert(program.wait_for_stderr(part));
        // Without `--exit-at-end`, the program keeps retrying until it is interrupted.
        program.signal(Signal::SIGINT);
        let ended = program.ended();
        assert!(ended.stdout.is_empty());
        // The program logs each cause once, not once per attempt.
        assert!(ended.stderr.lines().count() <= 4, "{}", ended.stderr);
    }
    assert_eq!(lines.len(), cases.len(), "{lines:#?}");
}

#[test]
fn a_permanent_error_exits_with_its_cause() {
    let broker = Broker::start(
        TestBroker::builder()
            .topic("secret", 1)
            .topic("t", 1)
            .auto_create_topics(true),
    );
    broker.inject(
        Fault::error(ResponseError::TopicAuthorizationFailed)
            .on(ApiKey::Fetch)
            .topic("secret"),
    );
    let http = server(HTTP);
    let tls = server(TLS_ALERT);
    let cases = [
        (http.as_str(), "t", "is an HTTP server, not a Kafka broker"),
        (&tls, "t", "speaks TLS on this port"),
        (
            &broker.address,
            "nowhere",
            "topic nowhere: UNKNOWN_TOPIC_OR_PARTITION",
        ),
        (
            &broker.address,
            "secret",
            "secret-0: not authorized to read the topic",
        ),
    ];
    let programs: Vec<_> = cases
        .iter()
        .map(|&(server, topic, part)| {
            let words = ["consume", "-b", server, "-t", topic];
            (Program::start(&words), part)
        })
        .collect();
    for (program, part) in programs {
        let ended = program.ended();
        assert_eq!(ended.code, Some(1), "{}", ended.stderr);
        let last = ended.stderr.lines().last().expect("a reason");
        assert!(
            last.starts_with("consumer-app: ") && last.contains(part),
            "{}",
            ended.stderr
        );
        assert!(ended.stdout.is_empty());
    }
    // A mistyped name does not create a topic, although the broker allows auto-creation.
    assert!(broker.offsets("nowhere", 0).is_err());
}

#[test]
fn an_unreachable_cluster_fails_after_the_api_timeout() {
    let port = ClosedPort::bind().unwrap();
    let ended = run(&[
        "consume",
        "-b",
        &port.address().to_string(),
        "-t",
        "t",
        "-X",
        "default.api.timeout.ms=300",
    ]);
    assert_eq!(ended.code, Some(1), "{}", ended.stderr);
    assert!(ended.stdout.is_empty());
    let last = ended.stderr.lines().last().unwrap();
    assert!(
        last.contains("no broker is available") && last.contains("Connection refused"),
        "{last}"
    );
}

#[test]
fn each_unreachable_server_is_reported_once() {
    let ports = [(); 3].map(|()| ClosedPort::bind().unwrap());
    let addresses = ports.each_ref().map(|port| port.address().to_string());
    let servers = addresses.join(",");
    let words = [
        "consume",
        "-b",
        &servers,
        "-t",
        "t",
        "-X",
        "default.api.timeout.ms=2500",
    ];
    let ended = run(&words);
    assert_eq!(ended.code, Some(1), "{}", ended.stderr);
    assert!(
        (2..=5).contains(&ended.stderr.lines().count()),
        "{}",
        ended.stderr
    );
}

#[test]
fn an_unknown_partition_is_reported_with_the_valid_range() {
    let broker = Broker::with_topic("t", 3);
    let ended = run(&["consume", "-b", &broker.address, "-t", "t", "-p", "3"]);
    assert_eq!(ended.code, Some(1));
    assert_eq!(
        ended.stderr,
        "consumer-app: topic t has no partition 3; it has 0 to 2\n"
    );
}

#[test]
fn an_out_of_range_offset_is_reported_and_replaced_by_the_nearest() {
    let broker = Broker::with_topic("t", 2);
    broker.fill("t", 0, 10);
    broker.fill("t", 1, 10);
    broker.delete_records("t", 0, 7).unwrap();
    let words = ["consume", "-b", &broker.address, "-t", "t"];
    let program = Program::start(&[words.as_slice(), &["--from", "5"]].concat());
    assert_eq!(
        program.wait_for_stderr("offset 5"),
        "consumer-app: t-0: offset 5 no longer exists; reading from its beginning, 7"
    );
    let mut lines = program.wait_for_lines(8);
    lines.sort_unstable();
    assert_eq!(lines, ["5", "6", "7", "7", "8", "8", "9", "9"]);

    let program = Program::start(&[words.as_slice(), &["-p", "1", "--from", "1000"]].concat());
    assert_eq!(
        program.wait_for_stderr("offset 1000"),
        "consumer-app: t-1: offset 1000 does not exist yet; reading from its end, 10"
    );
    broker.produce("t", 1, ["new"]).unwrap();
    assert_eq!(program.wait_for_lines(1), ["new"]);
}

#[test]
fn a_corrupt_batch_fails_with_its_partition_and_offset() {
    let broker = Broker::with_topic("t", 1);
    broker.fill("t", 0, 3);
    broker.fill("t", 0, 3);
    // Reading from offset 3 fetches only the second batch, so the fault corrupts one of its
    // records.
    broker.inject(Fault::flip_records(70, 0xff));
    let words = ["consume", "-b", &broker.address, "-t", "t", "--from", "3"];
    let ended = run(&words);
    assert_eq!(ended.code, Some(1), "{}", ended.stderr);
    assert!(
        ended
            .stderr
            .contains("t-0: cannot read the batch at offset 3"),
        "{}",
        ended.stderr
    );
}
