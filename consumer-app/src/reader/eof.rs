//! Adds end-of-partition signals to the result of a poll (`enable.partition.eof`).

use buffer_actor::PartitionEof;

use super::Reader;
use crate::error::Result;
use crate::records::Records;

/// The result of a poll, to which end-of-partition signals can be added.
pub(crate) trait Polled {
    /// Whether it can hold the signals. Otherwise they stay queued.
    const HAS_EOFS: bool = true;

    fn set_partition_eofs(&mut self, _: Vec<PartitionEof>) {}
}

impl Polled for Records {
    fn set_partition_eofs(&mut self, eofs: Vec<PartitionEof>) {
        self.eofs = eofs;
    }
}

impl Reader {
    /// Adds the ends that have been reached to `polled`, which ends the poll. After an error they
    /// stay queued for the next poll.
    pub(super) fn add_eofs<T: Polled>(&self, gathered: &mut Option<Result<()>>, polled: &mut T) {
        let Some(ends) = &self.ends else {
            return;
        };
        for partition in &self.delivered {
            ends.check(partition);
        }
        if !T::HAS_EOFS || matches!(gathered, Some(Err(_))) {
            return;
        }
        let eofs = ends.take();
        if !eofs.is_empty() {
            *gathered = Some(Ok(()));
            polled.set_partition_eofs(eofs);
        }
    }
}
