use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::SessionCache;
use super::session::{FetchParameters, Identity, PartitionKey, SessionPartition, next_epoch};

/// The session id of a response without a session.
const NO_SESSION: i32 = 0;
/// The epoch that requests a full response and a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch that requests a full response without a session.
const FINAL_EPOCH: i32 = -1;

/// The session fields of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchMetadata {
    pub(crate) session_id: i32,
    pub(crate) epoch: i32,
    /// Whether the request comes from a follower.
    pub(crate) privileged: bool,
    /// Whether the request identifies topics by id, as version 13 and later do.
    pub(crate) uses_topic_ids: bool,
}

/// The kind of response that a Fetch request gets.
#[derive(Debug)]
pub(crate) enum FetchContext {
    /// The response has a top-level error and no partitions.
    Error(ResponseError),
    /// The response lists all partitions and has no session.
    Sessionless(Vec<(PartitionKey, FetchParameters)>),
    /// The response lists all partitions, and opens a session if the cache has room.
    Full {
        metadata: FetchMetadata,
        partitions: Vec<(PartitionKey, FetchParameters)>,
    },
    /// The response lists only the session's partitions that have records, errors or changes.
    Incremental { session_id: i32, next_epoch: i32 },
}

/// The parts of a partition's read result that the session needs.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    pub(crate) key: PartitionKey,
    pub(crate) has_records: bool,
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
    pub(crate) error: bool,
    /// Whether the result has a preferred read replica (KIP-392) or a diverging epoch.
    pub(crate) hint: bool,
}

/// The session fields of a response, and which partitions it lists.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SessionResponse {
    pub(crate) error: Option<ResponseError>,
    pub(crate) session_id: i32,
    /// For each outcome, whether the response lists its partition.
    pub(crate) named: Vec<bool>,
}

impl SessionResponse {
    pub(super) fn empty(error: Option<ResponseError>, session_id: i32) -> Self {
        Self {
            error,
            session_id,
            named: Vec::new(),
        }
    }
}

impl SessionCache {
    /// Applies a request to its session, updating or removing it. `named` and `forgotten` are the
    /// request's two partition lists.
    pub(crate) fn begin(
        &mut self,
        metadata: FetchMetadata,
        mut named: Vec<(PartitionKey, FetchParameters)>,
        forgotten: &[PartitionKey],
        now: Duration,
    ) -> FetchContext {
        if matches!(metadata.epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            if metadata.session_id != NO_SESSION {
                self.remove(metadata.session_id);
            }
            drop_repeated(&mut named);
            return match metadata.epoch {
                FINAL_EPOCH => FetchContext::Sessionless(named),
                _ => FetchContext::Full {
                    metadata,
                    partitions: named,
                },
            };
        }
        let session_id = metadata.session_id;
        let Some(session) = self.session_mut(session_id) else {
            return FetchContext::Error(ResponseError::FetchSessionIdNotFound);
        };
        if session.epoch != metadata.epoch {
            return FetchContext::Error(ResponseError::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != metadata.uses_topic_ids {
            return FetchContext::Error(ResponseError::FetchSessionTopicIdError);
        }
        for (key, parameters) in &named {
            session.update(key.clone(), *parameters);
        }
        for key in forgotten {
            session.forget(&key.identity());
        }
        if session.len() == 0 {
            self.remove(session_id);
            drop_repeated(&mut named);
            return FetchContext::Sessionless(named);
        }
        let next_epoch = next_epoch(session.epoch);
        session.epoch = next_epoch;
        if let Some(shard) = self.shard_mut(session_id) {
            shard.touch(session_id, now);
        }
        FetchContext::Incremental {
            session_id,
            next_epoch,
        }
    }

    /// The partitions to read, in request order or, for an incremental fetch, in session order.
    /// Unresolved topic ids in the session are looked up again.
    pub(crate) fn partitions(
        &mut self,
        context: &FetchContext,
        resolve: impl Fn(Uuid) -> Option<Arc<str>>,
    ) -> Vec<(PartitionKey, FetchParameters)> {
        match context {
            FetchContext::Error(_) => Vec::new(),
            FetchContext::Sessionless(partitions) | FetchContext::Full { partitions, .. } => {
                partitions.clone()
            }
            FetchContext::Incremental { session_id, .. } => {
                let Some(session) = self.session_mut(*session_id) else {
                    return Vec::new();
                };
                session
                    .partitions_mut()
                    .map(|partition| {
                        if partition.key.topic.is_none() {
                            partition.key.topic = resolve(partition.key.topic_id);
                        }
                        (partition.key.clone(), partition.parameters)
                    })
                    .collect()
            }
        }
    }

    /// Selects the partitions that the response lists, and caches the values that it sends.
    pub(crate) fn respond(
        &mut self,
        context: &FetchContext,
        outcomes: &[Outcome],
        now: Duration,
    ) -> SessionResponse {
        let all = |session_id| SessionResponse {
            error: None,
            session_id,
            named: vec![true; outcomes.len()],
        };
        match context {
            FetchContext::Error(error) => SessionResponse::empty(Some(*error), NO_SESSION),
            FetchContext::Sessionless(_) => all(NO_SESSION),
            FetchContext::Full {
                metadata,
                partitions,
            } => {
                let cached = cached_partitions(partitions, outcomes);
                let (privileged, ids) = (metadata.privileged, metadata.uses_topic_ids);
                let session = self.create(privileged, ids, cached, now);
                all(session.unwrap_or(NO_SESSION))
            }
            FetchContext::Incremental {
                session_id,
                next_epoch,
            } => self.respond_incremental(*session_id, *next_epoch, outcomes),
        }
    }

    fn respond_incremental(
        &mut self,
        session_id: i32,
        next_epoch: i32,
        outcomes: &[Outcome],
    ) -> SessionResponse {
        let mut named = Vec::with_capacity(outcomes.len());
        let Some(session) = self.session_mut(session_id) else {
            // The session was evicted during the wait. This request still succeeds, and the next
            // one gets the error.
            named.extend(outcomes.iter().map(|o| o.has_records || o.error || o.hint));
            return SessionResponse {
                error: None,
                session_id,
                named,
            };
        };
        if session.epoch != next_epoch {
            let error = ResponseError::InvalidFetchSessionEpoch;
            return SessionResponse::empty(Some(error), session_id);
        }
        for outcome in outcomes {
            let identity = outcome.key.identity();
            let Some(partition) = session.get_mut(&identity) else {
                named.push(false);
                continue;
            };
            let must_list = partition.cache_outcome(outcome);
            named.push(must_list);
            if must_list && outcome.has_records {
                session.move_to_end(&identity);
            }
        }
        SessionResponse {
            error: None,
            session_id,
            named,
        }
    }

    /// The empty response for a throttled client. The request still consumes its session epoch
    /// (KIP-219).
    pub(crate) fn respond_throttled(&self, context: &FetchContext) -> SessionResponse {
        match context {
            FetchContext::Incremental {
                session_id,
                next_epoch,
            } => {
                let raced = self
                    .session(*session_id)
                    .is_some_and(|session| session.epoch != *next_epoch);
                let error = raced.then_some(ResponseError::InvalidFetchSessionEpoch);
                SessionResponse::empty(error, *session_id)
            }
            _ => SessionResponse::empty(None, NO_SESSION),
        }
    }
}

/// Deduplicates a request's partitions. Each keeps its first position and its last parameters.
fn drop_repeated(named: &mut Vec<(PartitionKey, FetchParameters)>) {
    let mut places: HashMap<Identity, usize> = HashMap::with_capacity(named.len());
    let mut kept: Vec<(PartitionKey, FetchParameters)> = Vec::with_capacity(named.len());
    for (key, parameters) in named.drain(..) {
        let place = *places.entry(key.identity()).or_insert(kept.len());
        match kept.get_mut(place) {
            Some(first) => first.1 = parameters,
            None => kept.push((key, parameters)),
        }
    }
    *named = kept;
}

/// The partitions of a new session, in response order and with the response's offsets.
fn cached_partitions(
    partitions: &[(PartitionKey, FetchParameters)],
    outcomes: &[Outcome],
) -> Vec<SessionPartition> {
    let parameters: HashMap<_, _> = partitions
        .iter()
        .map(|(key, parameters)| (key.identity(), *parameters))
        .collect();
    outcomes
        .iter()
        .filter_map(|outcome| {
            Some(SessionPartition {
                key: outcome.key.clone(),
                parameters: *parameters.get(&outcome.key.identity())?,
                high_watermark: outcome.high_watermark,
                log_start_offset: outcome.log_start_offset,
            })
        })
        .collect()
}

impl SessionPartition {
    /// Caches the outcome's offsets. Returns whether the response must list the partition.
    fn cache_outcome(&mut self, outcome: &Outcome) -> bool {
        let mut must_list = outcome.has_records || outcome.hint;
        if self.high_watermark != outcome.high_watermark {
            self.high_watermark = outcome.high_watermark;
            must_list = true;
        }
        if self.log_start_offset != outcome.log_start_offset {
            self.log_start_offset = outcome.log_start_offset;
            must_list = true;
        }
        if outcome.error {
            // Resetting the high watermark makes the next response list the partition once the
            // error clears.
            self.high_watermark = -1;
            must_list = true;
        }
        must_list
    }
}
