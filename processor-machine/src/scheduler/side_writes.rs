//! Frees the slot of a call whose outputs or dead letter take long to write.
//!
//! A call keeps its slot while Kafka acknowledges those, which bounds their memory. If one topic is unavailable, its calls would soon
//! have all slots, and stop the records that do not need it. A slow write is therefore *detached*: it keeps its key, and counts
//! against its partition's share of the memory instead of against the slots.

use std::time::{Duration, Instant};

use super::work::Stage;
use super::{Scheduler, Work};

/// For how long a write keeps its slot.
const PATIENCE: Duration = Duration::from_millis(250);

/// The same in a partition that already has a detached write, where the next is likely to be slow too.
const SHORT_PATIENCE: Duration = Duration::from_millis(10);

impl<T> Scheduler<T> {
    /// After how long the caller should [detach](Self::detach) this call's write.
    pub fn patience(&self, work: &Work<T>) -> Duration {
        let is_slow = self.partitions[work.owner.partition].detached_bytes > 0;
        if is_slow && self.may_detach(work) {
            SHORT_PATIENCE
        } else {
            PATIENCE
        }
    }

    /// The outputs of one partition's calls can exceed the budget by themselves, so one more set of calls may run beyond it.
    fn may_detach(&self, work: &Work<T>) -> bool {
        let route = &self.routes[work.call.route.0];
        self.budget.free() > 0 || route.detached < route.concurrency()
    }

    /// Returns the call's slot while its record keeps running. Returns `false` if the memory is too full for further calls.
    pub fn detach(&mut self, work: &mut Work<T>, now: Instant) -> bool {
        self.returned(work, now);
        if work.call.stage == Stage::Returned {
            if !self.may_detach(work) {
                return false;
            }
            let (id, bytes) = (
                work.owner.partition,
                u32::try_from(work.first.bytes.max(1)).unwrap_or(u32::MAX),
            );
            work.call.stage = Stage::Detached {
                partition: id as u32,
                bytes,
            };
            self.routes[work.call.route.0].running -= 1;
            self.routes[work.call.route.0].detached += 1;
            self.partitions[id].detached_bytes += u64::from(bytes);
            self.refresh(id);
        }
        true
    }
}
