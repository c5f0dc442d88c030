//! A validating, zero-copy reader of Kafka record batches: v0, v1 and v2, with every codec.
//!
//! The crate reads one partition's `records` field from a Fetch response, without I/O, at three
//! levels:
//!
//! 1. [`scan`] and [`entries`] read only headers: the batches, the next offset to fetch, and what a
//!    [`TransactionFilter`] skips.
//! 2. [`Decoder::decode`] verifies one batch's CRC, decompresses it and validates its records.
//!    Aborted batches are never decoded.
//! 3. [`DecodedBatch::records`] yields borrowed records, without allocating or failing. Iteration
//!    can stop at any record and resume from a [`RecordCursor`].
//!
//! ```
//! use bytes::Bytes;
//! use record_batch::{
//!     AbortedTransaction, BatchError, DecodeOptions, Decoder, FreshBuffers, TransactionFilter, Verdict, entries, scan,
//! };
//!
//! /// Everything that an application with `isolation.level=read_committed` may see from `position` on.
//! fn read(
//!     records: &Bytes,
//!     position: i64,
//!     aborted: Vec<AbortedTransaction>,
//! ) -> Result<(), BatchError> {
//!     let mut decoder = Decoder::new(DecodeOptions::default());
//!     let mut filter = TransactionFilter::read_committed(aborted);
//!     for entry in entries(records) {
//!         let entry = entry?;
//!         let verdict = filter.judge(entry.header());
//!         match verdict {
//!             Verdict::ReadMarker => {
//!                 let marker = decoder.decode(records, &entry, &mut FreshBuffers)?;
//!                 filter.marker(entry.header(), marker.control_type()?);
//!             }
//!             Verdict::Deliver if !entry.header().is_before(position) => {
//!                 let batch = decoder.decode(records, &entry, &mut FreshBuffers)?;
//!                 for record in batch.records_from(batch.cursor_at(position)) {
//!                     println!("{}: {:?} = {:?}", record.offset(), record.key(), record.value());
//!                 }
//!             }
//!             Verdict::Deliver | Verdict::Skip => {}
//!         }
//!     }
//!     println!("next offset: {}", scan(records, position).next_offset);
//!     Ok(())
//! }
//! # // base 100, lastOffsetDelta 9: only offset 103 survived compaction
//! # let gap = b"\0\0\0\0\0\0\0\x64\0\0\0\x3a\0\0\0\0\x02\xec\x0e\x84\xb8\0\0\0\0\0\x09\0\0\x01\x8b\xcf\xe5\x68\0\0\0\x01\
//! #     \x8b\xcf\xe5\x68\0\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\x01\x10\0\0\x06\x02k\x02v\0";
//! # read(&Bytes::from_static(gap), 100, vec![]).unwrap();
//! # assert_eq!(scan(gap, 100).next_offset, 110);
//! ```
//!
//! # Untrusted input
//! Declared counts and lengths are validated against the available bytes and never size an
//! allocation. Decompressed size is capped. A malformed entry produces a [`BatchError`] with its
//! offsets and the cause. Earlier entries are unaffected, and a consumer stays at that entry until
//! the application seeks past it.
//!
//! # Positions
//! The next offset comes from the header ([`BatchHeader::next_offset`]), not from the last record,
//! which compaction may have removed. Brokers send a whole batch even if it starts before the
//! requested offset; see [`DecodedBatch::cursor_at`].

mod batch_header;
mod buffers;
mod codec;
mod control;
mod crc;
mod decoded_batch;
mod decoder;
pub mod encode;
mod entries;
mod error;
mod field_error;
#[cfg(feature = "json")]
#[doc(hidden)]
pub mod json;
mod legacy;
mod marks;
mod packed;
#[doc(hidden)]
pub mod permanent;
pub mod produced;
mod reader;
mod record;
mod record_headers;
mod run;
mod scan;
mod transactions;
mod v2;

pub use batch_header::{BatchHeader, Compression, TimestampType};
pub use buffers::{Buffers, FreshBuffers};
pub use control::ControlType;
pub use decoded_batch::{DecodedBatch, RecordCursor, Records};
pub use decoder::{DecodeOptions, Decoder};
pub use entries::{Entries, Entry, Tail, entries};
pub use error::{BatchError, BatchErrorKind, RecordProblem};
pub use field_error::FieldError;
pub use kafka_types::TopicPartition;
#[doc(hidden)]
pub use packed::PackedRecord;
pub use record::{OwnedRecord, Record};
pub use record_headers::{Headers, HeadersIter, RecordHeader};
pub use run::{BatchRun, RunBatches, RunLimits};
pub use scan::{Scan, scan};
pub use transactions::{AbortedTransaction, TransactionFilter, Verdict};
