//! The sparse index with which a seek finds a record within a batch.

use crate::RecordCursor;

/// The number of marks per batch.
const MARKS: usize = 8;
/// The minimum distance between marks, since parsing fewer records than this is cheap.
const MIN_STRIDE: u32 = 32;

/// A sparse index of a batch: the byte position of every `stride`-th record.
///
/// A poll nearly always ends inside a batch, because `max.poll.records` is not a multiple of the
/// producers' batch sizes. The next poll's start is found from the nearest mark, without parsing
/// all delivered records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Marks {
    /// The number of records between two marks.
    stride: u32,
    positions: [u32; MARKS],
}

impl Marks {
    /// An index that knows only the start of the batch.
    pub(crate) const NONE: Self = Self {
        stride: u32::MAX,
        positions: [0; MARKS],
    };

    /// Creates the index for a batch of `count` records. Validation must [set](Self::set) each mark
    /// as it reaches it.
    pub(crate) fn new(count: u32) -> Self {
        Self {
            stride: count.div_ceil(MARKS as u32).max(MIN_STRIDE),
            ..Self::NONE
        }
    }

    pub(crate) fn stride(&self) -> u32 {
        self.stride
    }

    /// Stores that record `index`, a multiple of the stride, begins at byte `at`.
    pub(crate) fn set(&mut self, index: u32, at: usize) {
        if let Some(position) = self.positions.get_mut((index / self.stride) as usize) {
            // `Decoder` limits a batch to `u32::MAX` bytes.
            *position = at as u32;
        }
    }

    /// The last mark at or before record `index`.
    pub(crate) fn before(&self, index: u32) -> RecordCursor {
        let slot = index / self.stride;
        match self.positions.get(slot as usize) {
            Some(at) => RecordCursor::new(*at, slot * self.stride),
            None => RecordCursor::default(),
        }
    }
}
