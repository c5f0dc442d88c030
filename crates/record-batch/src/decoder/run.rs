//! The fast path for small batches. It reports no errors: anything unusual ends the run, and
//! [`Decoder::decode`] takes over.

use bytes::Bytes;

use super::{Decoder, check_crc};
use crate::batch_header::{LOG_OVERHEAD, V2_HEADER};
use crate::codec::HeaderChecksum;
use crate::{
    BatchHeader, BatchRun, Buffers, Compression, RunLimits, TransactionFilter, Verdict, v2,
};

/// A batch with more records amortizes its own cost.
const MAX_RECORDS: usize = 32;
/// A batch that decompresses to more is cheaper in its own buffer than copied into a shared one.
const MAX_COPIED_BYTES: usize = 16 << 10;

impl Decoder {
    /// Decodes the consecutive small v2 batches that start at byte `at` of `records`, with the
    /// checks of [`decode`](Self::decode), and omits those that `filter` skips. If the first batch
    /// is compressed, all share one vector from `buffers`; otherwise nothing is copied.
    ///
    /// The run ends before a batch that is large, empty, corrupt, of an older format or not
    /// entirely within `limits`, and before a marker that `filter` must read. Returns `None` if it
    /// would not start with a record; call `decode` then.
    pub fn decode_run(
        &mut self,
        records: &Bytes,
        at: usize,
        limits: RunLimits,
        filter: &mut TransactionFilter,
        buffers: &mut dyn Buffers,
    ) -> Option<BatchRun> {
        let mut rest = records.get(at..)?;
        let (first, ..) = BatchHeader::split_v2(rest)?;
        let copies = first.compression()? != Compression::None;
        let mut output: Option<Vec<u8>> = None;
        let mut run = BatchRun {
            bytes: Bytes::new(),
            records: 0,
            record_bytes: 0,
            fetched_bytes: 0,
            records_end: limits.position,
            next_offset: limits.position,
            leader_epoch: None,
        };
        while run.records < limits.records
            && let Some((header, batch, after)) = BatchHeader::split_v2(rest)
        {
            match filter.judge(&header) {
                // A damaged attribute must not hide records.
                Verdict::Skip
                    if header.is_control()
                        && self.options.check_crcs
                        && check_crc(batch, &header).is_err() =>
                {
                    break;
                }
                // Iteration can recognize a control batch by its header, but not an aborted one.
                Verdict::Skip if run.records > 0 && (copies || header.is_control()) => {}
                Verdict::Skip | Verdict::ReadMarker => break,
                Verdict::Deliver => {
                    let count = header.record_count().unwrap_or(0).cast_unsigned() as usize;
                    let room = MAX_RECORDS.min(limits.records - run.records);
                    if !(1..=room).contains(&count) || header.base_offset() < run.next_offset {
                        break;
                    }
                    let free = output.as_ref().map_or(usize::MAX, |output| {
                        output.capacity().min(limits.buffer_bytes) - output.len()
                    });
                    let Some(body) = self.validated_body(&header, batch, copies, free) else {
                        break;
                    };
                    if copies {
                        let size = V2_HEADER + body.len();
                        let output = output.get_or_insert_with(|| {
                            let mut batches =
                                (limits.records / count).min(rest.len() / batch.len());
                            if !after.is_empty() {
                                // Add room for one more batch, because the estimate for the last
                                // batch errs on the large side.
                                batches += 1;
                            }
                            let expected = size.saturating_mul(batches);
                            let mut buffer = buffers.take(expected.min(limits.buffer_bytes));
                            buffer.clear();
                            buffer.shrink_to(limits.buffer_bytes);
                            buffer
                        });
                        if output.len() + size > output.capacity().min(limits.buffer_bytes) {
                            break;
                        }
                        append(output, batch, body);
                    }
                    run.records += count;
                    run.record_bytes += body.len();
                    run.records_end = header.next_offset();
                }
            }
            run.next_offset = run.next_offset.max(header.next_offset());
            run.leader_epoch = header.partition_leader_epoch();
            run.fetched_bytes += batch.len();
            rest = after;
        }
        if run.records == 0 {
            if let Some(unused) = output {
                buffers.give_back(unused);
            }
            return None;
        }
        run.bytes = match output {
            Some(filled) => buffers.seal(filled),
            None => records.slice(at..at + run.fetched_bytes),
        };
        Some(run)
    }

    /// Returns a batch's decompressed records if the batch is valid and suits the run; `copies` is
    /// whether the run copies its batches. A batch that is unlikely to fit into `free` bytes is
    /// left compressed, since the next run would decompress it again.
    #[inline]
    fn validated_body<'a>(
        &'a mut self,
        header: &BatchHeader,
        batch: &'a [u8],
        copies: bool,
        free: usize,
    ) -> Option<&'a [u8]> {
        let mut body = batch.get(V2_HEADER..)?;
        let codec = header.compression()?;
        let most = MAX_COPIED_BYTES.min(free.saturating_sub(V2_HEADER));
        let suits = match codec {
            Compression::None => !copies || body.len() <= most,
            _ => copies && self.codecs.expected(codec, body.len()) <= most,
        };
        if !suits || (self.options.check_crcs && check_crc(batch, header).is_err()) {
            return None;
        }
        if codec != Compression::None {
            let cap = self.options.max_decompressed_bytes.min(MAX_COPIED_BYTES);
            self.codecs
                .decompress(codec, HeaderChecksum::Verify, body, cap, &mut self.scratch)
                .ok()?;
            body = &self.scratch;
        }
        v2::validate(body, header).is_ok().then_some(body)
    }
}

/// Appends the header of `batch` with a corrected length field, then `body`.
fn append(output: &mut Vec<u8>, batch: &[u8], body: &[u8]) {
    let mut header: [u8; V2_HEADER] = batch.first_chunk().copied().unwrap_or([0; V2_HEADER]);
    // `body` has at most MAX_COPIED_BYTES.
    let length = (V2_HEADER - LOG_OVERHEAD + body.len()) as u32;
    header[size_of::<i64>()..LOG_OVERHEAD].copy_from_slice(&length.to_be_bytes());
    output.extend_from_slice(&header);
    output.extend_from_slice(body);
}

#[cfg(test)]
mod tests;
