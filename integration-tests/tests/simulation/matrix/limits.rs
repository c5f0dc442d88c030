//! The exceptions to the promises. No checker excuses anything else, and an exception excuses only
//! the promises in its brackets. Its reason is a limit of Kafka, the user's explicit choice, or a
//! bound of this client. A default is not the user's choice.

macro_rules! limits {
    ($($(#[$doc:meta])+ $limit:ident = $id:literal [$($promise:literal),+],)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Limit {
            $($(#[$doc])+ $limit,)+
        }

        impl Limit {
            pub(super) const fn id(self) -> &'static str {
                match self {
                    $(Self::$limit => $id,)+
                }
            }

            const fn promises(self) -> &'static [u8] {
                match self {
                    $(Self::$limit => &[$($promise),+],)+
                }
            }
        }
    };
}

limits! {
    /// With `latest`, a group's first start on a topic skips its records. Reason: the user's choice.
    ResetToLatest = "reset-to-latest" [1, 4],
    /// A transaction can commit an offset of the deleted topic. Reason: a limit of Kafka.
    RecreatedInput = "recreated-input" [1, 4],
    /// A share group drops a record after its last delivery, unless a stop makes it a dead letter.
    /// Reason: a limit of Kafka.
    ShareDeliveries = "share-delivery-limit" [1, 5],
    /// Last deliveries arrive one at a time. Reason: a limit of Kafka.
    ShareLastDeliveries = "share-last-deliveries" [5, 7],
    /// A share group repeats records after a leader change. Reason: a limit of Kafka.
    ShareLostLocks = "share-lost-locks" [2],
    /// A new record waits behind other partitions' backlogs. Reason: a limit of Kafka.
    ShareTurns = "share-turns" [5],
    /// A quota slows a share group for minutes. Reason: a limit of Kafka.
    ShareQuota = "share-quota" [5, 7],
    /// A former owner can write after the next owner. Reason: a limit of Kafka.
    FormerOwner = "former-owner" [3],
    /// A denied input topic stops the processor. Reason: a bound of this client.
    InputDenied = "input-denied" [2, 4, 5, 7],
    /// A classic rebalance can delay all partitions. Reason: a limit of Kafka.
    ClassicRebalance = "classic-rebalance" [5],
    /// A crash leaves a transaction open. Reason: a limit of Kafka.
    OpenTransaction = "open-transaction" [5, 6],
    /// One record's outputs can outlast the transaction timeout. Reason: a limit of Kafka.
    TransactionTimesOut = "transaction-times-out" [5, 7],
    /// A record cannot be given up while its transaction is in doubt. Reason: a limit of Kafka.
    TransactionInDoubt = "transaction-in-doubt" [8],
    /// Good records can become dead letters before the breaker opens. Reason: the user's choice.
    BreakerNeedsEvidence = "breaker-needs-evidence" [5],
    /// Each start leaves a transactional id on the brokers. Reason: a limit of Kafka.
    TransactionalIds = "transactional-ids" [6],
    /// A static member can be mistaken for a second instance. Reason: a limit of Kafka.
    StaticIdInUse = "static-id-in-use" [7],
    /// Giving up a record repeats the rest of its batch. Reason: the user's choice.
    CancelledBatch = "cancelled-batch" [2],
    /// Retention can leave an older value in a sink's store. Reason: a limit of Kafka.
    DeletedBeforeRewrite = "deleted-before-rewrite" [3],
    /// The health cannot explain a stall in your own code. Reason: the user's choice.
    OwnLoop = "own-loop" [8],
    /// Full commit metadata repeats finished records. Reason: a bound of this client.
    MetadataFull = "metadata-full" [2, 5, 7],
    /// A stuck key can fill its partition's memory. Reason: a bound of this client.
    PartitionMemory = "partition-memory" [5],
    /// With `librdkafka()`, commits stop before transaction markers. Reason: the user's choice.
    LibrdkafkaMarkers = "librdkafka-markers" [4],
    /// A crash repeats the records since the last commit. Reason: a limit of Kafka.
    LostCommit = "lost-commit" [2, 7],
    /// A partition waits while it changes owners, and the health reports a stall late. Reason:
    /// Kafka for 5, this client for 8.
    Handover = "handover" [5, 8],
    /// Records are fetched or written again. Reason: a limit of Kafka.
    SentAgain = "sent-again" [6],
    /// A rejected first login fails the start. Reason: a limit of Kafka.
    FirstLogin = "first-login" [7],
    /// `dead_letter` waits for the broker. Reason: a limit of Kafka.
    LetterWaits = "letter-waits" [8],
    /// A bad record slows a sink's recovery. Reason: a bound of this client.
    SinkSearch = "sink-search" [7],
    /// A failover to a lagging mirror repeats records. Reason: a limit of Kafka.
    LaggingMirror = "lagging-mirror" [2],
    /// A recovered sink is healthy before all partitions advance. Reason: a bound of this client.
    SinkTurns = "sink-turns" [8],
    /// Waiting for commit metadata delays other keys. Reason: the user's choice.
    MetadataWait = "metadata-wait" [5, 7],
    /// Commits in order repeat effects outside Kafka. Reason: the user's choice.
    LetterInOrder = "letter-in-order" [2],
    /// A partition is `starting` until a lost request times out. Reason: a bound of this client.
    SilentLookup = "silent-lookup" [8],
    /// Finding a broker's request limit takes five closed connections. Reason: a bound of this
    /// client.
    RequestSize = "size-limit" [6],
}

impl Limit {
    pub(super) fn excuses(self, promise: u8) -> bool {
        self.promises().contains(&promise)
    }
}
