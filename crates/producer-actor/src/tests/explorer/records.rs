//! The records of a scenario, and sets of them.

use std::fmt;

/// The most records in a scenario.
pub(super) const MAX_RECORDS: u8 = 6;
/// The most transactions in a scenario.
pub(super) const MAX_TRANSACTIONS: u8 = 2;

/// A record's position in its scenario, which is also the order of admission.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Record(pub(super) u8);

impl Record {
    /// Stands for a transaction's input offsets, which the group coordinator writes to a log like a
    /// record.
    pub(super) const fn offsets_of(transaction: u8) -> Self {
        Self(MAX_RECORDS + transaction)
    }

    pub(super) const fn is_offsets(self) -> bool {
        self.0 >= MAX_RECORDS
    }

    pub(super) const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_offsets() {
            true => write!(f, "offsets{}", self.0 - MAX_RECORDS),
            false => write!(f, "r{}", self.0),
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct RecordSet(u8);

impl RecordSet {
    pub(super) const fn contains(self, record: Record) -> bool {
        self.0 & (1 << record.0) != 0
    }

    pub(super) const fn insert(&mut self, record: Record) {
        self.0 |= 1 << record.0;
    }

    pub(super) const fn remove(&mut self, record: Record) {
        self.0 &= !(1 << record.0);
    }

    pub(super) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) const fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(super) const fn first(self) -> Option<Record> {
        match self.0 {
            0 => None,
            bits => Some(Record(bits.trailing_zeros() as u8)),
        }
    }

    /// In ascending order.
    pub(super) fn iter(mut self) -> impl Iterator<Item = Record> {
        std::iter::from_fn(move || {
            let first = self.first()?;
            self.remove(first);
            Some(first)
        })
    }
}

impl FromIterator<Record> for RecordSet {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let mut set = Self::default();
        records.into_iter().for_each(|record| set.insert(record));
        set
    }
}

impl fmt::Debug for RecordSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
