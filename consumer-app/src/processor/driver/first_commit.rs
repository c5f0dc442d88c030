//! Commits the [start positions](crate::handle::start) in the processor's own way. Under
//! exactly-once that is a transaction, because a delayed OffsetCommit could undo a later one.
//!
//! A *start position* is the offset that a reset to `latest` or `by_duration` has chosen. The
//! consumer *holds* the partition, and delivers none of its records, until that offset is
//! committed.

use std::convert::Infallible;

use buffer_actor::HeldStart;

use crate::handle::start::HeldStarts;
use crate::processor::commit;
use crate::processor::shared::position::follow_jump;
use crate::processor::shared::{Shared, State};

/// Commits each start position once the processor has taken its partition over. Does nothing
/// without `starts`.
pub(super) async fn run(shared: &Shared, starts: Option<Box<HeldStarts>>) -> Infallible {
    // The application's listener may seek if it finds no committed offset.
    let is_ready = |state: &State, held: &HeldStart| {
        state.assignments.contains_key(held.state.name())
            && (!shared.settings.has_listener || state.is_assignment_settled)
    };
    // Commits the ready start positions, and returns those that need not be held any longer.
    let commit = async |held: &mut Vec<HeldStart>| {
        let names = shared.with(|state| {
            let ready = held.iter().filter(|held| is_ready(state, held));
            Vec::from_iter(ready.map(|held| held.state.name().clone()))
        });
        // `true` sends the commit whether or not records are unfinished. Its result is not needed,
        // because a partition is no longer held once the consumer knows of the commit.
        commit::early(shared, &names, true).await;
        shared.with(|state| {
            held.extract_if(.., |held| is_ready(state, held) && is_covered(state, held))
                .collect()
        })
    };
    if let Some(starts) = starts {
        starts.run(commit).await;
    }
    std::future::pending().await
}

/// Whether a held start position needs no further commit: the group has stored it already, or the
/// commit must stay at an unfinished record from before the reset.
fn is_covered(state: &mut State, held: &HeldStart) -> bool {
    let name = held.state.name();
    let offset = held.position.offset;
    // The partition's tracker, which decides what is committed, must first learn of the reset.
    follow_jump(state, &held.state);
    let next = state
        .scheduler
        .tracker(name)
        .and_then(|tracker| tracker.checkpoint());
    let stored = state.commits.stored_for(name, held.state.topic_id());
    next.is_some_and(|next| next.position.offset != offset)
        || stored.is_some_and(|stored| stored.offset == offset)
}
