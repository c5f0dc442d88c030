//! The benchmarked variants. A peer is a client with one of its APIs and a set of properties.

use integration_tests::kafka::Codec;
use serde::{Deserialize, Serialize};

use crate::peers::topic::{Topic, Workload};

/// The peer programs, one per client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) enum Program {
    Floor,
    Ours,
    Java,
    Librdkafka,
    Franz,
    Krafka,
    Confluent,
    Kacrab,
    Partitionline,
}

/// How many passes a process makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Passes {
    pub(crate) all: usize,
    /// The number of final passes that are measured; the earlier ones are warm-up.
    pub(crate) counted: usize,
}

impl Program {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Floor => "baseline",
            Self::Ours => "this client",
            Self::Java => "Java",
            Self::Librdkafka => "librdkafka",
            Self::Franz => "franz-go",
            Self::Krafka => "krafka",
            Self::Confluent => "confluent-kafka",
            Self::Kacrab => "kacrab",
            Self::Partitionline => "partitionline",
        }
    }

    pub(crate) fn supports(self, codec: Codec) -> bool {
        !(self == Self::Partitionline && codec == Codec::Zstd)
    }

    /// Java's JIT compiler needs about four passes to reach a steady state. The other clients need
    /// one pass to allocate their buffers.
    pub(crate) fn passes(self, short: bool) -> Passes {
        let (all, counted) = match (self, short) {
            (Self::Java, false) => (8, 4),
            (Self::Java, true) => (4, 1),
            (_, false) => (3, 2),
            (_, true) => (2, 1),
        };
        Passes { all, counted }
    }
}

type Properties = &'static [(&'static str, &'static str)];

/// One row of the tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) name: &'static str,
    /// The name in charts, which are read without a legend.
    pub(crate) label: &'static str,
    pub(crate) what: &'static str,
    pub(crate) program: Program,
    pub(crate) mode: &'static str,
    /// Its properties for topics with large batches; `None` if it skips them.
    pub(crate) large: Option<Properties>,
    /// Its properties for the workload with one record per fetch; `None` if it skips that.
    pub(crate) single: Option<Properties>,
}

pub(crate) const FLOOR: &str = "floor";
pub(crate) const OURS: &str = "ours";
pub(crate) const OURS_8_MIB: &str = "ours-8MiB";
pub(crate) const BACKLOG: &str = "ours-backlog";
pub(crate) const JAVA: &str = "java-classic";
pub(crate) const LIBRDKAFKA: &str = "librdkafka-poll";
const LIBRDKAFKA_BATCH: &str = "librdkafka-batch";
pub(crate) const LIBRDKAFKA_RECV: &str = "librdkafka-recv";
pub(crate) const RECV: &str = "ours-recv";
pub(crate) const LOCAL: &str = "ours-local";
pub(crate) const PROCESSOR: &str = "ours-processor";
pub(crate) const FRANZ: &str = "franz-default";
const FRANZ_POOLS: &str = "franz-pools";
const KRAFKA: &str = "krafka";
const CONFLUENT: &str = "confluent";
const KACRAB: &str = "kacrab";
const PARTITIONLINE: &str = "partitionline";

/// With this limit, a response holds only the first batch of one partition (KIP-74).
const ONE_BATCH: (&str, &str) = ("max.partition.fetch.bytes", "1");
const CRC: (&str, &str) = ("check.crcs", "true");

/// The tuning guide's settings for the log end, with which the broker collects records for 5 ms.
const MIN_BYTES: (&str, &str) = ("fetch.min.bytes", "65536");
const PACED: Properties = &[MIN_BYTES, ("fetch.max.wait.ms", "5")];
const PACED_LIBRDKAFKA: Properties = &[MIN_BYTES, ("fetch.wait.max.ms", "5")];

pub(crate) static PEERS: [Peer; 22] = [
    Peer {
        name: FLOOR,
        label: "bare reader (baseline)",
        what: "a bare reader: no groups, errors, sessions or API",
        program: Program::Floor,
        mode: "",
        large: Some(&[]),
        single: Some(&[ONE_BATCH]),
    },
    Peer {
        name: OURS,
        label: "this client",
        what: "`poll`, borrowed views",
        program: Program::Ours,
        mode: "poll",
        large: Some(&[]),
        single: Some(&[ONE_BATCH]),
    },
    Peer {
        name: LOCAL,
        label: "this client, spawn_local",
        what: "`poll` with the actors on the application's own thread",
        program: Program::Ours,
        mode: "local",
        large: None,
        single: Some(&[ONE_BATCH]),
    },
    Peer {
        name: PROCESSOR,
        label: "this client, processor",
        what: "the processor with an empty handler, in a group",
        program: Program::Ours,
        mode: "processor",
        large: None,
        single: None,
    },
    Peer {
        name: "ours-batches",
        label: "this client, poll_batches",
        what: "`poll_batches`, decoded on the same thread",
        program: Program::Ours,
        mode: "batches",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: RECV,
        label: "this client, recv",
        what: "`recv`, one owned record per call",
        program: Program::Ours,
        mode: "recv",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: OURS_8_MIB,
        label: "this client, 8 MiB fetches",
        what: "`poll`, `max.partition.fetch.bytes` 8 MiB",
        program: Program::Ours,
        mode: "poll",
        large: Some(&[("max.partition.fetch.bytes", "8388608")]),
        single: None,
    },
    Peer {
        name: BACKLOG,
        label: "this client, rare polls",
        what: "`poll` every 10 ms of all that is there, `fetch.max.bytes` 1",
        program: Program::Ours,
        mode: "backlog",
        large: None,
        single: Some(&[("fetch.max.bytes", "1")]),
    },
    Peer {
        name: JAVA,
        label: "Java, classic protocol",
        what: "`group.protocol=classic`; `-Xmx1g`, serial collector",
        program: Program::Java,
        mode: "classic",
        large: Some(&[]),
        single: Some(&[ONE_BATCH]),
    },
    Peer {
        name: "java-async",
        label: "Java, KIP-848",
        what: "`group.protocol=consumer`; `-Xmx1g`, serial collector",
        program: Program::Java,
        mode: "async",
        large: None,
        single: Some(&[ONE_BATCH]),
    },
    Peer {
        name: LIBRDKAFKA,
        label: "librdkafka, poll",
        what: "crate `rdkafka`, `BaseConsumer::poll`; its defaults, CRC off",
        program: Program::Librdkafka,
        mode: "poll",
        large: Some(&[]),
        single: Some(&[ONE_BATCH]),
    },
    Peer {
        name: LIBRDKAFKA_RECV,
        label: "librdkafka, recv",
        what: "crate `rdkafka`, `StreamConsumer::recv`; its defaults, CRC off",
        program: Program::Librdkafka,
        mode: "recv",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: LIBRDKAFKA_BATCH,
        label: "librdkafka, batches",
        what: "`rd_kafka_consume_batch_queue`, CRC on",
        program: Program::Librdkafka,
        mode: "batch",
        large: Some(&[CRC]),
        single: Some(&[ONE_BATCH, CRC]),
    },
    Peer {
        name: FRANZ,
        label: "franz-go",
        what: "`PollFetches`",
        program: Program::Franz,
        mode: "default",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: FRANZ_POOLS,
        label: "franz-go with pools",
        what: "`PollFetches`, pools for bytes and records, recycled",
        program: Program::Franz,
        mode: "pools",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: KRAFKA,
        label: "krafka",
        what: "`poll`, no limit on buffered records",
        program: Program::Krafka,
        mode: "",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: CONFLUENT,
        label: "confluent-kafka",
        what: "`poll` with `BytesDeserializer`, on one thread",
        program: Program::Confluent,
        mode: "",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: "confluent-tuned",
        label: "confluent-kafka, tuned",
        what: "the same with polls of 5,000 records and the system's socket buffers",
        program: Program::Confluent,
        mode: "",
        large: Some(&[("max.poll.records", "5000"), ("receive.buffer.bytes", "-1")]),
        single: None,
    },
    Peer {
        name: KACRAB,
        label: "kacrab",
        what: "`poll`, on one thread",
        program: Program::Kacrab,
        mode: "",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: "kacrab-tuned",
        label: "kacrab, tuned",
        what: "the same with `fetch.min.bytes` 64 KiB and a socket buffer of 2 MiB",
        program: Program::Kacrab,
        mode: "",
        large: Some(&[MIN_BYTES, ("receive.buffer.bytes", "2097152")]),
        single: None,
    },
    Peer {
        name: PARTITIONLINE,
        label: "partitionline",
        what: "`fetch`, on one thread",
        program: Program::Partitionline,
        mode: "",
        large: Some(&[]),
        single: None,
    },
    Peer {
        name: "partitionline-tuned",
        label: "partitionline, tuned",
        what: "the same with fetches of 1 MiB per partition instead of 16",
        program: Program::Partitionline,
        mode: "",
        large: Some(&[("max.partition.fetch.bytes", "1048576")]),
        single: None,
    },
];

impl Peer {
    /// Its properties for a topic; `None` if it takes no part. The production suite runs one
    /// variant of each client.
    pub(crate) fn properties(&self, topic: &Topic) -> Option<Properties> {
        if !self.program.supports(topic.codec) {
            return None;
        }
        let takes_part = match (self.name, topic.workload) {
            (_, Workload::Bulk) => return self.large,
            (_, Workload::Single) => return self.single,
            (OURS | LOCAL | PROCESSOR, Workload::PacedLogEnd) => return Some(PACED),
            (LIBRDKAFKA, Workload::PacedLogEnd) => return Some(PACED_LIBRDKAFKA),
            (_, Workload::PacedLogEnd) => false,
            (FLOOR | OURS | JAVA | FRANZ_POOLS | KRAFKA, _) => true,
            (CONFLUENT | KACRAB | PARTITIONLINE, Workload::Backlog | Workload::LogEnd) => true,
            // The batch API waits until its batch is full, so it neither follows the log end nor
            // polls 500 records.
            (LIBRDKAFKA_BATCH, Workload::Backlog | Workload::Tls) => true,
            (LIBRDKAFKA, Workload::LogEnd | Workload::Commits) => true,
            (LOCAL | PROCESSOR, Workload::LogEnd) => true,
            _ => false,
        };
        takes_part.then(|| self.large.unwrap_or_default())
    }

    /// Whether it takes part in the comparison of producers, which has one variant of each client.
    pub(crate) fn writes(&self) -> bool {
        [
            OURS,
            JAVA,
            LIBRDKAFKA,
            FRANZ,
            KRAFKA,
            CONFLUENT,
            KACRAB,
            PARTITIONLINE,
        ]
        .contains(&self.name)
    }

    /// Whether this is our consumer with another API or other settings than its defaults.
    pub(crate) fn is_our_variant(&self) -> bool {
        self.program == Program::Ours && self.name != OURS
    }

    /// Whether this is a competing client, as opposed to our consumer or the baseline.
    pub(crate) fn is_other(&self) -> bool {
        !matches!(self.program, Program::Floor | Program::Ours)
    }
}

/// The peer of this name.
pub(crate) fn named(name: &str) -> Option<&'static Peer> {
    PEERS.iter().find(|peer| peer.name == name)
}
