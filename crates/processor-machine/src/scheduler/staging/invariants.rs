//! The checks of the model test.

use producer_actor::Ticket;

use super::acknowledgements::ticket;
use super::{Objects, Scheduler, Stage, State, Stored, bytes_of};

impl Stage {
    /// Recomputes the counts and the chains from the state array.
    pub(in crate::scheduler) fn check<'a, T>(
        &self,
        objects: &Objects<T>,
        records: impl Iterator<Item = Stored<'a>>,
    ) {
        let (mut counts, mut writes) = ((0, 0, 0, 0), Vec::new());
        for record in records {
            let (number, bytes) = (record.receipt().number, bytes_of(record, objects));
            match record.state() {
                State::Writing(write) => {
                    writes.push((record.order_key(), number, *write, false));
                    counts = (counts.0 + 1, counts.1 + 1, counts.2 + bytes, counts.3);
                }
                State::Staged(outputs) => {
                    assert!(self.first <= number);
                    let selected = bytes * u64::from(outputs.is_selected);
                    counts = (
                        counts.0,
                        counts.1 + 1,
                        counts.2 + bytes,
                        counts.3 + selected,
                    );
                }
                State::Recalled(write) => writes.push((record.order_key(), number, *write, true)),
                State::Pending | State::Finished => assert!(!objects.contains_key(&number)),
            }
        }
        assert_eq!(
            counts,
            (self.writing, self.count, self.bytes, self.selected_bytes)
        );
        self.chains.check(&writes);
    }
}

impl<T> Scheduler<T> {
    /// The tickets of all writes that are not acknowledged.
    pub(crate) fn tickets(&self) -> Vec<Ticket> {
        let tickets = self.partitions.iter().flat_map(|(id, partition)| {
            partition.stored().filter_map(move |it| match it.state() {
                State::Writing(write) if write.unacknowledged > 0 => {
                    Some(ticket(id, it.receipt().number, *write))
                }
                _ => None,
            })
        });
        tickets.collect()
    }
}
