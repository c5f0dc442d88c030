//! A share group that reads one topic on both brokers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::{Buf, Bytes};
use kafka_protocol::messages::{ApiKey, ShareAcknowledgeRequest, ShareFetchRequest};
use test_broker::{ShareGroupConfig, ShareOffsetReset};
use tokio::task::spawn_blocking;

use crate::engine::{Connection, Pair};
use crate::requests::share::{Share, heartbeat};

pub(super) const SHORT_LOCK: Duration = Duration::from_secs(3);

/// A deviation from Kafka's defaults, except that groups start at the earliest offset unless
/// `Latest` is set.
#[derive(Clone, Copy)]
pub(super) enum Setting {
    Latest,
    ReadCommitted,
    ShortLocks,
    NoRenewal,
    DeliveryLimit(u16),
    Window(u32),
}

pub(super) struct Group<'a> {
    pub(super) pair: &'a mut Pair,
    pub(super) id: String,
    pub(super) topic: String,
    pub(super) version: i16,
    /// The connections to Kafka and to the test broker, by member and node.
    pub(super) connections: BTreeMap<(&'static str, i32), [Connection; 2]>,
    next_epochs: BTreeMap<(&'static str, i32), i32>,
}

impl<'a> Group<'a> {
    /// A group whose topic has two partitions on node 1, with batches of ten records in
    /// partition 0.
    pub(super) async fn with_batches(
        pair: &'a mut Pair,
        name: &str,
        settings: &[Setting],
        batches: usize,
    ) -> Result<Self> {
        let mut group = Self::configure(pair, name, settings).await?;
        group.pair.create(&group.topic, &[&[1], &[1]]).await?;
        group.join(2).await?;
        for _ in 0..batches {
            group.append(0).await?;
        }
        Ok(group)
    }

    /// Create the topic afterwards: a node that knows the topic then also knows the settings.
    pub(super) async fn configure(
        pair: &'a mut Pair,
        name: &str,
        settings: &[Setting],
    ) -> Result<Self> {
        let topic = format!("share-{name}");
        let id = pair.group(&topic).await?;
        let mut ours = ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest);
        let mut real = BTreeMap::from([("share.auto.offset.reset", "earliest".to_owned())]);
        for setting in settings {
            let (key, value, config) = match *setting {
                Setting::Latest => (
                    "share.auto.offset.reset",
                    "latest".to_owned(),
                    ours.offset_reset(ShareOffsetReset::Latest),
                ),
                Setting::ReadCommitted => (
                    "share.isolation.level",
                    "read_committed".to_owned(),
                    ours.read_committed(true),
                ),
                Setting::ShortLocks => (
                    "share.record.lock.duration.ms",
                    SHORT_LOCK.as_millis().to_string(),
                    ours.lock_duration(SHORT_LOCK),
                ),
                Setting::NoRenewal => (
                    "share.renew.acknowledge.enable",
                    "false".to_owned(),
                    ours.renewal(false),
                ),
                Setting::DeliveryLimit(limit) => (
                    "share.delivery.count.limit",
                    limit.to_string(),
                    ours.delivery_limit(limit),
                ),
                Setting::Window(size) => (
                    "share.partition.max.record.locks",
                    size.to_string(),
                    ours.max_record_locks(size),
                ),
            };
            real.insert(key, value);
            ours = config;
        }
        pair.broker.configure_share_group(&id, ours);
        let (kafka, group) = (pair.kafka, id.clone());
        spawn_blocking(move || {
            let configs: Vec<_> = real
                .iter()
                .map(|(key, value)| (*key, Some(&**value)))
                .collect();
            kafka.alter_group_configs(&group, &configs)
        })
        .await??;
        Ok(Self {
            pair,
            id,
            topic,
            version: 2,
            connections: BTreeMap::new(),
            next_epochs: BTreeMap::new(),
        })
    }

    /// Joins as member `a` and waits for the assignment, which Kafka makes once it has initialized
    /// the partitions' state.
    pub(super) async fn join(&mut self, partitions: usize) -> Result<()> {
        let request = heartbeat(&self.id, "a", 0, Some(&[&self.topic]));
        for side in [&mut self.pair.real, &mut self.pair.ours] {
            side.wait_until(1, &request, 1, |response| {
                let mut topics = response
                    .assignment
                    .iter()
                    .flat_map(|all| &all.topic_partitions);
                topics.any(|topic| topic.partitions.len() == partitions)
            })
            .await?;
        }
        Ok(())
    }

    /// Appends a batch of ten records.
    pub(super) async fn append(&mut self, partition: i32) -> Result<()> {
        let batch = self.pair.batch(&["record"; 10]).build();
        let (leader, _) = self.pair.broker.leader(&self.topic, partition)?;
        self.pair
            .append_at(leader.context("no leader")?, &self.topic, partition, &batch)
            .await
    }

    pub(super) async fn run(
        &mut self,
        cases: impl IntoIterator<Item = (&str, Share)>,
    ) -> Result<()> {
        for (case, request) in cases {
            self.send(&request).await?;
            self.compare(case, &request).await?;
        }
        Ok(())
    }

    pub(super) async fn send(&mut self, request: &Share) -> Result<()> {
        let (key, sides) = (
            (request.member, request.node),
            [&self.pair.real, &self.pair.ours],
        );
        let connections = match self.connections.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert([
                sides[0].connect(request.node).await?,
                sides[1].connect(request.node).await?,
            ]),
        };
        let next = self.next_epochs.entry(key).or_default();
        let epoch = request.epoch.unwrap_or(*next);
        *next = epoch + 1;
        for (connection, side) in connections.iter_mut().zip(sides) {
            let body =
                request.encode(self.version, &self.id, side.names.topic(&self.topic), epoch)?;
            connection
                .send_as(request.api as i16, self.version, 2, &body)
                .await?;
        }
        Ok(())
    }

    /// Compares the responses to a request that was sent.
    pub(super) async fn compare(&mut self, case: &str, request: &Share) -> Result<()> {
        type Fetch = ShareFetchRequest;
        type Acknowledge = ShareAcknowledgeRequest;

        let (case, version) = (format!("{}: {case}", self.topic), self.version);
        let connections = self.connections.get_mut(&(request.member, request.node));
        let [real, ours] = connections.context("no request was sent")?;
        if request.api == ApiKey::ShareFetch {
            let (real, ours) =
                tokio::try_join!(real.receive::<Fetch>(1), ours.receive::<Fetch>(1))?;
            self.pair
                .judge::<Fetch>(&case, version, Some(request.max_wait()), real, ours)?;
            return Ok(());
        }
        let (mut real_lock, mut our_lock) = (0, 0);
        let (real, ours) = tokio::try_join!(
            real.receive_edited::<Acknowledge>(1, |frame| to_v1(frame, version, &mut real_lock)),
            ours.receive_edited::<Acknowledge>(1, |frame| to_v1(frame, version, &mut our_lock)),
        )?;
        self.pair
            .judge::<Acknowledge>(&case, version, None, real, ours)?;
        if version >= 2 {
            self.pair.compare_fact::<Acknowledge>(
                &format!("{case}: lock timeout"),
                version,
                real_lock,
                our_lock,
            );
        }
        Ok(())
    }
}

/// Takes the lock timeout, which follows the error message, out of a ShareAcknowledge response.
fn to_v1(frame: Bytes, version: i16, lock_timeout: &mut i32) -> Bytes {
    /// The position of the error message, after the header, the throttle time and the error code.
    const MESSAGE: usize = 5 + 4 + 2;
    if version < 2 {
        return frame;
    }
    assert!(frame[MESSAGE] < 0x80, "the message length exceeds one byte");
    let (before, mut after) = frame.split_at(MESSAGE + usize::from(frame[MESSAGE].max(1)));
    *lock_timeout = after.get_i32();
    [before, after].concat().into()
}
