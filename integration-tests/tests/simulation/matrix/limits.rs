//! The exceptions to the promises. No checker excuses anything else. The index in
//! `integration-tests/README.md` explains each.

macro_rules! limits {
    ($($limit:ident = $id:literal [$($promise:literal),+],)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Limit {
            $($limit,)+
        }

        const ALL: &[Limit] = &[$(Limit::$limit,)+];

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
    ResetToLatest = "reset-to-latest" [1, 4],
    RecreatedInput = "recreated-input" [1, 4],
    ShareDeliveries = "share-delivery-limit" [1, 5],
    ShareLastDeliveries = "share-last-deliveries" [5, 7],
    ShareLostLocks = "share-lost-locks" [2],
    ShareTurns = "share-turns" [5],
    ShareQuota = "share-quota" [5, 7],
    FormerOwner = "former-owner" [3],
    InputDenied = "input-denied" [2, 4, 5, 7],
    ClassicRebalance = "classic-rebalance" [5],
    OpenTransaction = "open-transaction" [5, 6],
    TransactionTimesOut = "transaction-times-out" [5, 7],
    TransactionInDoubt = "transaction-in-doubt" [8],
    BreakerNeedsEvidence = "breaker-needs-evidence" [5],
    TransactionalIds = "transactional-ids" [6],
    StaticIdInUse = "static-id-in-use" [7],
    CancelledBatch = "cancelled-batch" [2],
    DeletedBeforeRewrite = "deleted-before-rewrite" [3],
    OwnLoop = "own-loop" [8],
    MetadataFull = "metadata-full" [2, 5, 7],
    PartitionMemory = "partition-memory" [5],
    LibrdkafkaMarkers = "librdkafka-markers" [4],
    LostCommit = "lost-commit" [2, 7],
    Handover = "handover" [5, 8],
    SentAgain = "sent-again" [6],
    FirstLogin = "first-login" [7],
    LetterWaits = "letter-waits" [8],
    SinkSearch = "sink-search" [7],
    LaggingMirror = "lagging-mirror" [2],
    SinkTurns = "sink-turns" [8],
    MetadataWait = "metadata-wait" [5, 7],
    LetterInOrder = "letter-in-order" [2],
    SilentLookup = "silent-lookup" [8],
    RequestSize = "size-limit" [6],
}

impl Limit {
    pub(super) fn excuses(self, promise: u8) -> bool {
        self.promises().contains(&promise)
    }
}

/// The id of each row of the index, and the promises that it lists.
fn rows() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    let index = include_str!("../../../README.md")
        .split("\n#")
        .find(|section| section.starts_with("## Index of exceptions\n"))
        .expect("the index");
    index.lines().filter_map(|line| {
        let (id, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        let promises = rest.split_once(" | ")?.0.split(", ");
        Some((id, promises.map(|number| number.parse().unwrap()).collect()))
    })
}

#[test]
fn the_page_has_a_row_for_each_exception_and_no_other() {
    let declared = (ALL.iter()).map(|limit| (limit.id(), limit.promises().to_vec()));
    assert_eq!(Vec::from_iter(rows()), Vec::from_iter(declared));
}
