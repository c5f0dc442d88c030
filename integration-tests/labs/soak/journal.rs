//! The records that a group has processed, in a file that all its members append to.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Result;
use integration_tests::kafka::JavaText;
use integration_tests::lab::Target;

use super::member::Group;

/// A record's partition and offset.
type Entry = (i32, i64);

/// The size of an entry. It divides the page size, so a write that a kill cuts short ends between
/// two entries.
const ENTRY: usize = 16;

pub(crate) struct Journal(File);

impl Journal {
    pub(crate) fn open(folder: &Path, group: Group) -> io::Result<Self> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(path(folder, group))?;
        Ok(Self(file))
    }

    /// Appends the entries in one unbuffered write, so that they survive the process.
    pub(crate) fn append(&self, entries: impl IntoIterator<Item = Entry>) -> io::Result<()> {
        let numbers = entries
            .into_iter()
            .flat_map(|(partition, offset)| [partition.into(), offset]);
        (&self.0).write_all(&numbers.flat_map(i64::to_be_bytes).collect::<Vec<u8>>())
    }
}

fn path(folder: &Path, group: Group) -> PathBuf {
    folder.join(format!("{group}.journal"))
}

pub(crate) fn read(folder: &Path, group: Group) -> Result<Vec<Entry>> {
    let bytes = fs::read(path(folder, group))?;
    let entries = bytes.chunks(ENTRY).map(|entry| {
        let (partition, offset) = entry.split_at(ENTRY / 2);
        let partition = i64::from_be_bytes(partition.try_into()?).try_into()?;
        Ok((partition, i64::from_be_bytes(offset.try_into()?)))
    });
    entries.collect()
}

/// Requires that each input was processed, and outside a share group for the first time in the
/// order of its key. Kills and seeks repeat records, so repeats are only counted.
pub(crate) fn judge(group: Group, entries: &[Entry], inputs: &[JavaText]) -> Target {
    let keys: HashMap<Entry, &str> = inputs
        .iter()
        .map(|input| ((input.partition, input.offset), input.key.as_str()))
        .collect();
    let (mut processed, mut latest) = (HashSet::new(), HashMap::new());
    let (mut unknown, mut repeated, mut reordered) = (0, 0, 0);
    for &entry in entries {
        let Some(key) = keys.get(&entry) else {
            unknown += 1;
            continue;
        };
        if !processed.insert(entry) {
            repeated += 1;
        } else if latest
            .insert(key, entry)
            .is_some_and(|before| before > entry)
        {
            reordered += 1;
        }
    }
    let lost = inputs.len() - processed.len();
    let keeps_order = reordered == 0 || group == Group::Share;
    Target {
        is_met: !inputs.is_empty() && lost == 0 && unknown == 0 && keeps_order,
        description: format!(
            "{group}: {lost} lost, {reordered} out of key order, {unknown} unknown, {repeated} repeated"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeats_are_tolerated() {
        let inputs = [(0, "a"), (1, "b"), (2, "a")].map(|(offset, key)| JavaText {
            partition: 0,
            offset,
            key: key.into(),
            value: String::new(),
        });
        let passes_in = |group, offsets: &[i64]| {
            let entries: Vec<Entry> = offsets.iter().map(|&offset| (0, offset)).collect();
            judge(group, &entries, &inputs).is_met
        };
        let passes = |offsets: &[i64]| passes_in(Group::Processor, offsets);
        assert!(passes(&[1, 0, 2, 0, 2]));
        assert!(!passes(&[0, 2, 2]), "lost");
        assert!(!passes(&[2, 0, 1]), "out of key order");
        assert!(!passes(&[0, 1, 2, 3]), "unknown");
        assert!(passes_in(Group::Share, &[2, 0, 1]));
        assert!(!passes_in(Group::Share, &[2, 0]), "lost");
    }
}
