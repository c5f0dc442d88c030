//! Which of a partition's delivered records the application has not stored yet.
//!
//! Each delivery and each jump is applied as it happens, under the partition's lock. Samples of the
//! position could not distinguish a truncation from a reset that moves forward.
//!
//! The *position* is the next offset to deliver. A *jump* moves it other than by a delivery.

/// The unstored records lie in `start..records_end`. From `records_end` to the position, there are
/// only transaction markers, aborted records and gaps.
#[derive(Debug)]
pub(super) struct Unstored {
    start: i64,
    records_end: i64,
    /// The target of the last seek or forward reset. A late store of an earlier record must not
    /// undo that jump.
    floor: i64,
    next_jump: NextJump,
    /// A seek has moved forward, and nothing after its target is stored. Passing a transaction
    /// marker must then not store the position, which would commit the skipped records.
    has_skipped: bool,
}

/// The cause of the next change of the position.
#[derive(Debug, Clone, Copy)]
enum NextJump {
    /// A lookup or a truncation. While a lookup is pending, the value is the position before it.
    Lookup(Option<i64>),
    /// The application's seek, which discards the unstored records.
    Seek,
}

impl Unstored {
    pub(super) const NONE: Self = Self {
        start: 0,
        records_end: 0,
        floor: 0,
        next_jump: NextJump::Lookup(None),
        has_skipped: false,
    };

    /// The offset to seek back to in order to redeliver all unstored records, if there are any.
    pub(super) fn first(&self) -> Option<i64> {
        (self.start < self.records_end).then_some(self.start)
    }

    pub(super) const fn records(&self) -> std::ops::Range<i64> {
        self.start..self.records_end
    }

    /// Whether no delivered record lies at or after `offset`.
    pub(super) const fn is_after_records(&self, offset: i64) -> bool {
        offset >= self.records_end
    }

    /// Notes a delivery whose last record precedes `records_end`.
    pub(super) const fn deliver(&mut self, records_end: i64) {
        self.records_end = records_end;
    }

    /// Notes that the application has stored the records before `next`.
    pub(super) fn store(&mut self, next: i64) {
        self.start = next.max(self.floor);
        self.has_skipped = next < self.floor;
    }

    /// Counts the offsets up to `position` as stored if all records before it are, unless a seek
    /// has skipped records. Returns whether that has passed any offset.
    pub(super) const fn pass_markers(&mut self, position: i64) -> bool {
        let passes =
            self.start < position && self.is_after_records(self.start) && !self.has_skipped;
        if passes {
            self.start = position;
        }
        passes
    }

    /// Notes that the next jump is the application's seek.
    pub(super) const fn begin_seek(&mut self) {
        self.next_jump = NextJump::Seek;
    }

    /// Applies a change of the position. `None` is a position that is being looked up.
    pub(super) fn jump(&mut self, from: Option<i64>, to: Option<i64>) {
        let cause = self.next_jump;
        self.next_jump = NextJump::Lookup(None);
        match cause {
            NextJump::Seek => {
                // A target that is still being looked up may be ahead too. The lookup's result
                // causes another jump, which replaces the 0 below.
                if to.is_none_or(|to| to > self.start) {
                    self.has_skipped = true;
                }
                self.restart(to.unwrap_or(0));
            }
            NextJump::Lookup(earlier) => match (from.or(earlier), to) {
                // A lookup begins. Its result will be compared with the position before it.
                (from, None) => self.next_jump = NextJump::Lookup(from),
                // The records before a truncation remain.
                (Some(from), Some(to)) if to <= from => self.rewind(to),
                // A reset that moves forward has passed only deleted records.
                (_, Some(to)) => self.restart(to),
            },
        }
    }

    /// Forgets the records from `position` on, which will be delivered again.
    pub(super) fn rewind(&mut self, position: i64) {
        self.start = self.start.min(position);
        self.records_end = self.records_end.min(position);
        self.floor = self.floor.min(position);
    }

    /// Begins again at `position`, with no unstored record.
    const fn restart(&mut self, position: i64) {
        self.start = position;
        self.records_end = position;
        self.floor = position;
    }
}
