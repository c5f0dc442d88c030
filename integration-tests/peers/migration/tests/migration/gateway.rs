//! Sends the same requests to an axum service and to its port, and compares the responses and the
//! topics.
//!
//! `POST /orders` waits for its record's result, and `POST /audit` only enqueues. A consumer copies
//! each order to another topic, in upper case.

mod original;
mod ported;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use integration_tests::kafka::Cluster;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Headers;
use rdkafka::{Message, Offset, Timestamp, TopicPartitionList};
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

use crate::PATIENCE;
use crate::original::config;
use crate::services::Settings;

const ORDERS: &str = "orders";
const DERIVED: &str = "derived";
const AUDIT: &str = "audit";
const PARTITIONS: i32 = 7;

/// Each request's URI, body size and expected status.
const REQUESTS: &[(&str, usize, u16)] = &[
    ("/orders?key=alice", 1, 200),
    ("/orders?key=bob&tag=b&tag=a&tag=&tag", 2, 200),
    ("/orders?key=carol", 0, 200),
    ("/orders?key=alice&null", 0, 200),
    ("/orders?key=alice&partition=6", 3, 200),
    ("/orders?key=&partition=0", 4, 200),
    ("/orders?partition=0", 5, 200),
    ("/orders?key=dave&partition=-1", 6, 200),
    ("/orders?partition=7", 7, 400),
    ("/orders?key=erin&timestamp=1700000000000", 8, 200),
    ("/orders?key=frank&timestamp=0", 9, 200),
    // The client rejects the first two, and the broker the third.
    ("/audit?key=alice", 1_000_001, 413),
    ("/orders?key=alice", 1_000_001, 413),
    ("/orders?key=alice", 20_000, 413),
    ("/orders?key=alice", 10, 200),
];

/// A record, as requested or as read from a topic.
#[derive(Debug, Default, PartialEq)]
struct Event {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    partition: Option<i32>,
    /// `None` stands for the time of the send.
    timestamp: Option<i64>,
    headers: Vec<(String, Option<Vec<u8>>)>,
}

impl<S: Sync> FromRequest<S> for Event {
    type Rejection = StatusCode;

    async fn from_request(request: Request, _: &S) -> Result<Self, StatusCode> {
        let (head, body) = request.into_parts();
        let body = to_bytes(body, usize::MAX)
            .await
            .or(Err(StatusCode::BAD_REQUEST))?;
        let mut event = Self {
            value: Some(body.into()),
            ..Self::default()
        };
        for field in head.uri.query().unwrap_or_default().split_terminator('&') {
            match field.split_once('=') {
                Some(("key", key)) => event.key = Some(key.into()),
                Some(("partition", number)) => event.partition = number.parse().ok(),
                Some(("timestamp", millis)) => event.timestamp = millis.parse().ok(),
                Some((name, value)) => event.headers.push((name.into(), Some(value.into()))),
                None if field == "null" => event.value = None,
                None => event.headers.push((field.into(), None)),
            }
        }
        Ok(event)
    }
}

/// A cluster for one version of the service, which rdkafka reads.
struct Fixture {
    settings: Settings,
    reader: BaseConsumer,
    started: Option<i64>,
    _kafka: Cluster,
}

impl Fixture {
    fn start() -> Result<Self> {
        let kafka = Cluster::builder().start()?;
        // Retention would delete the record with the old timestamp.
        let limits = [("max.message.bytes", "10000"), ("retention.ms", "-1")];
        for topic in [ORDERS, DERIVED, AUDIT] {
            kafka.create_topic(topic, PARTITIONS as _, 1, &limits)?;
        }
        let pairs = [
            ("bootstrap.servers", kafka.bootstrap_servers()),
            ("group.id", "gateway"),
            ("auto.offset.reset", "earliest"),
            // The last record must still be in the producer at the shutdown.
            ("linger.ms", "500"),
        ];
        let settings = pairs.map(|(k, v)| (k.into(), v.into())).into();
        Ok(Self {
            reader: config(&settings).set("group.id", "reader").create()?,
            settings,
            started: Timestamp::now().to_millis(),
            _kafka: kafka,
        })
    }

    /// Sends the requests, checks each status, and returns the responses' bodies.
    async fn drive(&self, router: Router) -> Result<Vec<String>> {
        let post = async |(uri, size, status): (&str, usize, u16)| {
            let request = Request::post(uri).body(Body::from("x".repeat(size)))?;
            let response = router.clone().oneshot(request).await?;
            assert_eq!(response.status(), status, "{uri} with {size} bytes");
            let body = to_bytes(response.into_body(), usize::MAX).await?;
            anyhow::Ok(String::from_utf8(body.into())?)
        };
        let mut bodies = Vec::new();
        for &request in REQUESTS {
            bodies.push(post(request).await?);
        }
        while self.count(DERIVED)? < self.count(ORDERS)? {
            sleep(Duration::from_millis(100)).await;
        }
        bodies.push(post(("/audit?key=alice", 1, 202)).await?);
        Ok(bodies)
    }

    fn count(&self, topic: &str) -> Result<i64> {
        (0..PARTITIONS)
            .map(|partition| Ok(self.reader.fetch_watermarks(topic, partition, PATIENCE)?.1))
            .sum()
    }

    /// All records, by topic, partition and offset.
    fn into_records(self) -> Result<BTreeMap<(String, i32, i64), Event>> {
        assert_eq!(self.count(AUDIT)?, 1, "the shutdown must flush");
        let (mut partitions, mut count) = (TopicPartitionList::new(), 0);
        for topic in [ORDERS, DERIVED, AUDIT] {
            partitions.add_partition_range(topic, 0, PARTITIONS - 1);
            count += self.count(topic)?;
        }
        partitions.set_all_offsets(Offset::Beginning)?;
        self.reader.assign(&partitions)?;
        let this_run = self.started..=Timestamp::now().to_millis();
        let mut records = BTreeMap::new();
        for _ in 0..count {
            let record = self
                .reader
                .poll(PATIENCE)
                .context("a record is missing")??;
            let millis = record.timestamp().to_millis().context("no timestamp")?;
            let headers = record.headers().into_iter().flat_map(Headers::iter);
            let event = Event {
                key: record.key().map(Vec::from),
                value: record.payload().map(Vec::from),
                partition: Some(record.partition()),
                timestamp: (!this_run.contains(&Some(millis))).then_some(millis),
                headers: headers
                    .map(|header| (header.key.into(), header.value.map(Vec::from)))
                    .collect(),
            };
            records.insert(
                (record.topic().into(), record.partition(), record.offset()),
                event,
            );
        }
        Ok(records)
    }
}

#[tokio::test]
async fn a_service_that_publishes_from_http_routes_behaves_the_same() -> Result<()> {
    let old = Fixture::start()?;
    let running = original::run(&old.settings, async |router| old.drive(router).await);
    let old_bodies = timeout(PATIENCE, running).await??;
    let old_records = old.into_records()?;
    let orders = REQUESTS.iter().filter(|(.., status)| *status == 200);
    assert_eq!(old_records.len(), 2 * orders.count() + 1);

    let new = Fixture::start()?;
    let running = ported::run(&new.settings, async |router| new.drive(router).await);
    let new_bodies = timeout(PATIENCE, running).await??;
    assert_eq!(old_records, new.into_records()?);
    assert_eq!(old_bodies, new_bodies);
    Ok(())
}
