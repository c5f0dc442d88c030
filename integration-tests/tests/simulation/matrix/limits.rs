//! The exceptions to the promises. Each is a row of the index in `integration-tests/README.md`, and no checker excuses anything else.

macro_rules! limits {
    ($($limit:ident = $id:literal,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Limit {
            $($limit,)+
        }

        const IDS: &[&str] = &[$($id,)+];

        impl Limit {
            pub(super) const fn id(self) -> &'static str {
                match self {
                    $(Self::$limit => $id,)+
                }
            }
        }
    };
}

limits! {
    ResetToLatest = "reset-to-latest",
    RecreatedInput = "recreated-input",
    ShareDeliveries = "share-delivery-limit",
    ShareLastDeliveries = "share-last-deliveries",
    ShareLostLocks = "share-lost-locks",
    ShareTurns = "share-turns",
    ShareQuota = "share-quota",
    FormerOwner = "former-owner",
    InputDenied = "input-denied",
    ClassicRebalance = "classic-rebalance",
    OpenTransaction = "open-transaction",
    TransactionTimesOut = "transaction-times-out",
    TransactionInDoubt = "transaction-in-doubt",
    BreakerNeedsEvidence = "breaker-needs-evidence",
    TransactionalIds = "transactional-ids",
    StaticIdInUse = "static-id-in-use",
    CancelledBatch = "cancelled-batch",
    DeletedBeforeRewrite = "deleted-before-rewrite",
    OwnLoop = "own-loop",
    MetadataFull = "metadata-full",
    PartitionMemory = "partition-memory",
    LibrdkafkaMarkers = "librdkafka-markers",
    LostCommit = "lost-commit",
    Handover = "handover",
    SentAgain = "sent-again",
    FirstLogin = "first-login",
    LetterWaits = "letter-waits",
    SinkSearch = "sink-search",
    LaggingMirror = "lagging-mirror",
    SinkTurns = "sink-turns",
    MetadataWait = "metadata-wait",
    LetterInOrder = "letter-in-order",
    SilentLookup = "silent-lookup",
}

const PAGE: &str = include_str!("../../../README.md");

/// The id of each row, and the promises that it lists.
fn rows() -> impl Iterator<Item = (&'static str, &'static str)> {
    let index = PAGE
        .split("\n#")
        .find(|section| section.starts_with("## Index of exceptions\n"))
        .expect("the index");
    index.lines().filter_map(|line| {
        let (id, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        Some((id, rest.split_once(" | ")?.0))
    })
}

impl Limit {
    /// Whether the page has this row, and lists the promise in it.
    pub(super) fn excuses(self, promise: u8) -> bool {
        rows().any(|(id, promises)| {
            id == self.id()
                && promises
                    .split(", ")
                    .any(|listed| listed.parse() == Ok(promise))
        })
    }
}

#[test]
fn the_page_has_a_row_for_each_exception_and_no_other() {
    assert_eq!(Vec::from_iter(rows().map(|(id, _)| id)), IDS);
}
