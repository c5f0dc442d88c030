//! The settings of a run's clients. Half of the runs on the paused clock set only the required keys.

use std::time::Duration;

use consumer_app::{ConsumerBuilder, ConsumerConfig};

use super::draw::{self, one_in, one_of};
use super::world::{Clock, GROUP, Scale};
use crate::matrix::world::SECOND;

/// A consumer's `buffer.memory` in the runs that do not keep the default limits.
const SMALL_CONSUMER_MEMORY: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dialect {
    Java,
    Librdkafka,
}

#[derive(Clone, Copy, Debug)]
enum Protocol {
    Default,
    Classic { assignor: &'static str },
    Consumer,
}

#[derive(Debug)]
pub(super) struct Timeouts {
    request: Duration,
    delivery: Duration,
    block: Duration,
    transaction: Duration,
    linger: Duration,
    fetch_wait: Duration,
    auto_commit: Duration,
    pub(super) session: Duration,
    pub(super) heartbeat: Duration,
}

impl Timeouts {
    fn draw(clock: Clock, round_trip: Duration) -> Self {
        // Each timeout leaves room for its round trips, so that the clients make progress without
        // faults.
        let timeout = |round_trips: u32| {
            round_trips * round_trip + draw::millis(clock.choose(500..=20_000, 500..=1_500))
        };
        let request = timeout(4);
        // On the real clock, the compression of large batches takes time too, especially on a busy
        // machine.
        let session = timeout(10) + clock.choose(1, 3) * SECOND;
        Self {
            request,
            delivery: timeout(10),
            block: match one_in(8) {
                true => Duration::ZERO,
                false => timeout(one_of([0, 20])),
            },
            transaction: timeout(100) + clock.choose(2, 8) * SECOND,
            linger: one_of([Duration::ZERO, draw::millis(1..=clock.choose(200, 20))]),
            fetch_wait: draw::millis(clock.choose(200..=5_000, 10..=200)).min(request / 2),
            auto_commit: draw::millis(clock.choose(100..=5_000, 2..=200)),
            session,
            heartbeat: session / draw::size(clock.choose(3..=10, 20..=200)) as u32,
        }
    }
}

#[derive(Debug)]
struct Limits {
    batch_bytes: usize,
    request_bytes: usize,
    memory_kibibytes: usize,
    /// 0 stands for no limit.
    held_records: usize,
    in_flight: usize,
    poll_records: usize,
    partition_fetch_bytes: usize,
}

impl Limits {
    fn draw(scale: Scale) -> Self {
        // The smallest limits grow with the traffic, which bounds the number of requests.
        let least = scale.bytes / 1_000;
        let request_bytes = draw::size(4 * least..=scale.bytes / 4);
        Self {
            batch_bytes: one_of([request_bytes, draw::size(least..=request_bytes)]),
            request_bytes,
            memory_kibibytes: draw::size(20 * least..=2 * scale.bytes) >> 10,
            held_records: match one_in(6) {
                true => draw::size(scale.records / 100..=scale.records),
                false => 0,
            },
            in_flight: one_of([1, 2, 5, 5, 5, 5]),
            poll_records: draw::size(scale.records.div_ceil(400)..=500),
            partition_fetch_bytes: draw::size(least..=1 << 20),
        }
    }
}

#[derive(Debug)]
pub(super) struct Settings {
    /// The clients set only the keys that their workload requires.
    pub(super) are_minimal: bool,
    dialect: Dialect,
    protocol: Protocol,
    codec: &'static str,
    /// `None` stands for the defaults, of the clients and of the brokers.
    pub(super) timeouts: Option<Timeouts>,
    limits: Option<Limits>,
}

fn set_millis(builder: ConsumerBuilder, key: &str, time: Duration) -> ConsumerBuilder {
    builder.set(key, &time.as_millis().to_string())
}

impl Settings {
    pub(super) fn draw(clock: Clock, scale: Scale, round_trip: Duration) -> Self {
        // On the real clock, one default timeout would take as long as dozens of runs.
        if clock == Clock::Paused && one_in(2) {
            return Self {
                are_minimal: true,
                dialect: Dialect::Java,
                protocol: Protocol::Default,
                codec: "none",
                timeouts: None,
                limits: None,
            };
        }
        let keeps_defaults = one_in(clock.choose(4, 2));
        let has_timeouts = !keeps_defaults || clock == Clock::Real;
        Self {
            are_minimal: false,
            dialect: one_of([Dialect::Java, Dialect::Librdkafka]),
            protocol: one_of([
                Protocol::Classic { assignor: "range" },
                Protocol::Classic {
                    assignor: "cooperative-sticky",
                },
                Protocol::Consumer,
            ]),
            codec: match one_in(clock.choose(2, 4)) {
                true => "none",
                false => one_of(["gzip", "snappy", "lz4", "zstd"]),
            },
            timeouts: has_timeouts.then(|| Timeouts::draw(clock, round_trip)),
            limits: (!keeps_defaults).then(|| Limits::draw(scale)),
        }
    }

    pub(super) fn compresses(&self) -> bool {
        self.codec != "none"
    }

    /// `batch.size`.
    pub(super) fn batch_bytes(&self) -> usize {
        (self.limits.as_ref()).map_or(1_000_000, |limits| limits.batch_bytes)
    }

    /// `max.request.size`.
    pub(super) const fn request_bytes(&self) -> usize {
        match (&self.limits, self.dialect) {
            (Some(limits), _) => limits.request_bytes,
            (None, Dialect::Java) => 16 << 20,
            (None, Dialect::Librdkafka) => 1_000_000,
        }
    }

    /// A producer's `buffer.memory`.
    pub(super) fn memory_bytes(&self) -> usize {
        (self.limits.as_ref()).map_or(64 << 20, |limits| limits.memory_kibibytes << 10)
    }

    /// A consumer's `buffer.memory`.
    pub(super) const fn consumer_memory_bytes(&self) -> usize {
        match self.limits {
            Some(_) => SMALL_CONSUMER_MEMORY,
            None => 64 << 20,
        }
    }

    /// The most records that a producer holds.
    pub(super) fn held_records(&self) -> Option<usize> {
        let limit = self.limits.as_ref()?.held_records;
        (limit > 0).then_some(limit)
    }

    pub(super) fn linger(&self) -> Duration {
        let timeouts = self.timeouts.as_ref();
        timeouts.map_or(Duration::ZERO, |timeouts| timeouts.linger)
    }

    pub(super) const fn delivery_timeout(&self) -> Duration {
        match (&self.timeouts, self.dialect) {
            (Some(timeouts), _) => timeouts.delivery,
            (None, Dialect::Java) => Duration::from_secs(120),
            (None, Dialect::Librdkafka) => Duration::from_secs(300),
        }
    }

    pub(super) fn max_block(&self) -> Duration {
        (self.timeouts.as_ref()).map_or(60 * SECOND, |timeouts| timeouts.block)
    }

    pub(super) fn request_timeout(&self) -> Duration {
        (self.timeouts.as_ref()).map_or(30 * SECOND, |timeouts| timeouts.request)
    }

    fn client(&self, mut builder: ConsumerBuilder) -> ConsumerBuilder {
        if self.dialect == Dialect::Librdkafka {
            builder = builder.config(&ConsumerConfig::librdkafka());
        }
        if let Some(timeouts) = &self.timeouts {
            builder = set_millis(builder, "request.timeout.ms", timeouts.request);
            builder = set_millis(
                builder,
                "socket.connection.setup.timeout.ms",
                timeouts.request,
            );
        }
        builder
    }

    /// Adds the keys that a producer shares with a processor's outputs.
    pub(super) fn writer(&self, mut builder: ConsumerBuilder) -> ConsumerBuilder {
        if let Some(timeouts) = &self.timeouts {
            builder = set_millis(builder, "transaction.timeout.ms", timeouts.transaction);
        }
        if let Some(limits) = &self.limits {
            builder = builder.set("max.request.size", &limits.request_bytes.to_string());
        }
        match self.compresses() {
            true => builder.set("compression.type", self.codec),
            false => builder,
        }
    }

    pub(super) fn producer(&self, builder: ConsumerBuilder) -> ConsumerBuilder {
        let mut builder = self.writer(self.client(builder));
        if let Some(timeouts) = &self.timeouts {
            builder = set_millis(builder, "delivery.timeout.ms", timeouts.delivery);
            builder = set_millis(builder, "max.block.ms", timeouts.block);
            builder = set_millis(builder, "linger.ms", timeouts.linger);
        }
        let Some(limits) = &self.limits else {
            return builder;
        };
        let keys = [
            ("batch.size", limits.batch_bytes),
            ("queue.buffering.max.kbytes", limits.memory_kibibytes),
            ("queue.buffering.max.messages", limits.held_records),
            ("max.in.flight.requests.per.connection", limits.in_flight),
        ];
        (keys.iter()).fold(builder, |builder, (key, value)| {
            builder.set(key, &value.to_string())
        })
    }

    pub(super) fn member(&self, builder: ConsumerBuilder) -> ConsumerBuilder {
        let mut builder = self.client(builder).group_id(GROUP);
        builder = match self.protocol {
            Protocol::Default => builder,
            Protocol::Classic { assignor } => {
                builder.set("partition.assignment.strategy", assignor)
            }
            Protocol::Consumer => builder.set("group.protocol", "consumer"),
        };
        if let Some(timeouts) = &self.timeouts {
            builder = set_millis(builder, "fetch.max.wait.ms", timeouts.fetch_wait);
            builder = set_millis(builder, "auto.commit.interval.ms", timeouts.auto_commit);
            builder = set_millis(builder, "session.timeout.ms", timeouts.session);
            if let Protocol::Classic { .. } = self.protocol {
                builder = set_millis(builder, "heartbeat.interval.ms", timeouts.heartbeat);
            }
        }
        self.fetch_limits(builder)
    }

    /// The group's own settings have its timeouts and its isolation level.
    pub(super) fn share_member(&self, builder: ConsumerBuilder) -> ConsumerBuilder {
        let builder = self.client(builder).group_id(GROUP);
        match &self.timeouts {
            Some(timeouts) => set_millis(builder, "fetch.max.wait.ms", timeouts.fetch_wait),
            None => builder,
        }
    }

    pub(super) fn fetch_limits(&self, builder: ConsumerBuilder) -> ConsumerBuilder {
        let Some(limits) = &self.limits else {
            return builder;
        };
        let fetch_bytes = limits.partition_fetch_bytes.to_string();
        builder
            .set("buffer.memory", &SMALL_CONSUMER_MEMORY.to_string())
            .set("max.poll.records", &limits.poll_records.to_string())
            .set("max.partition.fetch.bytes", &fetch_bytes)
    }
}
