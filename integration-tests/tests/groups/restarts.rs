//! The README's processor loses no record when it restarts after a change to its offsets or topics.
//! Java takes the same steps beside it.
//!
//! Each test runs under both group protocols, and prints the records that either client lost. The
//! processor must also stop without an error. Java runs a poll loop with automatic commits.
//!
//! | change | Java |
//! |---|---|
//! | the committed offset falls below the log start, with `auto.offset.reset=latest` | must lose none |
//! | the service idles for longer than `offsets.retention.minutes`, and is killed | must lose none |
//! | the topic is recreated behind a backlog of 100 MB | is only reported, because it keeps its position |
//! | one of two subscribed topics is deleted | must lose none |

use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::Client;
use integration_tests::kafka::{Cluster, Key, ProduceSpec, Value};

use super::service::Service;
use super::shared::{COOPERATIVE, RANGE};

/// The time that a service gets for a step that a faulty one never takes. The loss after the
/// restart then decides the test.
const PATIENCE: Duration = Duration::from_secs(30);

static KAFKA: LazyLock<Cluster> = LazyLock::new(|| start(&[]));

static SHORT_RETENTION: LazyLock<Cluster> = LazyLock::new(|| {
    start(&[
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.check.interval.ms", "1000"),
        ("group.consumer.min.session.timeout.ms", "6000"),
        ("group.consumer.session.timeout.ms", "6000"),
        ("group.consumer.min.heartbeat.interval.ms", "1000"),
        ("group.consumer.heartbeat.interval.ms", "1000"),
    ])
});

fn start(properties: &[(&str, &str)]) -> Cluster {
    let mut builder = Cluster::builder();
    for (key, value) in properties {
        builder = builder.property(key, value);
    }
    let kafka = builder.start().unwrap_or_else(|error| panic!("{error}"));
    kafka.create_topic("orders.dlq", 1, 1, &[]).unwrap();
    kafka
}

/// A name and the settings of a group protocol.
type Protocol = (&'static str, &'static [(&'static str, &'static str)]);

const EAGER: Protocol = ("range", &[("partition.assignment.strategy", RANGE)]);
const INCREMENTAL: Protocol = (
    "cooperative",
    &[("partition.assignment.strategy", COOPERATIVE)],
);
const KIP_848: Protocol = ("consumer", &[("group.protocol", "consumer")]);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Control {
    /// A loss by Java would show that the steps are at fault.
    LosesNothing,
    MayLose,
}

/// Runs `steps` for all protocols and both clients at once. They return the number of lost records.
fn compare(
    kafka: &'static Cluster,
    scenario: &str,
    protocols: &[Protocol],
    control: Control,
    steps: fn(&mut Service) -> Result<u64>,
) -> Result<()> {
    let mut failures = Vec::new();
    thread::scope(|scope| {
        let mut runs = Vec::new();
        for (protocol, settings) in protocols {
            for client in [Client::Ours, Client::Java] {
                let name = format!("{scenario}-{protocol}-{client:?}").to_lowercase();
                let group = name.clone();
                let run = move || {
                    steps(&mut Service::new(
                        kafka,
                        &group,
                        1,
                        client,
                        settings.to_vec(),
                    )?)
                };
                runs.push((name, client, scope.spawn(run)));
            }
        }
        for (name, client, run) in runs {
            let lost = run.join().expect("the steps do not panic");
            let report = match &lost {
                Ok(lost) => format!("{name}: {lost} records lost"),
                Err(error) => format!("{name}: {error:#}"),
            };
            println!("{report}");
            let may_lose = client == Client::Java && control == Control::MayLose;
            if !lost.is_ok_and(|lost| lost == 0 || may_lose) {
                failures.push(report);
            }
        }
    });
    ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

/// Starts a first run, which handles and commits `records` records.
fn commit_first(service: &mut Service, records: u64) -> Result<()> {
    service.produce("first", records)?;
    service.start("earliest", Duration::ZERO)?;
    service.wait_for("the first commit", Service::is_caught_up)
}

/// Runs the service to the end of its topic, and returns how many of the `records` with this label
/// no run has handled.
fn restart(service: &mut Service, reset: &str, label: &str, records: u64) -> Result<u64> {
    service.start(reset, Duration::ZERO)?;
    service.within(PATIENCE, |service| {
        Ok(service.handled(label) == records || service.is_caught_up()?)
    })?;
    service.stop()?;
    Ok(records - service.handled(label))
}

fn with_one_key(topic: &str, records: u64, size: u32) -> ProduceSpec {
    ProduceSpec {
        keys: vec![Key::Bytes(b"key".to_vec())],
        values: vec![Value::Text(size)],
        ..ProduceSpec::new(topic, records)
    }
}

#[test]
fn an_offset_reset_loses_nothing_that_is_produced_after_it() -> Result<()> {
    compare(
        &KAFKA,
        "reset",
        &[EAGER, KIP_848],
        Control::LosesNothing,
        |service| {
            commit_first(service, 5)?;
            service.stop()?;
            service.produce("skipped", 15)?;
            service.kafka.delete_records(&service.name, 0, 10)?;

            service.start("latest", Duration::ZERO)?;
            service.within(PATIENCE, Service::is_caught_up)?;
            service.stop()?;
            ensure!(service.handled("skipped") == 0, "the offset was not reset");

            service.produce("new", 3)?;
            restart(service, "latest", "new", 3)
        },
    )
}

#[test]
fn a_crash_after_idling_beyond_the_offset_retention_loses_nothing() -> Result<()> {
    let classic: Protocol = (
        "range",
        &[
            ("session.timeout.ms", "6000"),
            ("heartbeat.interval.ms", "1000"),
        ],
    );
    compare(
        &SHORT_RETENTION,
        "idle",
        &[classic, KIP_848],
        Control::LosesNothing,
        |service| {
            commit_first(service, 10)?;
            thread::sleep(Duration::from_secs(75));
            service.kill()?;
            service.produce("new", 3)?;
            service.wait_for_empty_group()?;
            // The sleep covers several retention checks.
            thread::sleep(Duration::from_secs(9));
            restart(service, "latest", "new", 3)
        },
    )
}

#[test]
fn a_topic_recreated_behind_a_backlog_loses_none_of_its_new_records() -> Result<()> {
    // Java keeps its position when the topic id changes.
    compare(
        &KAFKA,
        "successor",
        &[EAGER, KIP_848],
        Control::MayLose,
        |service| {
            service.produce_as("old", with_one_key(&service.name, 10_000, 10_000))?;
            service.start("earliest", Duration::from_millis(100))?;
            service.wait_for("old records", |service| Ok(service.handled("old") >= 50))?;

            service.kafka.delete_topic(&service.name)?;
            service.kafka.create_topic(&service.name, 1, 1, &[])?;
            service.produce_as("new", with_one_key(&service.name, 1_000, 100))?;
            thread::sleep(Duration::from_secs(20));
            service.stop()?;
            restart(service, "earliest", "new", 1_000)
        },
    )
}

#[test]
fn deleting_one_topic_loses_nothing_of_the_other_and_allows_a_clean_stop() -> Result<()> {
    let protocols = [EAGER, INCREMENTAL, KIP_848];
    compare(
        &KAFKA,
        "deletion",
        &protocols,
        Control::LosesNothing,
        |service| {
            let doomed = format!("{}-doomed", service.name);
            service.kafka.create_topic(&doomed, 1, 1, &[])?;
            service.topics.push(doomed.clone());
            service.produce("first", 10)?;
            service.start("earliest", Duration::from_millis(20))?;
            service.wait_for("the first commit", Service::is_caught_up)?;
            service.produce_as("doomed", with_one_key(&doomed, 1_000, 100))?;
            service.wait_for("records", |service| Ok(service.handled("doomed") > 0))?;

            service.kafka.delete_topic(&doomed)?;
            // The members notice the deletion, and begin to rebalance.
            thread::sleep(Duration::from_secs(5));
            service.produce("new", 10)?;
            let produced = Instant::now();
            let continues = service.within(PATIENCE, |service| Ok(service.handled("new") == 10))?;
            let wait = continues.then(|| produced.elapsed());
            println!(
                "{}: the other topic's records took {wait:.1?}",
                service.name
            );
            service.stop()?;

            service.produce("new", 3)?;
            restart(service, "latest", "new", 13)
        },
    )
}
