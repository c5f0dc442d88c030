//! Chooses the start positions of the topics that are new to a group, before the member joins it.
//!
//! If each member committed its own partitions, the slower ones would find offsets of the others,
//! take their own partitions for added ones, and replay them. So a member commits all partitions at
//! once, as a client outside the group. The coordinator accepts that only while the group is empty,
//! so it cannot overwrite a position from which a member is reading.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use buffer_actor::{ChosenStarts, CommittedOffset, TopicStart};
use coordinator_actor::messages::ListCommitted;
use coordinator_actor::{BoundOffset, BoundOffsets, Subscription};
use futures_util::FutureExt;
use futures_util::future::maybe_done;
use kafka_types::TopicPartition;
use metadata_actor::OffsetSpec;
use regex::Regex;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use crate::status::Inputs;
use crate::{ConsumerHandle, GroupError, OffsetAndMetadata, OffsetReset, Result};

/// The longest time for which a partition without a leader delays the join.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The commit is not retried for longer, because the proof that the group has no offsets grows old.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// For how long the lookup of the positions waits to learn which topics need none. The records that
/// are written meanwhile are skipped, so it must not wait for a coordinator that is loading or
/// down.
const COORDINATOR_PATIENCE: Duration = Duration::from_millis(250);

type Topics = BTreeSet<Arc<str>>;
type Positions = BTreeMap<TopicPartition, CommittedOffset>;

/// After a failure the member joins nevertheless, and chooses the positions of its own partitions.
pub(crate) async fn before_joining(consumer: ConsumerHandle, inputs: Arc<Inputs>) {
    if let Err(error) = choose(&consumer, &inputs).await {
        warn!(%error, "cannot choose the group's start positions before joining");
        consumer.fail_poll(error);
    }
}

async fn choose(consumer: &ConsumerHandle, inputs: &Inputs) -> Result<()> {
    let (report, reported) = oneshot::channel();
    let mut survey = pin!(maybe_done(async {
        let known = timeout(COORDINATOR_PATIENCE, reported)
            .await
            .ok()
            .and_then(std::result::Result::ok)
            .unwrap_or_default();
        find_starts(consumer, inputs, &known).await
    }));
    let known = tokio::select! {
        biased;
        known = await_committed_topics(consumer) => known?,
        never = survey.as_mut().then(|()| pending()) => never,
    };
    if matches!(&inputs.subscription, Subscription::Topics(names) if names.is_subset(&known)) {
        consumer
            .ports
            .buffer
            .do_send(ChosenStarts(Some(BTreeMap::new())));
        return Ok(());
    }
    let began_early = report.send(known.clone()).is_err();
    survey.as_mut().await;
    let (mut topics, mut offsets) = match survey.take_output() {
        Some(found) if found.is_ok() || !began_early => found?,
        _ => find_starts(consumer, inputs, &known).await?,
    };
    topics.retain(|name, _| !known.contains(name));
    offsets.retain(|partition, _| !known.contains(partition.topic()));
    consumer.ports.buffer.do_send(ChosenStarts(Some(topics)));
    if offsets.is_empty() {
        return Ok(());
    }
    // During the lookups, another member may have started and left the group empty again.
    let known = committed_topics(consumer).await??;
    offsets.retain(|partition, _| !known.contains(partition.topic()));
    if let Some(error) = consumer
        .send_commit(Some(offsets), Some(COMMIT_TIMEOUT))
        .await?
        .error()
    {
        debug!(%error, "the start positions were not committed; each partition's owner commits its own unless it finds one");
    }
    Ok(())
}

/// Lists all topics, and looks up the start positions of the subscribed ones that are not `known`.
async fn find_starts(
    consumer: &ConsumerHandle,
    inputs: &Inputs,
    known: &Topics,
) -> Result<(BTreeMap<Arc<str>, TopicStart>, BoundOffsets)> {
    let pattern = match &inputs.subscription {
        Subscription::Topics(_) => None,
        Subscription::Pattern(pattern) => Regex::new(&format!("^(?:{pattern})$")).ok(),
    };
    let listing = consumer.survey_topics().await?;
    // The subscribed topics for which the group has no offsets, each with its id and its
    // partitions.
    let mut new = Vec::new();
    for (name, info) in &listing.topics {
        let is_excluded = info.internal && consumer.config().exclude_internal_topics();
        let is_subscribed = inputs.named.contains(name)
            || pattern
                .as_ref()
                .is_some_and(|pattern| pattern.is_match(name) && !is_excluded);
        if !is_subscribed || known.contains(name) {
            continue;
        }
        let Some(&Ok(id)) = listing.ids.get(name) else {
            continue;
        };
        let indices = (0..).take(info.partitions.len());
        let partitions = indices.map(|index| TopicPartition::new(Arc::clone(name), index));
        new.push((name, id, Vec::from_iter(partitions)));
    }
    let wanted = new.iter().flat_map(|(.., partitions)| partitions.clone());
    let positions = look_up(consumer, wanted.collect()).await;

    let mut topics = BTreeMap::from_iter(
        listing
            .ids
            .keys()
            .map(|name| (Arc::clone(name), TopicStart::Other)),
    );
    let mut offsets = BoundOffsets::new();
    for (name, id, partitions) in new {
        let starts = partitions
            .iter()
            .map(|partition| positions.get(partition).copied());
        topics.insert(Arc::clone(name), TopicStart::New(id, starts.collect()));
        // An old broker reports no topic id.
        let topic_id = (!id.is_nil()).then_some(id);
        for partition in partitions {
            let Some(position) = positions.get(&partition) else {
                continue;
            };
            let next = OffsetAndMetadata {
                leader_epoch: position.leader_epoch,
                ..position.offset.into()
            };
            offsets.insert(partition, BoundOffset::new(topic_id, next));
        }
    }
    Ok((topics, offsets))
}

/// Reports each timeout and tries again, since a member that joined could not read without the same
/// response.
async fn await_committed_topics(consumer: &ConsumerHandle) -> Result<Topics> {
    loop {
        match committed_topics(consumer).await? {
            Err(error @ GroupError::TimedOut { .. }) => {
                warn!(%error, "cannot read the group's offsets before joining; retrying");
                consumer.fail_poll(error.into());
                sleep(COORDINATOR_PATIENCE).await;
            }
            result => return Ok(result?),
        }
    }
}

async fn committed_topics(
    consumer: &ConsumerHandle,
) -> Result<std::result::Result<Topics, GroupError>> {
    let (reply, response) = oneshot::channel();
    consumer.coordinator()?.do_send(ListCommitted(reply));
    let committed = response.await.map_err(|_| consumer.ports.status.gone())?;
    Ok(committed.map(|offsets| offsets.keys().map(TopicPartition::shared_topic).collect()))
}

/// Applies `auto.offset.reset` to as many partitions as possible. The owners of the others report
/// their errors.
async fn look_up(consumer: &ConsumerHandle, partitions: Vec<TopicPartition>) -> Positions {
    let spec = match consumer.config().auto_offset_reset() {
        OffsetReset::ByDuration(age) => {
            let now = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            OffsetSpec::Timestamp(now.saturating_sub(age).as_millis() as i64)
        }
        _ => OffsetSpec::Latest,
    };
    let mut wanted = BTreeMap::from_iter(partitions.into_iter().map(|name| (name, spec)));
    let mut found = Positions::new();
    let lookups = async {
        while !wanted.is_empty()
            && let Ok(listed) = consumer.list_available_offsets(wanted.clone()).await
        {
            for (name, listed) in listed {
                let requested = wanted.remove(&name);
                if let Some(listed) = listed {
                    let position = CommittedOffset {
                        offset: listed.offset,
                        leader_epoch: listed.leader_epoch,
                    };
                    found.insert(name, position);
                } else if requested != Some(OffsetSpec::Latest) {
                    // No record is recent enough.
                    wanted.insert(name, OffsetSpec::Latest);
                }
            }
        }
    };
    let _ = timeout(LOOKUP_TIMEOUT, lookups).await;
    found
}
