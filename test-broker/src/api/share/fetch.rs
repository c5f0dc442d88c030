use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::response::{self, PartitionResult, Results};
use super::{acknowledge, admit, close_if_final, continue_session, millis};
use crate::api::{RequestContext, Step};
use crate::cluster::{Cluster, Partition, PartitionId};
use crate::request::{ShareFetchOptions, ShareRequest};
use crate::share::{
    Acquisition, CLOSE_EPOCH, Demand, OPEN_EPOCH, Session, SessionKey, SharePartition,
};
use crate::wire::Payload;

const API: ApiKey = ApiKey::ShareFetch;

/// A ShareFetch whose acknowledgements are applied and which has yet to acquire records.
#[derive(Debug)]
pub(crate) struct DelayedShareFetch {
    context: RequestContext,
    session: SessionKey,
    options: ShareFetchOptions,
    /// The partitions in read order.
    partitions: Vec<PartitionId>,
    /// The results of the acknowledgements, and the partitions that cannot be read.
    results: Results,
    /// The partitions that have a result for their acknowledgements.
    acknowledged: Vec<PartitionId>,
}

pub(in crate::api) fn handle(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ShareRequest,
    options: ShareFetchOptions,
) -> Step {
    cluster.shares.advance(&cluster.topics, context.now);
    let partitions = match update_session(cluster, context, request, &options) {
        Ok(partitions) => partitions,
        Err(error) => {
            return Step::Respond(response::encode(
                API,
                cluster,
                context,
                &request.group,
                Err(error),
            ));
        }
    };
    let results = acknowledge::apply_all(API, cluster, context, request);
    close_if_final(cluster, context.node, request);
    let mut fetch = DelayedShareFetch {
        context: context.clone(),
        session: request.session(context.node),
        options,
        partitions: Vec::new(),
        acknowledged: results.keys().copied().collect(),
        results,
    };
    for id in partitions {
        fetch.add(cluster, id);
    }
    match fetch.waits_until(cluster, context.now) {
        Some(_) => Step::WaitForShare(Box::new(fetch)),
        None => Step::Respond(fetch.respond(cluster, context.now)),
    }
}

/// Returns the partitions to read.
fn update_session(
    cluster: &mut Cluster,
    context: &RequestContext,
    request: &ShareRequest,
    options: &ShareFetchOptions,
) -> Result<Vec<PartitionId>, ResponseError> {
    admit(context, &request.group, &request.member)?;
    let limits = [
        options.max_wait_ms,
        options.min_bytes,
        options.max_bytes,
        options.max_records,
    ];
    if request.renews && limits != [0; 4] {
        return Err(ResponseError::InvalidRequest);
    }
    if request.epoch == OPEN_EPOCH {
        if request.has_acknowledgements() {
            return Err(ResponseError::InvalidRequest);
        }
        let session = Session::new(context.connection);
        cluster
            .shares
            .sessions
            .insert(request.session(context.node), session);
    }
    let session = continue_session(cluster, context.node, request)?;
    match request.epoch {
        CLOSE_EPOCH => return Ok(Vec::new()),
        OPEN_EPOCH => session.update(request.named(), &[]),
        _ => session.update(request.named(), &options.forgotten),
    }
    if request.renews {
        return Ok(Vec::new());
    }
    // Kafka rotates by the epoch, so that no partition starves.
    let mut partitions: Vec<_> = session.partitions().collect();
    let turn = usize::try_from(request.epoch - 1)
        .unwrap_or(0)
        .checked_rem(partitions.len());
    partitions.rotate_left(turn.unwrap_or(0));
    Ok(partitions)
}

impl DelayedShareFetch {
    /// The partitions whose changes may end the wait.
    pub(crate) fn partitions(&self) -> Vec<PartitionId> {
        self.partitions.clone()
    }

    /// Loads a partition for reading, or records why it cannot be read.
    fn add(&mut self, cluster: &mut Cluster, id: PartitionId) {
        let config = cluster.shares.config(&self.session.group);
        let Some(session) = cluster.shares.sessions.get_mut(&self.session) else {
            return;
        };
        let acquires = self.options.max_records != 0 && self.options.max_bytes != 0;
        let authorized = cluster.topics.authorize_id(id.0);
        let error = match authorized.and(cluster.topics.led_by(id, self.context.node)) {
            Ok(_) | Err(ResponseError::NotLeaderOrFollower) if !acquires => return,
            Ok((_, partition)) => {
                let state = cluster
                    .shares
                    .partitions
                    .entry(self.session.share_partition(id));
                state
                    .or_insert_with(|| SharePartition::new(config, partition))
                    .load(partition);
                session.resolved.insert(id);
                return self.partitions.push(id);
            }
            // Kafka's session remembers the name of a deleted topic.
            Err(ResponseError::UnknownTopicId) if session.resolved.contains(&id) => {
                ResponseError::UnknownTopicOrPartition
            }
            Err(error) => error,
        };
        session.must_report(id, true);
        self.results.entry(id).or_default().fetch_error = Some(error);
    }

    fn readable<'a>(
        &self,
        cluster: &'a Cluster,
    ) -> impl Iterator<Item = (&'a Partition, &'a SharePartition)> {
        self.partitions.iter().filter_map(|id| {
            let (_, partition) = cluster.topics.led_by(*id, self.context.node).ok()?;
            let state = cluster
                .shares
                .partitions
                .get(&self.session.share_partition(*id))?;
            state.is_loaded().then_some((partition, state))
        })
    }

    /// When to check again, unless a partition changes first; `None` if the response is due.
    pub(crate) fn waits_until(&self, cluster: &mut Cluster, now: Duration) -> Option<Duration> {
        cluster.shares.advance(&cluster.topics, now);
        let unsigned = |value: i32| u64::try_from(value).unwrap_or(0);
        let deadline = self.context.now + Duration::from_millis(unsigned(self.options.max_wait_ms));
        let available = self
            .readable(cluster)
            .map(|(partition, state)| state.available_bytes(&partition.log));
        if now >= deadline
            || !self.context.errors.is_empty()
            || self.partitions.is_empty()
            || available.sum::<u64>() >= unsigned(self.options.min_bytes)
        {
            return None;
        }
        self.locate(cluster);
        let expiries = self
            .readable(cluster)
            .filter_map(|(_, state)| state.next_expiry());
        expiries.chain([deadline]).min()
    }

    /// Caches the position of each fetch offset. Returns the partitions whose position was already
    /// cached, and then the others.
    fn locate(&self, cluster: &mut Cluster) -> [Vec<PartitionId>; 2] {
        let (mut cached, mut looked_up) = (Vec::new(), Vec::new());
        for id in &self.partitions {
            let key = self.session.share_partition(*id);
            let state = cluster.shares.partitions.get_mut(&key);
            match state.is_some_and(SharePartition::locate) {
                true => looked_up.push(*id),
                false => cached.push(*id),
            }
        }
        [cached, looked_up]
    }

    /// Kafka divides `MaxBytes` evenly among the partitions whose lock window is open, including
    /// the empty ones. It reads the partitions whose position it must look up separately from the
    /// others, and only the first batch of each read may exceed its partition's part.
    fn read_all(
        &self,
        cluster: &mut Cluster,
        now: Duration,
    ) -> Vec<(PartitionId, PartitionResult)> {
        let max_bytes = self.options.max_bytes.min(cluster.settings.fetch_max_bytes);
        let max_bytes = usize::try_from(max_bytes).unwrap_or(0);
        let open = self
            .readable(cluster)
            .filter_map(|(_, state)| state.fetch_offset());
        let part = max_bytes / open.count().max(1);
        let mut records_left = i64::from(self.options.max_records);
        let mut results = Vec::new();
        for partitions in self.locate(cluster) {
            let mut bytes_read = 0;
            for id in partitions {
                let demand = Demand {
                    member: &self.session.member,
                    mode: self.options.mode,
                    max_records: records_left,
                    batch_size: self.options.batch_size.into(),
                    max_bytes: part.min(max_bytes.saturating_sub(bytes_read)),
                    at_least_one: bytes_read == 0,
                };
                let acquisition = match self.read(cluster, id, &demand, now) {
                    Ok(acquisition) => acquisition,
                    Err(error) => {
                        results.push((id, PartitionResult::failed(error)));
                        continue;
                    }
                };
                bytes_read += acquisition.bytes_read;
                for range in &acquisition.ranges {
                    records_left -= range.last - range.first + 1;
                }
                let result = PartitionResult {
                    acquired: acquisition.ranges,
                    records: acquisition.records,
                    ..PartitionResult::default()
                };
                results.push((id, result));
            }
        }
        results
    }

    /// Acquires what is available and encodes the response.
    pub(crate) fn respond(mut self, cluster: &mut Cluster, now: Duration) -> Payload {
        let mut results = std::mem::take(&mut self.results);
        for (id, mut result) in self.read_all(cluster, now) {
            let session = cluster.shares.sessions.get_mut(&self.session);
            let changed =
                session.is_none_or(|session| session.must_report(id, result.fetch_error.is_some()));
            if changed || !result.acquired.is_empty() {
                result.acknowledge_error = results
                    .get(&id)
                    .and_then(|earlier| earlier.acknowledge_error);
                results.insert(id, result);
            }
        }
        self.apply_quota(cluster, &mut results, now);
        response::encode(
            API,
            cluster,
            &self.context,
            &self.session.group,
            Ok(results),
        )
    }

    /// Kafka checks quotas after it has acquired the records. A throttled response keeps only the
    /// results of the acknowledgements, and the records stay locked.
    fn apply_quota(&mut self, cluster: &mut Cluster, results: &mut Results, now: Duration) {
        let batches = results.values().flat_map(|result| &result.records);
        let bytes = batches.map(|batch| batch.len() as u64).sum();
        if self.context.throttle_ms == 0 {
            match cluster.shares.quota.admit(self.context.node, bytes, now) {
                Ok(()) => return,
                Err(throttle) => self.context.throttle_ms = millis(throttle),
            }
        }
        results.retain(|id, result| {
            *result = PartitionResult {
                acknowledge_error: result.acknowledge_error,
                ..PartitionResult::default()
            };
            self.acknowledged.contains(id)
        });
    }

    fn read(
        &self,
        cluster: &mut Cluster,
        id: PartitionId,
        demand: &Demand<'_>,
        now: Duration,
    ) -> Result<Acquisition, ResponseError> {
        let (node, (_, index)) = (self.context.node, id);
        let state = cluster
            .shares
            .partitions
            .get_mut(&self.session.share_partition(id))
            .filter(|state| state.is_loaded());
        let (Ok((topic, partition)), Some(state)) = (cluster.topics.led_by(id, node), state) else {
            // The partition was lost during the wait. As in Kafka, only the next request reports
            // that.
            return Ok(Acquisition::default());
        };
        let forced = self.context.forced_at(topic, index);
        if let Some(forced) = forced.filter(|forced| !forced.after_applying) {
            return Err(forced.error);
        }
        let mut acquisition = state.acquire(&partition.log, demand, now);
        if !acquisition.ranges.is_empty() {
            // Other waiting fetches need to know when the new locks expire.
            cluster.purgatory.wake(id);
            if let Some(replacement) = cluster.faults.records_for(node, API, topic, index) {
                acquisition.records = vec![replacement];
            }
            cluster
                .faults
                .flip_records(node, API, topic, index, &mut acquisition.records);
        }
        match forced {
            Some(forced) => Err(forced.error),
            None => Ok(acquisition),
        }
    }
}
