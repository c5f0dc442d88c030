//! Chooses the offsets of a commit, and decides which partitions later commits may omit.
//!
//! A commit omits a partition only after this member's own commit of the same offset has succeeded
//! under the current assignment, and only until its [renewal](crate::renewal) is due. It omits none
//! if another client may commit for the consumer: under a manual assignment, or once the
//! application has the group metadata.

use std::sync::Arc;
use std::time::Instant;

use buffer_actor::{PartitionState, Stamp};
use kafka_types::TopicPartition;

use super::Holdings;
use crate::changes::{Changes, OffsetReading};
use crate::commit::{BoundOffset, BoundOffsets, CommitOutcome, Lookups};
use crate::error::GroupError;
use crate::messages::Selection;
use crate::renewal::omission_period;

/// A commit that is ready for the machine.
#[derive(Default)]
pub(crate) struct Prepared {
    pub(crate) offsets: BoundOffsets,
    pub(crate) lookups: Lookups,
    pub(crate) settlement: Settlement,
}

/// The partitions that later commits may omit if this one succeeds, each with the time at which
/// that ends.
#[derive(Default)]
pub(crate) struct Settlement(Vec<(Stamp, Option<Instant>)>);

impl Settlement {
    pub(crate) fn apply(self, outcome: &CommitOutcome) {
        for (stamp, until) in self.0 {
            if !outcome.failed.contains_key(stamp.state().name()) {
                stamp.settle(until);
            }
        }
    }
}

impl Holdings {
    /// Prepares a commit call: of explicit offsets, or of all delivered records.
    ///
    /// # Errors
    /// The application chose a partition that this member does not own, or metadata that is too
    /// long for a request.
    pub(crate) fn commit(
        &mut self,
        wanted: Selection,
        is_subscribed: bool,
        now: Instant,
    ) -> Result<Prepared, GroupError> {
        let mut changes = match wanted {
            Selection::Chosen(offsets) => {
                let offsets = self.check(offsets, |name| self.is_own(name, is_subscribed))?;
                return Ok(self.prepare_unstamped(offsets, &[], now));
            }
            Selection::Delivered(mut offsets) => {
                // Partitions that are being revoked deliver no more records, so their offsets are
                // final and safe to read now.
                for (name, offset) in BoundOffset::delivered(self.leaving.values()) {
                    offsets.entry(name).or_insert(offset);
                }
                self.retain_owned(&mut offsets, is_subscribed);
                let mut states = self.shared.all();
                states.retain(|state| self.omits_quiet() && !state.is_revoked());
                return Ok(self.prepare_unstamped(offsets, &states, now));
            }
            Selection::Changed(changes) => changes,
            Selection::DeliveredByNow => Changes::delivered(&self.shared, now),
        };
        self.retain_owned(&mut changes.unsettled.offsets, is_subscribed);
        self.retain_owned(&mut changes.probe.offsets, is_subscribed);
        self.last_call = Some(now);
        Ok(self.prepare_changes(changes, |_, _| true, now))
    }

    /// Prepares an automatic commit of all assigned partitions. `has_manual_commit` selects those
    /// that a call of the application has pending.
    pub(crate) fn processed(
        &mut self,
        has_manual_commit: impl Fn(&TopicPartition) -> bool,
        now: Instant,
    ) -> Prepared {
        let mut changes = Changes::processed(&self.shared, now);
        // The machine drops the offsets of these partitions, so only the call's result may settle
        // them.
        for reading in [&mut changes.unsettled, &mut changes.probe] {
            reading
                .stamps
                .retain(|stamp| !has_manual_commit(stamp.state().name()));
        }
        let stores_manually = self.stores_manually;
        // The processed offset may be below the position, which a call would send.
        let is_complete = |state: &PartitionState, offset: &BoundOffset| {
            stores_manually || state.offsets().given == Some(offset.next.offset)
        };
        self.prepare_changes(changes, is_complete, now)
    }

    /// Prepares the automatic commit of a revocation, which omits nothing.
    pub(crate) fn handed_over(&mut self, partitions: &[TopicPartition], now: Instant) -> Prepared {
        let states = partitions.iter().filter_map(|name| {
            let leaving = self.leaving.get(name).map(Arc::clone);
            leaving.or_else(|| self.shared.get(name))
        });
        let states: Vec<_> = states.collect();
        let offsets = BoundOffset::read(&states, PartitionState::auto_commit_offset);
        self.prepare_unstamped(offsets, &states, now)
    }

    /// Prepares a commit that has only renewals.
    pub(crate) fn renewed(&mut self, now: Instant) -> Prepared {
        let mut states = self.shared.all();
        states.retain(|state| !state.is_revoked());
        self.prepare_unstamped(BoundOffsets::new(), &states, now)
    }

    /// Returns the renewals that the last call has postponed, for a member that is about to leave
    /// without an automatic commit.
    pub(crate) fn postponed(&mut self, now: Instant) -> BoundOffsets {
        let mut offsets = BoundOffsets::new();
        if let Some(called_at) = self.last_call.take() {
            for state in self
                .assigned
                .iter()
                .filter_map(|name| self.shared.get(name))
            {
                if let Some(tenure) = self.tenure(state.name())
                    && self.renewals.recent_until(state.name()) <= Some(called_at)
                {
                    // The partitions are released before a lookup could end, so an offset that
                    // needs one keeps its last renewal.
                    let lookups = &mut Lookups::new();
                    self.renewals
                        .add(&state, tenure, &mut offsets, lookups, now);
                }
            }
        }
        offsets
    }

    /// Makes the next commit read all partitions.
    pub(super) fn unsettle_all(&self) {
        self.shared.all().iter().for_each(|state| state.unsettle());
    }

    /// Prepares a commit whose offsets may differ from those that the next commit of all partitions
    /// would send.
    fn prepare_unstamped(
        &mut self,
        mut offsets: BoundOffsets,
        states: &[Arc<PartitionState>],
        now: Instant,
    ) -> Prepared {
        for state in offsets.keys().filter_map(|name| self.shared.get(name)) {
            state.unsettle();
        }
        let lookups = self.renew(&mut offsets, states, now);
        Prepared {
            offsets,
            lookups,
            settlement: Settlement::default(),
        }
    }

    fn prepare_changes(
        &mut self,
        Changes { unsettled, probe }: Changes,
        is_complete: impl Fn(&PartitionState, &BoundOffset) -> bool,
        now: Instant,
    ) -> Prepared {
        let mut prepared = Prepared::default();
        self.add(&mut prepared, unsettled, &is_complete, now);
        if prepared.offsets.is_empty() {
            self.add(&mut prepared, probe, &is_complete, now);
        }
        prepared
    }

    /// Adds a reading and its renewals to a commit that has no offsets yet. `is_complete` is true
    /// for an offset whose success leaves nothing to commit for its partition.
    fn add(
        &mut self,
        prepared: &mut Prepared,
        OffsetReading { stamps, offsets }: OffsetReading,
        is_complete: &impl Fn(&PartitionState, &BoundOffset) -> bool,
        now: Instant,
    ) {
        prepared.offsets = offsets;
        let states = stamps.iter().map(Stamp::state);
        let states = states.filter(|state| self.omits_quiet() && !state.is_revoked());
        let states: Vec<_> = states.cloned().collect();
        let lookups = self.renew(&mut prepared.offsets, &states, now);
        prepared.lookups.extend(lookups);
        let renewal = now + omission_period(self.assigned.len());
        for stamp in stamps {
            let state = stamp.state();
            let name = state.name();
            let until = match prepared.offsets.get(name) {
                _ if !self.is_sole_committer(name) => continue,
                Some(offset) if is_complete(state, offset) => {
                    stamp.begin_commit();
                    Some(renewal)
                }
                Some(_) => {
                    state.unsettle();
                    continue;
                }
                // The result of the last renewal is not known here, so the next one must not wait
                // for a whole period.
                None if self.omits_quiet() => self.renewals.recent_until(name),
                None => None,
            };
            prepared.settlement.0.push((stamp, until));
        }
    }

    /// Whether only commits of the partition's current assignment can change the group's offset.
    fn is_sole_committer(&self, name: &TopicPartition) -> bool {
        self.assigned.contains(name)
            && !self.leaving.contains_key(name)
            && !self.renewals.is_identity_shared
    }

    fn is_own(&self, name: &TopicPartition, is_subscribed: bool) -> bool {
        !is_subscribed || self.assigned.contains(name) || self.leaving.contains_key(name)
    }

    /// Drops the partitions whose revocation has ended, because another member may own them. They
    /// can still appear in the state shared with the buffer, which removes them asynchronously.
    fn retain_owned(&self, offsets: &mut BoundOffsets, is_subscribed: bool) {
        let is_released = |name: &TopicPartition| {
            !self.leaving.contains_key(name)
                && self
                    .shared
                    .get(name)
                    .is_some_and(|state| state.is_revoked())
        };
        offsets.retain(|name, _| self.is_own(name, is_subscribed) && !is_released(name));
    }
}
