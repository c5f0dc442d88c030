//! The scenarios: the produced load and the application's behaviour.

use std::time::Duration;

use clap::ValueEnum;

/// The number of partitions in the topic. A consumer's sessions together hold this many if none was
/// removed.
pub(crate) const PARTITIONS: i32 = 24;
/// How long a broker protects a session from eviction (`MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`,
/// a constant of Apache Kafka).
pub(crate) const SESSION_AGE: Duration = Duration::from_secs(120);

/// A scenario in which some partitions have buffered records while others are fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Setting {
    /// Consuming the buffered records takes longer than a broker protects an unused session.
    C,
    /// The memory budget holds less than one record per partition, and the application does not
    /// poll for 300 s.
    D,
    /// A trickle on three brokers: each poll returns all buffered records, and more arrive while
    /// the application works. Each consumer has a session on each broker.
    E,
    /// The trickle on one broker, with each consumer in its own group, which a second member
    /// repeatedly joins and leaves.
    F,
    /// The trickle on one broker, with a random half of each consumer's partitions paused, chosen
    /// again every 5 s.
    G,
}

/// How a consumer obtains and uses its partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Habit {
    /// It assigns all partitions manually.
    Assigned,
    /// It subscribes, and loses half of the partitions while a second member is in its group.
    InGroup,
    /// It pauses one half of the partitions and resumes the other.
    Pausing,
}

/// How long a group's second member stays, and how long it waits before it joins again.
pub(crate) const VISIT: Duration = Duration::from_secs(40);
/// The interval at which the paused partitions change.
pub(crate) const PAUSE: Duration = Duration::from_secs(5);

/// The parameters of a [`Setting`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Load {
    /// The records produced per period, round-robin over the partitions.
    pub(crate) records: u32,
    pub(crate) record_bytes: u32,
    pub(crate) period: Duration,
    /// The shortest and longest work after a poll that returned records.
    pub(crate) work: (Duration, Duration),
    pub(crate) max_poll_records: u32,
    pub(crate) fetch_max_wait: Duration,
    /// Consumers of the mode that is measured.
    pub(crate) readers: u32,
    pub(crate) habit: Habit,
    pub(crate) brokers: i32,
    /// Each broker's `max.incremental.fetch.session.cache.slots`; a multiple of 8, the number of
    /// cache shards.
    pub(crate) slots: u32,
    /// Our consumer's `buffer.memory`; `None` uses the default.
    pub(crate) buffer_memory: Option<u32>,
    /// How long to wait before measuring, and how long to measure.
    pub(crate) skip: Duration,
    pub(crate) measure: Duration,
}

impl Setting {
    /// The measured time with `--short`; `None` if the setting cannot be shortened.
    pub(crate) const fn short(self) -> Option<Duration> {
        match self {
            // Sessions become old enough for eviction after the first 20 s of this time.
            Self::E | Self::G => Some(Duration::from_secs(35)),
            // This covers one stay of the second member and one absence.
            Self::F => Some(Duration::from_secs(2 * VISIT.as_secs() + 5)),
            Self::C | Self::D => None,
        }
    }

    /// The setting's parameters. C reproduces a load under which Java clients are known to lose
    /// sessions.
    pub(crate) const fn load(self) -> Load {
        let trickle = Load {
            records: 2,
            record_bytes: 200,
            period: Duration::from_millis(300),
            work: around(150),
            max_poll_records: 500,
            fetch_max_wait: Duration::from_millis(500),
            readers: 16,
            habit: Habit::Assigned,
            brokers: 1,
            slots: 16,
            buffer_memory: None,
            // The measurement starts shortly before the first session is old enough for eviction.
            skip: Duration::from_secs(100),
            measure: Duration::from_secs(300),
        };
        match self {
            Self::E => Load {
                brokers: 3,
                ..trickle
            },
            // With half of its partitions revoked or paused, a session is smaller than a
            // newcomer's, and the broker rightly evicts it. So these settings have a slot for every
            // consumer, and the lab counts the partitions that leave their sessions.
            Self::F => Load {
                habit: Habit::InGroup,
                slots: 40,
                ..trickle
            },
            Self::G => Load {
                habit: Habit::Pausing,
                slots: 40,
                ..trickle
            },
            Self::C => Load {
                records: 24,
                period: Duration::from_secs(156),
                work: around(5_640),
                max_poll_records: 1,
                readers: 32,
                measure: Duration::from_secs(568),
                ..trickle
            },
            Self::D => Load {
                records: 24,
                record_bytes: 100_000,
                period: Duration::from_secs(10),
                work: (Duration::from_secs(300), Duration::from_secs(300)),
                max_poll_records: 1,
                buffer_memory: Some(1 << 20),
                // The measurement covers the time in which the application does not poll.
                skip: Duration::from_secs(20),
                measure: Duration::from_secs(280),
                ..trickle
            },
        }
    }
}

/// Between half and one and a half times the mean.
const fn around(mean_ms: u64) -> (Duration, Duration) {
    (
        Duration::from_millis(mean_ms / 2),
        Duration::from_millis(mean_ms / 2 + mean_ms),
    )
}

impl Load {
    /// The number of partitions in a session from which none was removed.
    pub(crate) fn full_session(&self) -> f64 {
        f64::from(PARTITIONS) / f64::from(self.brokers)
    }

    /// The records produced per second.
    pub(crate) fn written_per_second(&self) -> f64 {
        f64::from(self.records) / self.period.as_secs_f64()
    }

    /// The settings that all clients have in common, by the keys of the Java client.
    pub(crate) fn properties(&self, servers: &str) -> Vec<(&'static str, String)> {
        vec![
            ("bootstrap.servers", servers.to_owned()),
            ("auto.offset.reset", "latest".to_owned()),
            ("enable.auto.commit", "false".to_owned()),
            ("max.poll.records", self.max_poll_records.to_string()),
            (
                "fetch.max.wait.ms",
                self.fetch_max_wait.as_millis().to_string(),
            ),
        ]
    }
}
