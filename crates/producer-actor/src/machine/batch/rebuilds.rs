//! Checks [`Batch::rebuild`] against a list of records. A unit test supplies random choices, and
//! the fuzz target its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use record_batch::encode::compress_parts;
use record_batch::{Compression, DecodeOptions, Decoder, FreshBuffers, entries};

use super::{Batch, BatchPool, CallId, Entry, FailedRecord, Run};
use crate::{Message, Placement, Ticket};

const WALL_CLOCK: i64 = 1_800_000_000_000;

/// The remaining choices. After them, every choice is 0.
struct Choices<'a>(&'a [u8]);

impl Choices<'_> {
    fn below(&mut self, bound: usize) -> usize {
        usize::from(self.0.split_off_first().copied().unwrap_or_default()) % bound
    }

    fn of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())]
    }

    /// The longest fields exceed a batch's buffers.
    fn field(&mut self) -> Option<Bytes> {
        let length = match self.below(256) {
            0..32 => return None,
            255 => 70_000,
            250.. => 20 * self.below(256),
            short => short - 32,
        };
        Some(vec![self.below(256) as u8; length].into())
    }

    fn message(&mut self) -> Message {
        let headers = (0..self.below(3)).map(|_| (self.field().unwrap_or_default(), self.field()));
        let headers = headers.collect();
        let mut message = Message::keyed(Arc::default(), self.field(), self.field(), headers);
        message.timestamp = self.of(&[None, None, Some(-1), Some(0), Some(7), Some(i64::MAX)]);
        message.placement = self.of(&[message.placement, Placement::Hint(1), Placement::Exact(2)]);
        message
    }
}

/// A record that has no result yet, and the caller that awaits it.
struct Pending {
    message: Message,
    owner: Owner,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    /// The id of a call, and the record's index among that call's records.
    Set(CallId, usize),
    /// A processor's output, whose ticket names its input record.
    Output(Ticket),
}

/// The owner of each record of `runs`, in order.
fn owners<'a>(batch: &Batch, runs: impl IntoIterator<Item = &'a Run>) -> Vec<Owner> {
    let of = |run: &Run| match batch.tickets(run) {
        [] => Vec::from_iter(run.indices.iter().map(|index| Owner::Set(run.set, index))),
        tickets => Vec::from_iter(tickets.iter().copied().map(Owner::Output)),
    };
    runs.into_iter().flat_map(of).collect()
}

/// Fills a batch, and then repeatedly removes records from one batch and rebuilds it.
///
/// # Panics
/// If a record is lost, changed, moved or given to another caller, or if a batch exceeds its
/// limits.
#[doc(hidden)]
pub fn check_rebuild(choices: &[u8]) {
    let choices = &mut Choices(choices);
    let pool = &mut BatchPool::default();
    pool.limit(1 << 20);
    let (batch, mut pending) = fill(choices, pool);
    let mut batches = vec![batch];
    for _ in 0..=choices.below(4) {
        let index = choices.below(batches.len());
        let mut batch = batches.remove(index);
        compress(&mut batch, choices, pool);
        let taken = take(&mut batch, choices);
        pending.retain(|record| !taken.contains(&record.owner));
        if !batch.runs().is_empty() {
            let limit = choices.of(&[0, 100, 500, 5000, usize::MAX]);
            let first = 1 + choices.below(64);
            let parts = batch.rebuild(pool, limit, first);
            assert!(parts[0].len() <= first);
            for part in &parts {
                assert!(part.is_closed && !part.has_gaps());
                assert!(part.len() == 1 || (part.len() > 1 && part.size() <= limit));
            }
            batches.splice(index..index, parts);
        }
        let mut rest = &pending[..];
        for batch in &mut batches {
            compare(
                batch,
                rest.split_off(..batch.len()).expect("no extra record"),
            );
        }
        assert!(rest.is_empty());
        if batches.is_empty() {
            return;
        }
    }
}

/// Builds a batch of up to 64 records of several callers, and the list of what it must contain.
fn fill(choices: &mut Choices<'_>, pool: &mut BatchPool) -> (Batch, Vec<Pending>) {
    let mut batch = Batch::new(pool);
    let time = (actor_kit::now(), WALL_CLOCK);
    let pending = (0..=choices.below(64)).map(|index| {
        let message = choices.message();
        let set = choices.of(&[CallId::OUTPUTS, CallId(1), CallId(2)]);
        // The records in between may have gone to another partition.
        let index = 2 * index + choices.below(2);
        let mut entry = Entry::new(message.view(), set, index, time);
        entry.ticket = (set == CallId::OUTPUTS).then_some(Ticket {
            partition: 0,
            sequence: index as u64,
            write: 0,
        });
        let owner = entry.ticket.map_or(Owner::Set(set, index), Owner::Output);
        batch.push(pool, entry);
        Pending { message, owner }
    });
    let pending = pending.collect();
    (batch, pending)
}

/// Compresses the batch, if the next choice is the id of a codec.
fn compress(batch: &mut Batch, choices: &mut Choices<'_>, pool: &mut BatchPool) {
    if let Some(codec) =
        Compression::from_id(choices.below(8) as u8).filter(|it| *it != Compression::None)
    {
        let bytes = compress_parts(codec, None, &batch.chunks.parts());
        batch.set_compressed(pool, codec, bytes);
    }
}

/// Removes records as a rejection, a withdrawal or an expiry does.
fn take(batch: &mut Batch, choices: &mut Choices<'_>) -> BTreeSet<Owner> {
    let is_chosen = Vec::from_iter((0..batch.len()).map(|_| choices.below(4) == 1));
    let runs = match choices.below(3) {
        0 => {
            batch.separate();
            batch.take_where(|run| is_chosen[run.position])
        }
        1 => {
            let chosen = batch
                .tickets
                .iter()
                .zip(is_chosen)
                .filter(|(_, is_chosen)| *is_chosen);
            batch.take_outputs(&chosen.map(|(ticket, _)| *ticket).collect())
        }
        _ => batch.take_while(|run| is_chosen[run.position]),
    };
    owners(batch, &runs).into_iter().collect()
}

/// Compares what a consumer would read, and what the callers would get back after a failure.
fn compare(batch: &mut Batch, expected: &[Pending]) {
    assert!(
        owners(batch, batch.runs())
            .iter()
            .eq(expected.iter().map(|it| &it.owner))
    );

    let (fields, parts) = batch.share();
    let bytes = fields.encode(&parts.concat());
    let entry = entries(&bytes).next().unwrap().unwrap();
    let mut decoder = Decoder::new(DecodeOptions::default());
    let decoded = decoder.decode(&bytes, &entry, &mut FreshBuffers).unwrap();
    assert_eq!(
        (decoded.len(), entry.header().next_offset()),
        (expected.len(), expected.len() as i64)
    );
    for ((offset, record), Pending { message, .. }) in (0..).zip(decoded.records()).zip(expected) {
        assert_eq!(
            (record.offset(), record.timestamp()),
            (offset, message.timestamp.unwrap_or(WALL_CLOCK))
        );
        assert_eq!(
            (record.key(), record.value()),
            (message.key.as_deref(), message.value.as_deref())
        );
        let headers = message
            .headers
            .iter()
            .map(|(name, value)| (&name[..], value.as_deref()));
        assert!(headers.eq(record.headers().iter().map(|it| (it.key(), it.value()))));
    }
    assert_eq!(
        decoded.records().map(|it| it.timestamp()).max(),
        Some(fields.max_timestamp)
    );

    let encoded = batch.encoded();
    let mut expected = expected.iter();
    for run in batch.runs() {
        let first = FailedRecord::first_of(run, &encoded);
        for (skipped, Pending { message, .. }) in (0..run.count()).zip(&mut expected) {
            let returned = first.advanced(skipped).decode(Arc::default()).unwrap();
            let fields = |it: Message| (it.timestamp, it.placement, it.key, it.value, it.headers);
            assert!(fields(returned) == fields(message.clone()));
        }
    }
    assert!(expected.next().is_none());
}

#[test]
fn rebuilt_batches_have_exactly_the_remaining_records() {
    for seed in 0..100 {
        let mut rng = fastrand::Rng::with_seed(seed);
        check_rebuild(&Vec::from_iter((0..1500).map(|_| rng.u8(..))));
    }
}
