//! `check`: its output and exit codes. The hermetic suite covers the failure of each step.

use test_broker::{ClosedPort, TestBroker};

use crate::broker::Broker;
use crate::process::{Ended, run};

fn check(server: &str, options: &[&str]) -> Ended {
    run(&[&["check", "--timeout-ms", "30000", "-b", server], options].concat())
}

#[test]
fn a_healthy_cluster_passes_and_the_group_comes_from_the_settings() {
    let broker = Broker::with_topic("orders", 2);
    let ended = check(
        &broker.address,
        &["-t", "orders", "-X", "group.id=billing", "--json"],
    );
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    let findings = ended.json();
    let steps: Vec<_> = findings
        .iter()
        .filter_map(|finding| finding["step"].as_str())
        .collect();
    assert_eq!(
        steps.join(" "),
        "config dns tcp versions metadata dns tcp versions metadata access access"
    );
    assert!(findings.iter().all(|finding| finding["status"] == "ok"));
    assert_eq!(findings[10]["subject"], "group billing");
}

#[test]
fn output_topics_must_exist_and_be_writable() {
    let broker = Broker::with_topic("invoices", 2);
    let options = ["--output-topic", "invoices", "--output-topic", "dead"];
    let ended = check(&broker.address, &options);
    assert_eq!(ended.code, Some(1));
    let text = ended.text();
    assert!(
        text.contains("topic invoices\n  access    ok       WRITE allowed"),
        "{text}"
    );
    assert!(
        ended.stderr.contains("topic dead: access failed"),
        "{}",
        ended.stderr
    );
}

#[test]
fn an_output_topic_adds_the_keys_of_a_producer() {
    let broker = Broker::with_topic("t", 1);
    let check = |line: &str| check(&broker.address, &Vec::from_iter(line.split(' ')));
    let invalid = "-X message.timeout.ms=5s -X compression.type=brotli";
    assert_eq!(check(&format!("-t t {invalid}")).code, Some(0));
    let ended = check(&format!("--output-topic t {invalid}"));
    assert_eq!(ended.code, Some(2));
    for part in [
        "message.timeout.ms=\"5s\"",
        "compression.type=\"brotli\"",
        "WRITE allowed",
    ] {
        assert!(ended.text().contains(part), "{}", ended.text());
    }
    let ended = check("--output-topic t -X linger.ms=5 -X enable.idempotence=true");
    assert_eq!(ended.code, Some(0));
    assert!(!ended.text().contains("skipped"), "{}", ended.text());
}

#[test]
fn a_closed_port_fails_with_the_setting_to_correct() {
    let port = ClosedPort::bind().unwrap();
    let closed = port.address();
    let broker = Broker::start(TestBroker::builder());
    broker.advertise(1, "127.0.0.1", closed.port()).unwrap();
    for (server, setting) in [
        (&closed.to_string(), "bootstrap.servers"),
        (&broker.address, "advertised.listeners"),
    ] {
        let ended = check(server, &[]);
        assert_eq!(ended.code, Some(1));
        assert!(
            ended.text().contains("  TCP       failed"),
            "{}",
            ended.text()
        );
        assert!(ended.stderr.contains(setting), "{}", ended.stderr);
    }
}

#[test]
fn invalid_settings_fail_the_config_step_with_exit_code_2() {
    let broker = Broker::start(TestBroker::builder());
    for options in [["-X", "fetch.min.bytes=many"], ["-F", "missing.properties"]] {
        let ended = check(&broker.address, &options);
        assert_eq!(ended.code, Some(2));
        assert!(
            ended.text().starts_with("client\n  config    failed"),
            "{}",
            ended.text()
        );
    }
}
