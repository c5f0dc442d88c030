//! Joins the consecutive fetches of a partition in a lease, as the buffer's actor does. The copy
//! counts against the budget, and the responses that it was copied from are freed.

use buffer_actor::{Completed, Item};

use crate::data::{Data, Held};
use crate::notes::Seen;
use crate::world::World;

impl World {
    pub(crate) fn join(&mut self, items: Vec<Item<Data>>) -> Vec<Item<Data>> {
        let mut joined = Vec::with_capacity(items.len());
        let mut items = items.into_iter().peekable();
        while let Some(mut item) = items.next() {
            if let Item::Data(first) = &mut item {
                let is_own = |next: &Item<Data>| matches!(next, Item::Data(next) if next.partition == first.partition);
                let mut later = Vec::new();
                while let Some(Item::Data(next)) = items.next_if(is_own) {
                    later.push(next);
                }
                if !later.is_empty() {
                    self.append(first, &later);
                }
            }
            joined.push(item);
        }
        joined
    }

    fn append(&mut self, first: &mut Completed<Data>, later: &[Completed<Data>]) {
        self.notes.see(Seen::Joined);
        self.replies += 1;
        let mut copy = first.data.clone();
        copy.reply = self.replies;
        for next in later {
            // The copy would hide a gap from the reader's checks.
            if next.epoch != first.epoch || next.data.requested != copy.next {
                self.violated(format!("I6: {next:?} is joined to {first:?}"));
            }
            (first.next, first.bytes) = (next.next, first.bytes + next.bytes);
            (copy.next, copy.bytes) = (next.data.next, copy.bytes + next.data.bytes);
            copy.epoch = copy.epoch.min(next.data.epoch);
        }
        let bytes = u64::from(copy.bytes);
        self.held.push(Held {
            reply: copy.reply,
            parts: 1,
            bytes,
        });
        self.alive[copy.partition] += bytes;
        self.buffer.get_mut().charge(bytes);
        first.data = copy;
    }
}
