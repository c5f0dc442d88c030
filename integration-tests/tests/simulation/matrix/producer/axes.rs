//! The axes of the producer's scenarios. The first value of each is its default.

use std::time::Duration;

use super::scenario::{Rule, Value, axes, not, of};

macro_rules! with_faults {
    ($($(#[$doc:meta])* $fault:ident,)+) => {
        axes! {
            caller: Caller {
                Enqueue,
                Send,
                TryEnqueue,
                /// It drops some futures of `enqueue` while they wait, and every receipt.
                Forgetful,
                /// It drops every receipt, and two tasks flush its handle at the same time.
                SharedHandle,
                /// Every third transaction is aborted or dropped.
                Transactions,
                /// A poll loop copies a topic in transactions.
                PollLoop,
            }
            tasks: Tasks { One, Sixteen, }
            placement: Placement { Keyed, Keyless, Explicit, }
            sizes: Sizes {
                Small,
                /// Null values, and records above the topic's limit and above `max.request.size`.
                Mixed,
                Large,
                /// Every fourth record has over 100 kB, and is the largest so far. The limits allow
                /// that.
                Growing,
            }
            validity: Validity {
                Valid,
                /// A fifth of the records have a timestamp that the broker rejects, and it names
                /// them (KIP-467).
                ManyInvalid,
            }
            neighbour: Neighbour {
                /// The application also writes to a topic that no fault concerns.
                CalmTopic,
                /// It does not, so a fault can fail all its sends.
                None,
            }
            codec: Codec { None, Lz4, Snappy, }
            memory: Memory { Ample, Tight, }
            linger: Linger { None, Long, }
            deadline: Deadline { Long, Short, }
            in_flight: InFlight { Five, One, }
            cluster: Cluster {
                Current,
                OldTransactions,
                /// Kafka 2.7, which has no topic ids, and whose leaders do not verify a
                /// transaction's partitions.
                Old,
            }
            refusal: Refusal {
                None,
                /// The producer starts before the ACL that lets it write and obtain a producer id.
                LateAcl,
                /// At the start, the first broker has no producer ids.
                NoProducerIds,
            }
            link: Link { Region, Zone, }
            connection: Connection {
                Stable,
                /// Three Produce requests in a row lose their connection.
                Reset,
                /// One connection stops passing data, and `request.timeout.ms` is far above the
                /// deadline.
                Dropped,
            }
            first: Fault { $($(#[$doc])* $fault,)+ }
            second: SecondFault { $($fault,)+ }
            stage: Stage { AfterAppend, BeforeAppend, }
            length: Length {
                /// A single request, at a random place in the pipeline.
                Brief,
                BeyondShortDeadline,
                Stall,
            }
            ending: Ending {
                Flush,
                Close,
                Drop,
                CloseDuringFaults,
                /// The close begins at a random point of a commit, often directly after its first
                /// poll.
                CloseDuringCommit,
            }
            acks: Acks {
                All,
                /// `acks=1`, and thus no idempotence. The broker replicates at once, so it loses no
                /// acknowledged record.
                Leader,
            }
        }

        const FAULTS: &[Fault] = &[$(Fault::$fault,)+];
    };
}

with_faults! {
    None,
    RetriableCode,
    SequenceCode,
    Disconnect,
    Silence,
    /// The broker applies a request after its timeout.
    LateRequest,
    /// The broker applies a request within its timeout, but after later requests on other
    /// connections.
    SlowRequest,
    Throttle,
    Freeze,
    Kill,
    LeaderMove,
    /// The transaction coordinator moves, and its requests fail.
    Coordinator,
    Denial,
    Recreation,
    MorePartitions,
    Fencing,
}

#[rustfmt::skip]
pub(super) fn rules() -> Vec<Rule> {
    let transactions = [Caller::Transactions, Caller::PollLoop];
    vec![
        Rule::meaningless(not(transactions), of([Cluster::OldTransactions])),
        Rule::meaningless(not(transactions), of([Fault::Coordinator, Fault::Fencing])),
        Rule::meaningless(not(transactions), of([SecondFault::Coordinator, SecondFault::Fencing])),
        Rule::meaningless(not(transactions), of([Ending::CloseDuringCommit])),
        // A transactional producer obtains its id only from its coordinator.
        Rule::meaningless(of(transactions), not([Refusal::None])),
        // A transactional producer rejects `acks=1`, and any other then requests no producer id.
        Rule::meaningless(of(transactions), of([Acks::Leader])),
        Rule::meaningless(of([Refusal::NoProducerIds]), of([Acks::Leader])),
        // A deletion takes a part of a transaction with it.
        Rule::meaningless(of(transactions), of([Fault::Recreation])),
        Rule::meaningless(of(transactions), of([SecondFault::Recreation])),
        // The loop would retry an oversized or invalid record indefinitely.
        Rule::meaningless(of([Caller::PollLoop]), of([Sizes::Mixed])),
        Rule::meaningless(of([Caller::PollLoop]), of([Validity::ManyInvalid])),
        Rule::meaningless(of([Caller::PollLoop]), of([Tasks::Sixteen])),
        // Such a record exceeds the memory.
        Rule::meaningless(of([Sizes::Growing]), of([Memory::Tight])),
        // A transactional producer has no calm topic anyway.
        Rule::meaningless(of(transactions), of([Neighbour::None])),
        // If the request times out before its records do, `Fault::Silence` is the same trouble.
        Rule::meaningless(of([Connection::Dropped]), of([Deadline::Long])),
        // These faults are defined by outlasting a short `request.timeout.ms`.
        Rule::meaningless(of([Connection::Dropped]), of([Fault::Silence, Fault::LateRequest, Fault::Freeze, Fault::Coordinator])),
        Rule::meaningless(
            of([Connection::Dropped]),
            of([SecondFault::Silence, SecondFault::LateRequest, SecondFault::Freeze, SecondFault::Coordinator]),
        ),
    ]
}

impl Caller {
    pub(super) const fn drops_receipts(self) -> bool {
        matches!(self, Self::Forgetful | Self::SharedHandle)
    }
}

impl Scenario {
    pub(super) fn faults(&self) -> [Fault; 2] {
        [self.first, FAULTS[self.second.index()]]
    }

    pub(super) fn has(&self, fault: Fault) -> bool {
        self.faults().contains(&fault)
    }

    /// Whether the broker may append a batch whose retry it cannot recognize.
    pub(super) fn may_repeat(&self) -> bool {
        let hides_an_append = |fault| match fault {
            Fault::RetriableCode | Fault::Disconnect | Fault::Silence => {
                self.stage == Stage::AfterAppend
            }
            Fault::LateRequest | Fault::Freeze | Fault::Kill => true,
            _ => false,
        };
        let loses_response =
            self.connection != Connection::Stable && self.stage == Stage::AfterAppend;
        self.acks == Acks::Leader
            && (loses_response || self.faults().into_iter().any(hides_an_append))
    }

    pub(super) const fn is_transactional(&self) -> bool {
        matches!(self.caller, Caller::Transactions | Caller::PollLoop)
    }

    pub(super) const fn delivery_timeout(&self) -> Duration {
        Duration::from_secs(match self.deadline {
            Deadline::Long => 90,
            Deadline::Short => 5,
        })
    }

    pub(super) const fn round_trip(&self) -> Duration {
        Duration::from_millis(match self.link {
            Link::Region => 100,
            Link::Zone => 2,
        })
    }

    pub(super) const fn fault_time(&self) -> Duration {
        Duration::from_secs(match self.length {
            Length::Brief => 1,
            Length::BeyondShortDeadline => 7,
            Length::Stall => 34,
        })
    }

    /// `max.message.bytes` of the main topic.
    pub(super) const fn topic_limit(&self) -> usize {
        match self.sizes {
            Sizes::Growing => 1_000_000,
            Sizes::Small | Sizes::Mixed | Sizes::Large => 25_000,
        }
    }

    pub(super) const fn memory_bytes(&self) -> usize {
        match self.memory {
            Memory::Ample => 64 << 20,
            Memory::Tight => 128 << 10,
        }
    }
}
