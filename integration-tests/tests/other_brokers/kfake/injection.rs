//! Starts kfake with errors for a producer's requests, and runs each case with both clients.

use std::fs;
use std::sync::Mutex;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use consumer_app::ErrorCode;
use consumer_app::producer::Producer;
use integration_tests::Client;
use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation, JavaText, Rounds};
use kafka_protocol::messages::ApiKey;
use tokio::runtime;

use super::LIMIT;

/// The topic whose offsets the transactions commit.
pub(super) const INPUT: &str = "input";
const CLIENTS: [Client; 2] = [Client::Java, Client::Ours];
/// The trials mostly wait for backoffs and polls.
const THREADS: usize = 6;

/// What an error means for the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// The application does not see it.
    Retriable,
    /// Some records or one transaction fail, and the producer continues.
    Abortable,
    Fatal,
}

/// One error in the response to one request, and its class in each client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) api: ApiKey,
    pub(super) code: ErrorCode,
    pub(super) java: Class,
    pub(super) ours: Class,
}

impl Case {
    /// Whether the code says that another producer has taken the transactional id.
    pub(super) fn is_takeover(self) -> bool {
        self.code == ErrorCode::PRODUCER_FENCED
    }

    /// The name of the client's topic, group and transactional id.
    fn name(self, client: Client) -> String {
        format!("{:?}-{}-{client:?}", self.api, self.code.0)
    }

    /// The error hits the second request of its kind, which belongs to the second round. Only for
    /// InitProducerId does it hit the first.
    fn flags(self, client: Client) -> Vec<String> {
        let name = self.name(client);
        let flag = |api: ApiKey, skip: i32, count: i32| {
            format!(
                "-fault={name},{},{},{skip},{count}",
                api as i16, self.code.0
            )
        };
        if self.api == ApiKey::InitProducerId {
            return vec![flag(self.api, 0, 1)];
        }
        let mut flags = vec![flag(self.api, 1, 1)];
        if self.is_takeover() {
            // Kafka would also reject each attempt of the replaced producer to get a new epoch,
            // which an abort returns too in protocol version 2.
            flags.push(flag(ApiKey::EndTxn, 1, -1));
            flags.push(flag(ApiKey::InitProducerId, 1, -1));
        }
        flags
    }
}

/// Cases of one request that both clients classify alike.
pub(super) fn alike(api: ApiKey, class: Class, codes: &[ErrorCode]) -> Vec<Case> {
    different(api, class, class, codes)
}

pub(super) fn different(api: ApiKey, java: Class, ours: Class, codes: &[ErrorCode]) -> Vec<Case> {
    let case = |&code| Case {
        api,
        code,
        java,
        ours,
    };
    codes.iter().map(case).collect()
}

/// One case with one client.
pub(super) struct Trial<'a> {
    pub(super) kafka: &'a Cluster,
    pub(super) case: Case,
    pub(super) client: Client,
    /// The name of the topic, which has two partitions.
    pub(super) name: String,
}

/// Runs `write` for each case and client on a kfake that acts as this release of Kafka. It checks
/// the log, and returns the class that it has observed. The error lists all failed cases.
pub(super) fn run(
    release: &str,
    cases: &[Case],
    write: impl AsyncFn(&Trial<'_>) -> Result<Class> + Sync,
) -> Result<()> {
    let mut flags = vec![format!("-release={release}")];
    for case in cases {
        flags.extend(CLIENTS.into_iter().flat_map(|client| case.flags(client)));
    }
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let kafka = Cluster::builder().kfake(&flags).start()?;
    kafka.create_topic(INPUT, 3, 3, &[])?;
    let attempt = |case: Case, client| -> Result<()> {
        let trial = Trial {
            kafka: &kafka,
            case,
            client,
            name: case.name(client),
        };
        kafka.create_topic(&trial.name, 2, 3, &[])?;
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        trial.ensure_class(runtime.block_on(write(&trial))?)
    };
    let failures = Mutex::new(Vec::new());
    let attempt_all = |cases: &[Case]| {
        for &case in cases {
            for client in CLIENTS {
                if let Err(error) = attempt(case, client) {
                    let failure = format!("{client:?}, {case:?}: {error:#}");
                    // The test's result can come much later.
                    eprintln!("{failure}");
                    failures.lock().unwrap().push(failure);
                }
            }
        }
    };
    thread::scope(|scope| {
        for cases in cases.chunks(cases.len().div_ceil(THREADS)) {
            scope.spawn(|| attempt_all(cases));
        }
    });
    let failures = failures.into_inner()?;
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

impl Trial<'_> {
    /// Three rounds, whose records alternate between the partitions. The values ascend, and a batch
    /// holds four of them, so the second round has several batches in flight when the error occurs.
    pub(super) fn rounds(&self) -> Rounds {
        let first = match self.case.api {
            // A second partition could need a second request in the first round.
            ApiKey::AddPartitionsToTxn => 1,
            // Java never recovers if a partition's first batch fails and its second is appended.
            _ => 2,
        };
        let mut numbers = 0..;
        let mut rounds = Vec::new();
        for size in [first, 40, 2] {
            let numbered = (0..size).zip(&mut numbers);
            let records = numbered.map(|(at, number)| (at % 2, format!("{number:0100}")));
            rounds.push(records.collect());
        }
        let properties = [("batch.size", "512"), ("enable.idempotence", "true")];
        Rounds {
            topic: self.name.clone(),
            rounds,
            properties: properties.map(|(key, to)| (key.into(), to.into())).into(),
        }
    }

    pub(super) async fn producer(&self, rounds: &Rounds) -> Result<Producer> {
        let mut builder = Producer::builder().bootstrap_servers(self.kafka.bootstrap_servers());
        for (key, value) in &rounds.properties {
            builder = builder.set(key, value);
        }
        Ok(builder.build().await?)
    }

    /// The committed records as Java reads them, in the order of their partitions and offsets.
    pub(super) fn log(&self) -> Result<Vec<JavaText>> {
        let mut log = self.kafka.java_texts(ConsumeSpec {
            isolation: Isolation::ReadCommitted,
            // The consumer's close waits for its last fetch.
            properties: [("fetch.max.wait.ms".into(), "10".into())].into(),
            ..ConsumeSpec::new(&self.name)
        })?;
        log.sort_by_key(|record| (record.partition, record.offset));
        Ok(log)
    }

    fn ensure_class(&self, class: Class) -> Result<()> {
        let expected = match self.client {
            Client::Java => self.case.java,
            Client::Ours => self.case.ours,
        };
        ensure!(class == expected, "the error was {class:?}");
        // A retriable error has no visible effect, so only kfake can show that it has occurred.
        let log = self.kafka.kfake_log().context("no log")?;
        let line = format!("fault {} {}\n", self.name, self.case.api as i16);
        let begin = Instant::now();
        while !fs::read_to_string(log)?.contains(&line) {
            ensure!(begin.elapsed() < LIMIT, "no request has met the fault");
            sleep(Duration::from_millis(10));
        }
        Ok(())
    }
}
