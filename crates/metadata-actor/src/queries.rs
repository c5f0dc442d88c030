//! The application's pending `list_offsets` calls. A call either returns the offsets of all its
//! partitions, or fails with an error that names the partitions whose lookup failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::failure::OffsetLookupFailure;
use crate::model::ListedOffset;

/// Identifies one `list_offsets`, `list_topics` or `partitions_for` call of the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct QueryId(pub(crate) u64);

/// The result of a `list_offsets` call: the offset of each partition, or `None` if no offset
/// matches, as for a timestamp after the last record.
pub(crate) type Listed = BTreeMap<TopicPartition, Option<ListedOffset>>;

/// Why an offset lookup failed.
#[doc(alias = "ListOffsetsError")]
#[derive(Debug, Clone)]
pub enum OffsetsUnknown {
    /// The lookups of the listed partitions last failed with this error code. Partitions of the
    /// same call that failed with another error are not listed.
    Refused(Vec<TopicPartition>, ErrorCode),
    /// A broker that the lookup needed could not be reached.
    Unreachable(WireError),
}

#[derive(Debug, Default)]
pub(super) struct Queries {
    open: BTreeMap<QueryId, Query>,
    /// The [`Query::deadline`] of each open call.
    deadlines: BTreeSet<(Instant, QueryId)>,
}

#[derive(Debug)]
struct Query {
    until: Instant,
    missing: BTreeMap<TopicPartition, Missing>,
    /// The [`Missing::unknown_until`] of each partition that has one.
    unknown: BTreeSet<(Instant, TopicPartition)>,
    found: Listed,
    /// From this time on, the call ends as soon as any partition has its offset.
    partial_from: Option<Instant>,
}

/// The state of one partition of a `list_offsets` call whose offset has not been found yet.
#[derive(Debug, Default)]
struct Missing {
    /// The error for this partition in the last Metadata response, which explains why its leader is
    /// unknown.
    metadata: Option<ErrorCode>,
    /// Why the last ListOffsets request failed.
    lookup: Option<OffsetLookupFailure>,
    /// An earlier deadline for the `list_offsets` call than `default.api.timeout.ms`. It is set
    /// while brokers report that this partition does not exist, so that the call fails within
    /// seconds.
    unknown_until: Option<Instant>,
}

impl Missing {
    fn failure(&self) -> Option<OffsetLookupFailure> {
        self.metadata
            .map(OffsetLookupFailure::Code)
            .or_else(|| self.lookup.clone())
    }

    fn code(&self) -> Option<ErrorCode> {
        self.failure()
            .map_or(Some(ErrorCode::REQUEST_TIMED_OUT), |failure| failure.code())
    }

    /// Evaluates the partition's latest error, and returns its code if it is not retriable.
    /// `UNKNOWN_TOPIC_OR_PARTITION` gives the `list_offsets` call the early deadline
    /// `unknown_until`, unless it already has one. Any other error removes that early deadline.
    fn review(
        &mut self,
        name: &TopicPartition,
        unknown_until: Instant,
        unknown: &mut BTreeSet<(Instant, TopicPartition)>,
    ) -> Option<ErrorCode> {
        let code = self.code();
        if code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
            let until = self.unknown_until.get_or_insert(unknown_until);
            unknown.insert((*until, name.clone()));
        } else if let Some(until) = self.unknown_until.take() {
            unknown.remove(&(until, name.clone()));
        }
        code.filter(|code| !code.is_retried())
    }
}

/// The id and the result of a finished `list_offsets` call.
pub(super) type EndedQuery = (QueryId, Result<Listed, OffsetsUnknown>);

impl Queries {
    pub(super) fn begin(
        &mut self,
        id: QueryId,
        until: Instant,
        partitions: impl Iterator<Item = TopicPartition>,
    ) {
        let query = Query {
            until,
            missing: partitions.map(|name| (name, Missing::default())).collect(),
            unknown: BTreeSet::new(),
            found: Listed::new(),
            partial_from: None,
        };
        self.deadlines.insert((until, id));
        self.open.insert(id, query);
    }

    /// Changes an open call, and ends it if `change` returns its result.
    fn update(
        &mut self,
        id: QueryId,
        change: impl FnOnce(&mut Query) -> Option<Result<Listed, OffsetsUnknown>>,
    ) -> Option<EndedQuery> {
        let query = self.open.get_mut(&id)?;
        self.deadlines.remove(&(query.deadline(), id));
        let Some(result) = change(query) else {
            self.deadlines.insert((query.deadline(), id));
            return None;
        };
        self.open.remove(&id);
        Some((id, result))
    }

    pub(super) fn accept_partial(&mut self, id: QueryId, from: Instant) {
        self.update(id, |query| {
            query.partial_from = Some(from);
            None
        });
    }

    pub(super) fn has_partial(&self) -> bool {
        self.open.values().any(|query| query.partial_from.is_some())
    }

    /// Records the offset of one partition of a `list_offsets` call. Returns the call's result if
    /// all its partitions now have one.
    pub(super) fn found(
        &mut self,
        id: QueryId,
        partition: &TopicPartition,
        offset: Option<ListedOffset>,
    ) -> Option<EndedQuery> {
        self.update(id, |query| {
            let (partition, missing) = query.missing.remove_entry(partition)?;
            if let Some(until) = missing.unknown_until {
                query.unknown.remove(&(until, partition.clone()));
            }
            query.found.insert(partition, offset);
            if !query.missing.is_empty() {
                return None;
            }
            Some(Ok(std::mem::take(&mut query.found)))
        })
    }

    /// Records a ListOffsets failure for one partition. If the error code is not retriable, the
    /// whole `list_offsets` call fails, and its result is returned.
    pub(super) fn failed(
        &mut self,
        id: QueryId,
        partition: &TopicPartition,
        failure: OffsetLookupFailure,
        unknown_until: Instant,
    ) -> Option<EndedQuery> {
        self.update(id, |query| {
            let missing = query.missing.get_mut(partition)?;
            missing.lookup = Some(failure);
            let fatal = missing.review(partition, unknown_until, &mut query.unknown)?;
            Some(Err(query.rejected(fatal)))
        })
    }

    /// Records the error that a Metadata response has for each partition of the pending
    /// `list_offsets` calls. A call fails if one of its partitions has a non-retriable error.
    /// Returns the calls that failed.
    pub(super) fn refreshed(
        &mut self,
        unknown_until: Instant,
        error_of: impl Fn(&TopicPartition) -> Option<ErrorCode>,
    ) -> Vec<EndedQuery> {
        let review = |query: &mut Query| {
            let mut fatal = None;
            for (name, missing) in &mut query.missing {
                missing.metadata = error_of(name);
                let final_error = missing.review(name, unknown_until, &mut query.unknown);
                fatal = fatal.or(final_error);
            }
            fatal.map(|code| Err(query.rejected(code)))
        };
        let ids = Vec::from_iter(self.open.keys().copied());
        let mut ended = Vec::new();
        for id in ids {
            ended.extend(self.update(id, review));
        }
        ended
    }

    /// Fails every pending `list_offsets` call, because no broker can be reached.
    pub(super) fn unreachable(&mut self, error: &WireError) -> Vec<EndedQuery> {
        let open = std::mem::take(self).open.into_keys();
        open.map(|id| (id, Err(OffsetsUnknown::Unreachable(error.clone()))))
            .collect()
    }

    /// Ends and returns the `list_offsets` calls whose deadline has passed. A call whose partitions
    /// have no error of their own fails with the connection error `outage`, if there is one.
    pub(super) fn overdue(&mut self, now: Instant, outage: Option<&WireError>) -> Vec<EndedQuery> {
        let until_now = ..=(now, QueryId(u64::MAX));
        let mut ended = Vec::new();
        for (_, id) in self.deadlines.extract_if(until_now, |_| true) {
            let Some(query) = self.open.remove(&id) else {
                continue;
            };
            let result = match query.partial_at() {
                Some(_) => Ok(query.found),
                None => Err(query.reason(outage)),
            };
            ended.push((id, result));
        }
        ended
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }
}

impl Query {
    fn partial_at(&self) -> Option<Instant> {
        if self.found.is_empty() {
            return None;
        }
        self.partial_from
    }

    fn deadline(&self) -> Instant {
        let unknown = self.unknown.first().map(|(at, _)| *at);
        unknown
            .into_iter()
            .chain(self.partial_at())
            .fold(self.until, Instant::min)
    }

    /// Returns the error for a `list_offsets` call that has reached its deadline.
    fn reason(&self, outage: Option<&WireError>) -> OffsetsUnknown {
        if self.deadline() < self.until {
            return self.rejected(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
        let failure = self.missing.values().find_map(Missing::failure);
        match failure.or_else(|| outage.cloned().map(OffsetLookupFailure::Wire)) {
            Some(OffsetLookupFailure::Wire(error)) => OffsetsUnknown::Unreachable(error),
            Some(OffsetLookupFailure::Code(code)) => self.rejected(code),
            None => self.rejected(ErrorCode::REQUEST_TIMED_OUT),
        }
    }

    fn rejected(&self, code: ErrorCode) -> OffsetsUnknown {
        let affected = self
            .missing
            .iter()
            .filter(|(_, missing)| missing.code() == Some(code));
        OffsetsUnknown::Refused(affected.map(|(name, _)| name.clone()).collect(), code)
    }
}
