//! Copies of the records that an application has sent to one partition at about the same time.

use std::sync::Arc;

use bytes::Bytes;

use crate::{Placement, View};

type Header = (Bytes, Option<Bytes>);

struct Entry {
    /// Where its key begins. The value follows it.
    start: u32,
    /// The lengths, which are negative for null.
    key: i32,
    value: i32,
    headers_end: u32,
    timestamp: i64,
    placement: Placement,
}

/// The records share their allocations, their deadline and their entry in each queue.
pub(crate) struct Parcel {
    topic: Arc<str>,
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    headers: Vec<Header>,
}

/// The elements by which `list` must grow for `added` more.
fn growth<T>(list: &Vec<T>, added: usize) -> usize {
    match (list.len() + added).saturating_sub(list.capacity()) {
        0 => 0,
        lacking => lacking.max(list.capacity()),
    }
}

fn grow<T>(list: &mut Vec<T>, added: usize) {
    list.reserve_exact(list.capacity() - list.len() + growth(list, added));
}

fn payload(record: &View<'_>) -> usize {
    record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len)
}

impl Parcel {
    pub(crate) const fn new(topic: Arc<str>) -> Self {
        Self {
            topic,
            bytes: Vec::new(),
            entries: Vec::new(),
            headers: Vec::new(),
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.entries.len()
    }

    /// The memory that `record` would add, including its index in a queue.
    pub(crate) fn cost(&self, record: &View<'_>) -> usize {
        /// What an allocator adds to a header's name and value.
        const PADDING: usize = 64;
        let headers = record
            .headers
            .iter()
            .map(|(name, value)| PADDING + name.len() + value.as_ref().map_or(0, Bytes::len));
        growth(&self.bytes, payload(record))
            + growth(&self.entries, 1) * (size_of::<Entry>() + size_of::<usize>())
            + growth(&self.headers, record.headers.len()) * size_of::<Header>()
            + headers.sum::<usize>()
    }

    /// The record must be smaller than 2 GiB. `now` is its timestamp if it has none.
    pub(crate) fn push(&mut self, record: &View<'_>, now: i64) {
        grow(&mut self.bytes, payload(record));
        grow(&mut self.entries, 1);
        grow(&mut self.headers, record.headers.len());
        let start = self.bytes.len() as u32;
        let [key, value] = [record.key, record.value].map(|field| {
            field.map_or(-1, |field| {
                self.bytes.extend_from_slice(field);
                field.len() as i32
            })
        });
        // A clone could keep a much larger buffer alive, such as a consumer's Fetch response.
        self.headers
            .extend(record.headers.iter().map(|(name, value)| {
                (
                    Bytes::copy_from_slice(name),
                    value.as_deref().map(Bytes::copy_from_slice),
                )
            }));
        self.entries.push(Entry {
            start,
            key,
            value,
            headers_end: self.headers.len() as u32,
            timestamp: record.timestamp.unwrap_or(now),
            placement: record.placement,
        });
    }

    pub(crate) fn get(&self, index: usize) -> View<'_> {
        let entry = &self.entries[index];
        let mut rest = &self.bytes[entry.start as usize..];
        let [key, value] =
            [entry.key, entry.value].map(|length| rest.split_off(..usize::try_from(length).ok()?));
        let first_header = index
            .checked_sub(1)
            .map_or(0, |previous| self.entries[previous].headers_end);
        View {
            topic: &self.topic,
            placement: entry.placement,
            timestamp: Some(entry.timestamp),
            key,
            value,
            headers: &self.headers[first_header as usize..entry.headers_end as usize],
        }
    }
}
