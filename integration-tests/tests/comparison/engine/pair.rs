//! Drives Kafka and the test broker side by side.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use integration_tests::kafka::Cluster;
use kafka_protocol::messages::{FetchRequest, FetchResponse, ProduceRequest};
use test_broker::TestBroker;
use tokio::task::JoinHandle;

use super::compared::Compared;
use super::connection::{Connection, Received};
use super::fields::Fields;
use super::names::{Names, RECORD_AGE_MS, now_ms};
use super::report::Report;
use super::side::Side;
use crate::requests::{AT_ONCE_MS, Fetch, Produce};

const AT_ONCE: Duration = Duration::from_millis(AT_ONCE_MS.unsigned_abs() as u64);
/// A broker's timer may fire within the millisecond before its time.
const TIMER: Duration = Duration::from_millis(5);

/// A test broker and a Kafka cluster with the same node ids.
#[derive(Debug)]
pub(crate) struct Pair {
    pub(crate) real: Side,
    pub(crate) ours: Side,
    /// The test broker's handle, for operations that have no request.
    pub(crate) broker: TestBroker,
    pub(crate) kafka: &'static Cluster,
    /// The timestamp of the cases' records, in milliseconds since 1970.
    pub(crate) time: i64,
    /// The number of group ids and transactional ids generated so far.
    pub(super) ids_named: usize,
    report: Report,
}

/// The response of each broker, or `None` if it sent none.
#[derive(Debug)]
pub(crate) struct Responses<T> {
    pub(crate) real: Option<T>,
    pub(crate) ours: Option<T>,
}

/// A request that is in flight on both brokers, over dedicated connections.
pub(crate) struct Started<R: Compared> {
    case: String,
    version: i16,
    max_wait: Option<Duration>,
    real: JoinHandle<Result<Received<R::Response>>>,
    ours: JoinHandle<Result<Received<R::Response>>>,
}

impl Pair {
    pub(crate) fn new(kafka: &'static Cluster, broker: TestBroker, report: Report) -> Result<Self> {
        let nodes = broker.node_ids();
        let real: Result<BTreeMap<i32, SocketAddr>, _> = nodes
            .iter()
            .map(|node| kafka.address(*node).map(|address| (*node, address)))
            .collect();
        let servers = broker.bootstrap_servers();
        let ours: Result<Vec<SocketAddr>, _> = servers.split(',').map(str::parse).collect();
        Ok(Self {
            real: Side::new(real?),
            ours: Side::new(nodes.into_iter().zip(ours?).collect()),
            broker,
            kafka,
            time: now_ms()? - RECORD_AGE_MS,
            ids_named: 0,
            report,
        })
    }

    pub(crate) fn report(&self) -> &Report {
        &self.report
    }

    /// Sends a request to node 1 of both brokers and compares the responses.
    pub(crate) async fn compare<R: Compared>(
        &mut self,
        case: impl Display,
        version: i16,
        make: impl Fn(&Names) -> R,
    ) -> Result<Responses<R::Response>> {
        self.compare_at(1, case, version, make).await
    }

    /// Sends a request to `node` of both brokers and compares the responses.
    pub(crate) async fn compare_at<R: Compared>(
        &mut self,
        node: i32,
        case: impl Display,
        version: i16,
        make: impl Fn(&Names) -> R,
    ) -> Result<Responses<R::Response>> {
        let (real, ours) = (make(&self.real.names), make(&self.ours.names));
        let max_wait = real.max_wait();
        let (real, ours) = tokio::try_join!(
            self.real.call(node, &real, version),
            self.ours.call(node, &ours, version)
        )?;
        self.judge::<R>(&case.to_string(), version, max_wait, real, ours)
    }

    /// Compares two responses to the same request, including whether each broker waited until the
    /// deadline.
    pub(crate) fn judge<R: Compared>(
        &mut self,
        case: &str,
        version: i16,
        max_wait: Option<Duration>,
        real: Received<R::Response>,
        ours: Received<R::Response>,
    ) -> Result<Responses<R::Response>> {
        let max_wait = max_wait.filter(|wait| !wait.is_zero());
        let waited =
            |received: &Received<R::Response>| max_wait.map(|wait| received.took + TIMER >= wait);
        let fields = |received: &Received<R::Response>, names: &Names| {
            let mut fields = match &received.response {
                Ok(response) => {
                    R::fields(response, names).map(|path, value| names.normal(path, value))
                }
                Err(none) => {
                    let mut fields = Fields::default();
                    fields.push("(no response)", none.to_string());
                    fields
                }
            };
            if let Some(waited) = waited(received) {
                fields.push("(waited to the end)", waited.to_string());
            }
            fields
        };
        if waited(&real) == Some(false) && max_wait < Some(AT_ONCE) {
            self.report.wait_too_short(case, version);
        }
        let real_fields = fields(&real, &self.real.names);
        let ours_fields = fields(&ours, &self.ours.names);
        self.report
            .add(R::API, case, version, &real_fields, &ours_fields);
        Ok(Responses {
            real: real.response.ok(),
            ours: ours.response.ok(),
        })
    }

    /// Compares an observation about both brokers that is not a response.
    pub(crate) fn compare_fact<R: Compared>(
        &mut self,
        case: &str,
        version: i16,
        real: impl Display,
        ours: impl Display,
    ) {
        let fields = |fact: String| {
            let mut fields = Fields::default();
            fields.push("(fact)", fact);
            fields
        };
        let (real, ours) = (fields(real.to_string()), fields(ours.to_string()));
        self.report.add(R::API, case, version, &real, &ours);
    }

    /// Sends a request to `node` of both brokers, without waiting for the responses.
    pub(crate) async fn start<R: Compared + Send + 'static>(
        &self,
        node: i32,
        case: impl Display,
        version: i16,
        make: impl Fn(&Names) -> R,
    ) -> Result<Started<R>>
    where
        R::Response: Send + 'static,
    {
        let (real, ours) = (make(&self.real.names), make(&self.ours.names));
        Ok(Started {
            case: case.to_string(),
            version,
            max_wait: real.max_wait(),
            real: in_background(self.real.connect(node).await?, real, version).await?,
            ours: in_background(self.ours.connect(node).await?, ours, version).await?,
        })
    }

    /// Waits for the responses to a started request, and compares them.
    pub(crate) async fn finish<R: Compared>(
        &mut self,
        started: Started<R>,
    ) -> Result<Responses<R::Response>> {
        let (real, ours) = (started.real.await??, started.ours.await??);
        self.judge::<R>(&started.case, started.version, started.max_wait, real, ours)
    }

    pub(crate) async fn fetch(
        &mut self,
        case: impl Display,
        version: i16,
        fetch: &Fetch,
    ) -> Result<()> {
        self.fetch_at(1, case, version, fetch).await
    }

    pub(crate) async fn fetch_at(
        &mut self,
        node: i32,
        case: impl Display,
        version: i16,
        fetch: &Fetch,
    ) -> Result<()> {
        let request = |names: &Names| fetch.request(version, names);
        self.compare_at::<FetchRequest>(node, case, version, request)
            .await
            .map(drop)
    }

    pub(crate) async fn produce(
        &mut self,
        case: impl Display,
        version: i16,
        produce: &Produce,
    ) -> Result<()> {
        self.produce_at(1, case, version, produce).await
    }

    pub(crate) async fn produce_at(
        &mut self,
        node: i32,
        case: impl Display,
        version: i16,
        produce: &Produce,
    ) -> Result<()> {
        let request = |names: &Names| produce.request(version, names);
        self.compare_at::<ProduceRequest>(node, case, version, request)
            .await
            .map(drop)
    }

    /// Fetches with epoch 0, and stores the new session's id under the name `session`.
    pub(crate) async fn open_session(
        &mut self,
        session: &str,
        version: i16,
        fetch: &Fetch,
    ) -> Result<()> {
        let case = format!("open {session}");
        let fetch = fetch.clone().with_epoch(0);
        let request = |names: &Names| fetch.request(version, names);
        let responses = self.compare::<FetchRequest>(case, version, request).await?;
        let id = |response: Option<_>| {
            let response: FetchResponse = response.context("no response")?;
            anyhow::Ok(response.session_id)
        };
        self.real.names.set_session(session, id(responses.real)?);
        self.ours.names.set_session(session, id(responses.ours)?);
        Ok(())
    }
}

async fn in_background<R: Compared + Send + 'static>(
    mut connection: Connection,
    request: R,
    version: i16,
) -> Result<JoinHandle<Result<Received<R::Response>>>>
where
    R::Response: Send + 'static,
{
    connection.send(&request, version).await?;
    Ok(tokio::spawn(async move {
        connection.receive::<R>(version).await
    }))
}
