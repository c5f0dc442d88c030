//! Starts the application's `list_offsets` calls, and passes the results of ListOffsets requests to
//! them and to the buffer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::super::failure::OffsetLookupFailure;
use super::super::lookups::{LookupRequester, PartitionLookup, WantedOffset};
use super::super::queries::QueryId;
use super::super::request_queue::TopicSelector;
use super::super::view::lookup_error;
use super::{Effect, MetadataMachine, Offset};
use crate::model::OffsetSpec;

/// How long a lookup that accepts a partial result waits for all its partitions.
const PARTIAL_AFTER: Duration = Duration::from_millis(500);

impl MetadataMachine {
    /// Starts the application's `list_offsets` call. `wanted` must not be empty.
    pub(crate) fn list_offsets(
        &mut self,
        now: Instant,
        id: QueryId,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
        effects: &mut Vec<Effect>,
    ) {
        self.begin_query(now, id, wanted);
        self.send_requests(now, effects);
    }

    /// Like [`list_offsets`](Self::list_offsets), but the call may return only some offsets, so
    /// that a partition without a leader does not delay the others.
    pub(crate) fn list_available_offsets(
        &mut self,
        now: Instant,
        id: QueryId,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
        effects: &mut Vec<Effect>,
    ) {
        self.begin_query(now, id, wanted);
        self.queries.accept_partial(id, now + PARTIAL_AFTER);
        self.send_requests(now, effects);
    }

    fn begin_query(
        &mut self,
        now: Instant,
        id: QueryId,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
    ) {
        let until = now + self.config.api_timeout;
        self.queries.begin(id, until, wanted.keys().cloned());
        for (name, spec) in wanted {
            self.request_if_new(name.topic());
            self.lookups.insert(
                now,
                PartitionLookup {
                    requester: LookupRequester::Query(id),
                    name,
                    wanted: WantedOffset::Offset(spec),
                    leader: None,
                    leader_epoch: -1,
                },
            );
        }
    }

    /// Handles the result of a ListOffsets request.
    pub(crate) fn offsets(
        &mut self,
        now: Instant,
        requested: &[PartitionLookup],
        result: Result<Vec<Offset>, WireError>,
        effects: &mut Vec<Effect>,
    ) {
        self.lookups.request_ended(requested);
        match result {
            Ok(offsets) => {
                self.broker_responded(effects);
                self.failed_lookups = 0;
                self.apply_offsets(now, requested, offsets, effects);
            }
            Err(error) => self.lookups_failed(now, requested, error, effects),
        }
        self.send_requests(now, effects);
    }

    /// Requests metadata after a leader has rejected a lookup.
    pub(super) fn doubt_leader(&mut self, requested: &PartitionLookup) {
        self.failed_leaders.extend(requested.leader);
        self.requests.want(TopicSelector::Names);
    }

    /// Schedules retries for the lookups of a request that got no usable response.
    pub(super) fn lookups_failed(
        &mut self,
        now: Instant,
        requested: &[PartitionLookup],
        error: WireError,
        effects: &mut Vec<Effect>,
    ) {
        self.failed_lookups = self.failed_lookups.saturating_add(1);
        self.unusable(now, &error, self.failed_lookups, effects);
        let unknown_until = now + self.report_after();
        self.requests.want(TopicSelector::Names);
        for requested in requested {
            let failure = OffsetLookupFailure::Wire(error.clone());
            let is_current = self.lookups.retry(now, requested, failure.clone());
            if is_current && let LookupRequester::Query(query) = requested.requester {
                let ended = self
                    .queries
                    .failed(query, &requested.name, failure, unknown_until);
                self.end_queries(ended, effects);
            }
        }
        self.last_error = Some(error);
    }

    fn apply_offsets(
        &mut self,
        now: Instant,
        requested: &[PartitionLookup],
        offsets: Vec<Offset>,
        effects: &mut Vec<Effect>,
    ) {
        let mut found = Vec::new();
        let mut epochs = Vec::new();
        let mut ended = Vec::new();
        let unknown_until = now + self.report_after();
        let missing = std::iter::repeat(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
        for (requested, offset) in requested.iter().zip(offsets.into_iter().chain(missing)) {
            match (requested.requester, offset) {
                (LookupRequester::Position(id, epoch), Ok(Some(listed))) => {
                    if self.lookups.finish(requested) {
                        found.push((id, epoch, listed.offset));
                        if let Some(leader_epoch) = listed.leader_epoch {
                            epochs.push((id, epoch, leader_epoch));
                        }
                    }
                }
                // With `auto.offset.reset=by_duration`, no record was recent enough, so the end
                // offset of the log is looked up instead.
                (LookupRequester::Position(..), Ok(None))
                    if matches!(requested.wanted, WantedOffset::Since(_)) =>
                {
                    if self.lookups.finish(requested) {
                        self.lookups.insert(
                            now,
                            PartitionLookup {
                                wanted: WantedOffset::Offset(OffsetSpec::Latest),
                                ..requested.clone()
                            },
                        );
                    }
                }
                // The broker returned neither an offset nor an error. It does not know the offset
                // yet, so the lookup is retried.
                (LookupRequester::Position(..), Ok(None)) => {
                    self.lookups.retry(
                        now,
                        requested,
                        OffsetLookupFailure::Code(ErrorCode::OFFSET_NOT_AVAILABLE),
                    );
                }
                (LookupRequester::Position(..), Err(code)) => {
                    let is_current =
                        self.lookups
                            .retry(now, requested, OffsetLookupFailure::Code(code));
                    self.doubt_leader(requested);
                    if is_current && let Some(error) = lookup_error(&requested.name, code) {
                        effects.push(Effect::Report(requested.name.clone(), error));
                    }
                }
                (LookupRequester::Query(query), Ok(listed)) => {
                    if self.lookups.finish(requested) {
                        ended.extend(self.queries.found(query, &requested.name, listed));
                    }
                }
                // The topic's message format has no timestamps. The result of a lookup by time is
                // then "no offset" and not an error, as in the Java client.
                (LookupRequester::Query(query), Err(ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT)) => {
                    if self.lookups.finish(requested) {
                        ended.extend(self.queries.found(query, &requested.name, None));
                    }
                }
                (LookupRequester::Query(query), Err(code)) => {
                    if self
                        .lookups
                        .retry(now, requested, OffsetLookupFailure::Code(code))
                    {
                        self.doubt_leader(requested);
                        let rejected = self.queries.failed(
                            query,
                            &requested.name,
                            OffsetLookupFailure::Code(code),
                            unknown_until,
                        );
                        ended.extend(rejected);
                    }
                }
            }
        }
        if !epochs.is_empty() {
            effects.push(Effect::FoundEpochs(epochs));
        }
        if !found.is_empty() {
            effects.push(Effect::Found(found));
        }
        self.end_queries(ended, effects);
    }
}
