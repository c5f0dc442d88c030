//! Ends transactions in the logs and groups that they wrote to.

use std::time::Duration;

use super::{Cluster, PartitionId};
use crate::records::BatchBuilder;
use crate::transactions::{Markers, Outcome, Participant};

impl Cluster {
    /// Aborts the transactions that have timed out, and writes the markers that are due.
    pub(crate) fn advance_transactions(&mut self, now: Duration) {
        while let Some(markers) = self.transactions.poll_markers(now) {
            for participant in &markers.participants {
                match *participant {
                    Participant::Log(partition) => self.write_marker(partition, &markers),
                    Participant::Offsets(partition) => {
                        let (producer, outcome) = (markers.producer.id, markers.outcome);
                        self.groups.end_transaction(partition, producer, outcome);
                    }
                }
            }
        }
    }

    /// Appends a marker, unless the topic was deleted.
    fn write_marker(&mut self, (topic, index): PartitionId, markers: &Markers) {
        let now = self.settings.clock.now();
        let Some(name) = self.topics.name_of(topic).cloned() else {
            return;
        };
        let Some((partition, decoder, id)) = self.partition_mut(&name, index) else {
            return;
        };
        let (producer, commit) = (markers.producer, markers.outcome == Outcome::Commit);
        let marker = BatchBuilder::end_transaction(producer.id, producer.epoch, commit)
            .base_offset(partition.log.log_end_offset())
            .leader_epoch(partition.leader_epoch)
            .timestamp(now);
        if let Err(error) = partition.log.append_as_is(&marker.build(), decoder) {
            tracing::error!(topic = &*name, partition = index, %error, "cannot write a marker");
        }
        self.purgatory.wake(id);
    }
}
