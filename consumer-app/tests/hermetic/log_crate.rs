//! An application that has a `log` logger at INFO, and no `tracing` subscriber.

use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use consumer_app::ConsumerConfig;
use consumer_app::processor::{BoxError, Delivery, Output};
use test_broker::TestBroker;

use crate::support::{broker_with, builder, run};

/// Set in the process that runs a single test.
const IS_ALONE: &str = "LOG_TEST_IS_ALONE";

static LINES: Lines = Lines(Mutex::new(Vec::new()));

struct Lines(Mutex<Vec<String>>);

impl Lines {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

impl log::Log for Lines {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let line = format!("{} {}", record.level(), record.args());
        self.0.lock().unwrap().push(line);
    }

    fn flush(&self) {}
}

/// Runs the calling test again in a process of its own, and `test` there. A logger is global, and
/// receives nothing once another test has set a subscriber.
fn with_logger(test: impl Future<Output = ()>) {
    if std::env::var_os(IS_ALONE).is_some() {
        log::set_logger(&LINES).unwrap();
        log::set_max_level(log::LevelFilter::Info);
        return run(test);
    }
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", thread.name().unwrap()])
        .env(IS_ALONE, "1")
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
}

async fn assert_missing_topic_is_logged(builder: consumer_app::ConsumerBuilder) {
    let builder = builder
        .group_id("g")
        .set("allow.auto.create.topics", "false");
    let mut consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["misspelt"]).await.unwrap();
    let records = consumer.poll(Duration::from_secs(5)).await.unwrap();
    assert!(records.is_empty());
    let lines = LINES.take();
    let names_topic = |line: &String| line.starts_with("WARN") && line.contains("misspelt");
    assert!(lines.iter().any(names_topic), "{lines:#?}");
}

#[test]
fn a_missing_topic_is_logged_within_seconds() {
    with_logger(async {
        assert_missing_topic_is_logged(builder(&broker_with(&[0]))).await;
    });
}

#[test]
fn the_logger_still_receives_events_after_a_password_file_was_read_again() {
    with_logger(async {
        let broker = TestBroker::builder().sasl(["PLAIN"]);
        let broker = broker.start_in_memory().unwrap();
        broker.set_user("alice", "secret");
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("password"), "secret").unwrap();
        let directory = directory.path().to_str().unwrap().replace('\\', "/");
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\n\
             config.providers=directory\nsasl.password=${{directory:{directory}:password}}"
        );
        let config = ConsumerConfig::from_properties(&properties).unwrap();
        assert_missing_topic_is_logged(builder(&broker).config(&config)).await;
    });
}

#[test]
fn a_processor_logs_no_line_per_record() {
    async fn lines_for(records: usize) -> Vec<String> {
        let broker = broker_with(&[records]);
        broker.create_topic("out", 1).unwrap();
        let processor = builder(&broker).group_id("g").processor(["t"]).local();
        let transform = async |_: Delivery| Ok::<_, BoxError>([Output::to("out")]);
        processor
            .until_end()
            .run_transform(transform)
            .await
            .unwrap();
        assert_eq!(broker.records("out").unwrap().len(), records);
        LINES.take()
    }

    with_logger(async {
        let for_one = lines_for(1).await;
        assert!(!for_one.is_empty());
        let for_many = lines_for(200).await;
        assert_eq!(for_many.len(), for_one.len(), "{for_many:#?}");
    });
}
