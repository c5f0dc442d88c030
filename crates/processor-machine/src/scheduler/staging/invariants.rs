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
        let mut writing = 0;
        let mut count = 0;
        let mut staged_bytes = 0;
        let mut selected_bytes = 0;
        let mut writes = Vec::new();
        for record in records {
            let number = record.receipt().number;
            let bytes = bytes_of(record, objects);
            match record.state() {
                State::Writing(write) => {
                    writes.push((record.order_key(), number, *write, false));
                    writing += 1;
                    count += 1;
                    staged_bytes += bytes;
                }
                State::Staged(outputs) => {
                    assert!(self.first <= number);
                    count += 1;
                    staged_bytes += bytes;
                    if outputs.is_selected {
                        selected_bytes += bytes;
                    }
                }
                State::Recalled(write) => writes.push((record.order_key(), number, *write, true)),
                State::Pending | State::Finished => assert!(!objects.contains_key(&number)),
            }
        }
        assert_eq!(
            (writing, count, staged_bytes, selected_bytes),
            (self.writing, self.count, self.bytes, self.selected_bytes)
        );
        self.chains.check(&writes);
    }
}

impl<T> Scheduler<T> {
    /// The tickets of all writes that are not acknowledged.
    pub(crate) fn tickets(&self) -> Vec<Ticket> {
        let tickets = self.partitions.iter().flat_map(|(id, partition)| {
            partition
                .stored()
                .filter_map(move |record| match record.state() {
                    State::Writing(write) if write.unacknowledged > 0 => {
                        Some(ticket(id, record.receipt().number, *write))
                    }
                    _ => None,
                })
        });
        tickets.collect()
    }
}
