//! Retries the failing keys of a partial outage in turn, up to [`MAX_RETRIES`] of them per maximum backoff.
//!
//! In a full outage, any probe finds the recovery. While other records succeed, the failing keys may need different dependencies, and
//! the few probes would take hours to reach a small group that has recovered. A *pass* therefore retries many of them, in a part of
//! the slots.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{Context, Topic};

/// Retries take at most one in this many slots during a pass, since a failing call can be slow.
const SLOTS_DIVISOR: usize = 4;

/// This bounds the load on a dependency that is down: 50 calls per second with the default backoff.
const MAX_RETRIES: usize = 1_500;

#[derive(Debug)]
pub(super) struct Pass {
    next: Instant,
    /// The sequence number of the record at which the next pass continues.
    cursor: u64,
    /// Since the latest pass began, a record of the topic has succeeded or only a few keys have been failing.
    is_wanted: bool,
    /// Each retry's partition, and its key in that partition's brake. A probe may have taken it since.
    pending: VecDeque<(usize, (u32, u64))>,
}

impl Pass {
    pub(super) const fn new(next: Instant) -> Self {
        Self {
            next,
            cursor: 0,
            is_wanted: false,
            pending: VecDeque::new(),
        }
    }

    pub(super) const fn request(&mut self) {
        self.is_wanted = true;
    }

    /// The time until the next pass; `None` if it is overdue.
    pub(super) fn time_left(&self, now: Instant) -> Option<Duration> {
        (now < self.next).then(|| self.next - now)
    }
}

/// Begins a pass if one is due, and starts up to `most` of its retries. Each retry that ends starts the next.
pub(super) fn advance<T>(
    topic: &mut Topic,
    context: &mut Context<'_, T>,
    mut most: usize,
    now: Instant,
) {
    let Some(pass) = topic.outage.as_mut().map(|outage| &mut outage.pass) else {
        return;
    };
    let route = &context.routes[topic.route.0];
    if pass.pending.is_empty() && pass.is_wanted && pass.next <= now {
        (pass.next, pass.is_wanted, most) = (now + route.backoff.max(), false, usize::MAX);
        for &id in &topic.partitions {
            if let Some(brake) = &context.partitions[id].brake {
                let held = brake.retries.keys().map(|key| (id, *key));
                pass.pending.extend(held);
            }
        }
        if pass.pending.len() > MAX_RETRIES {
            let pending = pass.pending.make_contiguous();
            pending.sort_unstable_by_key(|(_, (_, sequence))| sequence.wrapping_sub(pass.cursor));
            (_, (_, pass.cursor)) = pending[MAX_RETRIES];
            pass.pending.truncate(MAX_RETRIES);
        }
    }
    let retries = route.running.saturating_sub(route.first_attempts);
    let slots = route.concurrency().div_ceil(SLOTS_DIVISOR);
    let room = slots.saturating_sub(retries);
    let started = std::iter::from_fn(|| pass.pending.pop_front()).filter_map(|(id, key)| {
        let partition = context.partitions.get_mut(id)?;
        let batch = partition.brake.as_mut()?.retries.remove(&key)?;
        partition.queue.push_retry(batch);
        Some(id)
    });
    context.changed.extend(started.take(room.min(most)));
}
