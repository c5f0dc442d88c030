//! Counts the results of many records, and their traffic.

use test_broker::RequestSummary;

use super::*;

/// How many records have each result.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) written: usize,
    /// They have failed as `Invalid`, and are not in the log.
    pub(super) invalid: usize,
    /// The number of the other failures, and the first of them.
    pub(super) failed: Option<(usize, String)>,
}

impl Tally {
    pub(super) const fn new(written: usize, invalid: usize) -> Self {
        Self {
            written,
            invalid,
            failed: None,
        }
    }

    /// Enqueues all records at once, and returns a future for their results.
    pub(super) fn of<I: IntoIterator<Item = Output>>(
        producer: &Producer,
        outputs: I,
    ) -> impl Future<Output = Self> + use<I> {
        let receipts = Vec::from_iter(outputs.into_iter().map(|output| enqueue(producer, output)));
        async move {
            let mut tally = Self::default();
            for receipt in receipts {
                let Err(error) = receipt.await else {
                    tally.written += 1;
                    continue;
                };
                match (error.kind(), error.outcome()) {
                    (SendErrorKind::Invalid, Outcome::NotWritten) => tally.invalid += 1,
                    _ => tally.failed.get_or_insert_with(|| (0, error.to_string())).0 += 1,
                }
            }
            tally
        }
    }
}

/// The bytes of the batches in all Produce requests.
pub(super) fn produced_bytes(broker: &TestBroker) -> usize {
    let requests = broker.requests_of(ApiKey::Produce).into_iter();
    let sizes = requests.map(|request| match request.summary {
        RequestSummary::Produce { partitions, .. } => {
            partitions.iter().map(|(_, bytes)| bytes).sum()
        }
        _ => 0,
    });
    sizes.sum()
}
