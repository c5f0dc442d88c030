//! Handles OffsetForLeaderEpoch responses (KIP-320) and the new leaders that Fetch responses report
//! (KIP-951).

use std::time::Instant;

use buffer_actor::EpochAnswer;
use kafka_types::{ClusterSnapshot, ErrorCode, PartitionLeader};
use kafka_wire::WireError;

use super::super::failure::OffsetLookupFailure;
use super::super::lookups::{LookupRequester, PartitionLookup};
use super::super::view::lookup_error;
use super::{Effect, EpochEndResult, MetadataMachine};
use crate::messages::NewLeader;

impl MetadataMachine {
    /// Handles the result of an OffsetForLeaderEpoch request. A failed lookup is retried after a
    /// backoff, possibly at a new leader.
    pub(crate) fn epochs(
        &mut self,
        now: Instant,
        requested: &[PartitionLookup],
        result: Result<Vec<EpochEndResult>, WireError>,
        effects: &mut Vec<Effect>,
    ) {
        self.lookups.request_ended(requested);
        let ends = match result {
            Ok(ends) => {
                self.broker_responded(effects);
                self.failed_lookups = 0;
                ends
            }
            Err(error) => {
                self.lookups_failed(now, requested, error, effects);
                self.send_requests(now, effects);
                return;
            }
        };
        let mut found = Vec::new();
        let missing = std::iter::repeat(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
        for (requested, end) in requested.iter().zip(ends.into_iter().chain(missing)) {
            let LookupRequester::Position(id, epoch) = requested.requester else {
                continue;
            };
            let deposed = matches!(end, Ok(EpochAnswer::Undefined))
                && self.lookups.awaits_a_newer_leader(requested);
            let end = if deposed {
                Err(ErrorCode::UNKNOWN_LEADER_EPOCH)
            } else {
                end
            };
            match end {
                Ok(end) => {
                    if self.lookups.finish(requested) {
                        found.push((id, epoch, end));
                    }
                }
                Err(code) => {
                    let is_current =
                        self.lookups
                            .retry(now, requested, OffsetLookupFailure::Code(code));
                    self.doubt_leader(requested);
                    if is_current && let Some(error) = lookup_error(&requested.name, code) {
                        effects.push(Effect::Report(requested.name.clone(), error));
                    }
                }
            }
        }
        if !found.is_empty() {
            effects.push(Effect::EpochsEnd(found));
        }
        self.send_requests(now, effects);
    }

    /// Updates the snapshot with the new partition leaders that a Fetch response named (KIP-951). A
    /// leader is used only if its epoch is newer than the cached one and its address is known.
    pub(crate) fn apply_new_leaders(
        &mut self,
        now: Instant,
        leaders: Vec<NewLeader>,
        effects: &mut Vec<Effect>,
    ) {
        let mut next = ClusterSnapshot::clone(&self.snapshot);
        for leader in leaders {
            let Some(name) = self.assigned.get(&leader.partition) else {
                continue;
            };
            let Ok(index) = usize::try_from(name.partition()) else {
                continue;
            };
            let topic = next.topics.get_mut(name.topic());
            let Some(known) = topic.and_then(|topic| topic.partitions.get_mut(index)) else {
                continue;
            };
            let has_address = leader.address.is_some() || next.brokers.contains_key(&leader.node);
            if !has_address || leader.epoch <= known.epoch {
                continue;
            }
            *known = PartitionLeader {
                node: Some(leader.node),
                epoch: leader.epoch,
            };
            if let Some(address) = leader.address {
                next.brokers.insert(leader.node, address);
            }
        }
        self.publish(next, effects);
        self.send_requests(now, effects);
    }
}
