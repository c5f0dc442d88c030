use bytes::Bytes;
use record_batch::{
    AbortedTransaction, BatchError, DecodeOptions, Decoder, FreshBuffers, OwnedRecord, RunLimits,
    TransactionFilter, Verdict, entries,
};

/// The result of consuming one `records` field.
#[derive(Debug, PartialEq)]
pub(crate) struct Consumed {
    pub(crate) records: Vec<OwnedRecord>,
    /// The next position. It stops at an entry with an error.
    pub(crate) next: i64,
    pub(crate) error: Option<BatchError>,
}

impl Consumed {
    pub(crate) fn offsets(&self) -> Vec<i64> {
        self.records.iter().map(OwnedRecord::offset).collect()
    }

    /// Asserts that there was no error, and returns the offsets and the next position.
    pub(crate) fn expect_ok(self) -> (Vec<i64>, i64) {
        assert_eq!(self.error, None);
        (self.offsets(), self.next)
    }

    /// Asserts that there was an error, and returns it.
    pub(crate) fn expect_error(&self) -> &BatchError {
        self.error.as_ref().expect("an error")
    }
}

/// Reads as a read_uncommitted consumer with default options does.
pub(crate) fn consume(records: &[u8], position: i64) -> Consumed {
    consume_with(records, position, DecodeOptions::default())
}

pub(crate) fn consume_with(records: &[u8], position: i64, options: DecodeOptions) -> Consumed {
    let filter = TransactionFilter::read_uncommitted();
    run(records, position, options, filter)
}

/// Reads as a read_committed consumer does. `aborted` has the response's
/// `(producer id, first offset)` pairs.
pub(crate) fn consume_committed(records: &[u8], position: i64, aborted: &[(i64, i64)]) -> Consumed {
    let aborted = aborted
        .iter()
        .map(|&(producer_id, first_offset)| AbortedTransaction {
            producer_id,
            first_offset,
        });
    let filter = TransactionFilter::read_committed(aborted);
    run(records, position, DecodeOptions::default(), filter)
}

/// Reads batch by batch, and checks that reading in runs has the same result.
fn run(
    records: &[u8],
    position: i64,
    options: DecodeOptions,
    filter: TransactionFilter,
) -> Consumed {
    let read = |run_records| read(records, position, options, filter.clone(), run_records);
    let consumed = read(0);
    for run_records in [3, usize::MAX] {
        assert_eq!(read(run_records), consumed, "runs of {run_records}");
    }
    consumed
}

fn read(
    records: &[u8],
    position: i64,
    options: DecodeOptions,
    mut filter: TransactionFilter,
    run_records: usize,
) -> Consumed {
    let records = Bytes::copy_from_slice(records);
    let mut decoder = Decoder::new(options);
    let mut consumed = Consumed {
        records: Vec::new(),
        next: position,
        error: None,
    };
    let read = &mut consumed;
    let result = (|| {
        let mut run_end = 0;
        for entry in entries(&records) {
            let entry = entry?;
            let at = entry.range().start;
            if at < run_end {
                continue;
            }
            let limits = RunLimits::new(read.next, run_records);
            if let Some(run) =
                decoder.decode_run(&records, at, limits, &mut filter, &mut FreshBuffers)
            {
                assert!(run.records <= run_records);
                assert_eq!(run.batches().flatten().count(), run.records);
                read.records
                    .extend(run.batches().flatten().map(OwnedRecord::from));
                read.next = run.next_offset;
                run_end = at + run.fetched_bytes;
                continue;
            }
            let header = entry.header();
            let verdict = filter.judge(header);
            match verdict {
                Verdict::ReadMarker => {
                    let marker = decoder.decode(&records, &entry, &mut FreshBuffers)?;
                    filter.marker(header, marker.control_type()?);
                }
                Verdict::Deliver if !header.is_before(read.next) => {
                    let batch = decoder.decode(&records, &entry, &mut FreshBuffers)?;
                    let records = batch.records_from(batch.cursor_at(read.next));
                    read.records.extend(records.map(OwnedRecord::from));
                }
                Verdict::Deliver | Verdict::Skip => {}
            }
            read.next = read.next.max(header.next_offset());
        }
        Ok(())
    })();
    consumed.error = result.err();
    consumed
}
