//! The clients that take part, and how the others are tuned.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::row::Workload;
use crate::peers::peer::{FRANZ, JAVA, LIBRDKAFKA, OURS, Peer, Program};

pub(super) const NAMES: [&str; 4] = [OURS, JAVA, LIBRDKAFKA, FRANZ];
/// A tuned pipeline flushes and commits after this many records. Its producer has room for all of
/// them.
const TUNED_POLL_RECORDS: &str = "250000";

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, clap::ValueEnum,
)]
pub(crate) enum Settings {
    Default,
    /// This client with its defaults, which copies with `poll` and `enqueue` instead of
    /// `run_transform`.
    #[value(skip)]
    PollLoop,
    Tuned,
}

/// A column of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) struct Column {
    pub(super) settings: Settings,
    pub(super) program: Program,
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.settings {
            Settings::Default => f.write_str(self.program.label()),
            Settings::PollLoop => write!(f, "{}, poll loop", self.program.label()),
            Settings::Tuned => write!(f, "{}, tuned", self.program.label()),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entrant {
    pub(super) peer: &'static Peer,
    settings: Settings,
}

impl Entrant {
    /// This client with its defaults, and the others with `only` these settings or with both.
    pub(super) fn among(peers: &[&'static Peer], only: Option<Settings>) -> Vec<Self> {
        let peers = peers.iter().filter(|peer| NAMES.contains(&peer.name));
        peers
            .flat_map(|&peer| {
                let settings = match (peer.program, only) {
                    (Program::Ours, _) => vec![Settings::Default, Settings::PollLoop],
                    (_, Some(only)) => vec![only],
                    (_, None) => vec![Settings::Default, Settings::Tuned],
                };
                (settings.into_iter()).map(move |settings| Self { peer, settings })
            })
            .collect()
    }

    pub(super) fn column(self) -> Column {
        Column {
            settings: self.settings,
            program: self.peer.program,
        }
    }

    pub(super) fn runs(self, workload: Workload) -> bool {
        let has_transactions = matches!(self.peer.program, Program::Ours | Program::Franz);
        match workload {
            Workload::Read(_) | Workload::Produce => self.settings != Settings::PollLoop,
            Workload::Pipeline => true,
            Workload::ExactlyOnce => has_transactions && self.settings != Settings::Tuned,
        }
    }

    /// The peer's arguments that apply its settings.
    pub(super) fn arguments(self, workload: Workload) -> Vec<&'static str> {
        if self.settings != Settings::Tuned {
            let exactly_once = (workload == Workload::ExactlyOnce).then_some("--exactly-once");
            let poll_loop = (self.settings == Settings::PollLoop).then_some("--poll-loop");
            return exactly_once.into_iter().chain(poll_loop).collect();
        }
        let Tuning { consumer, producer } = Tuning::of(self.peer.program);
        let consumer = consumer.iter().flat_map(|&set| ["--set", set]);
        let producer = producer.iter().flat_map(|&set| ["--set-producer", set]);
        match workload {
            Workload::Read(_) => consumer.collect(),
            Workload::Produce => producer.collect(),
            Workload::Pipeline | Workload::ExactlyOnce => consumer
                .chain(producer)
                .chain(["--poll-records", TUNED_POLL_RECORDS])
                .collect(),
        }
    }
}

#[derive(Default)]
struct Tuning {
    consumer: &'static [&'static str],
    producer: &'static [&'static str],
}

impl Tuning {
    /// One partition may fill a whole response of 50 MiB, which is each client's default limit and
    /// close to the broker's.
    fn of(program: Program) -> Self {
        match program {
            Program::Java => Self {
                consumer: &[
                    "max.partition.fetch.bytes=52428800",
                    "receive.buffer.bytes=-1",
                ],
                producer: &[
                    "batch.size=1000000",
                    "max.request.size=16777216",
                    "buffer.memory=134217728",
                    "linger.ms=50",
                    "send.buffer.bytes=-1",
                ],
            },
            Program::Librdkafka => Self {
                consumer: &[
                    "max.partition.fetch.bytes=52428800",
                    "queued.max.messages.kbytes=262144",
                    "queued.min.messages=500000",
                    "fetch.queue.backoff.ms=10",
                ],
                producer: &["queue.buffering.max.messages=250000", "linger.ms=20"],
            },
            Program::Franz => Self {
                consumer: &["FetchMaxPartitionBytes=52428800"],
                producer: &["MaxBufferedRecords=250000"],
            },
            Program::Ours
            | Program::Floor
            | Program::Krafka
            | Program::Confluent
            | Program::Kacrab
            | Program::Partitionline => Self::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::peer::PEERS;

    #[test]
    fn only_the_other_clients_are_tuned() {
        let among = |only| Entrant::among(&Vec::from_iter(&PEERS), only);
        assert_eq!(among(None).len(), 8);
        for (only, expected) in [
            (Settings::Default, [true; 5]),
            (Settings::Tuned, [true, true, false, false, false]),
        ] {
            let has_defaults =
                |entrant: Entrant| !entrant.arguments(Workload::Pipeline).contains(&"--set");
            assert!(among(Some(only)).into_iter().map(has_defaults).eq(expected));
        }
    }
}
