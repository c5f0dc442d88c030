//! Looks up the log ends of the partitions that are not being fetched, so that their lag keeps
//! growing (`lag.refresh.interval.ms`).
//!
//! Fetching them with a limit of 0 bytes would also return the ends, but a broker may send a first
//! batch regardless (KIP-74). Looking them up during a scrape would make the scrape wait for a
//! broker, above all during an outage.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::fut::wrap_future;
use actix::{ActorFutureExt, Addr, AsyncContext, Context};
use actor_kit::Inspect;
use buffer_actor::machine::Reason;
use buffer_actor::{BufferReport, PartitionState, ReadLimit};
use kafka_types::{NodeId, TopicPartition};
use metadata_actor::{ListOffsets, MetadataActor, OffsetSpec, OffsetsUnknown};

use super::{FacadeActor, read_limit};

type Partitions = BTreeMap<TopicPartition, Arc<PartitionState>>;

impl FacadeActor {
    pub(super) fn watch_log_ends(&self, ctx: &mut Context<Self>) {
        if self.ports.share.is_some() {
            return;
        }
        let Some(interval) = self.wiring.plan.config.lag_refresh_interval() else {
            return;
        };
        ctx.run_interval(interval, |actor, ctx| {
            let report = actor.ports.buffer.send(Inspect::<BufferReport>::default());
            ctx.spawn(wrap_future::<_, Self>(report).map(|report, actor, ctx| {
                if let Ok(report) = report {
                    actor.look_up_ends(report, ctx);
                }
            }));
        });
    }

    /// Each leader has its own lookup, so that one that fails does not hold up the others.
    fn look_up_ends(&mut self, report: BufferReport, ctx: &mut Context<Self>) {
        let mut by_leader = BTreeMap::<NodeId, Partitions>::new();
        for (state, fetch) in report.partitions {
            let name = state.name();
            let cluster = self.snapshot.as_deref();
            let leader = cluster.and_then(|cluster| cluster.leader(name.topic(), name.partition()));
            // The mark of a fetch must last until a pending lookup ends, whose result may be older.
            if let Some((leader, _)) = leader
                && !self.end_lookups.contains(&leader)
                && !state.take_fetched()
                && is_held_back(fetch.reason)
            {
                let partitions = by_leader.entry(leader).or_default();
                partitions.insert(name.clone(), Arc::clone(&state));
            }
        }
        let limit = read_limit(&self.wiring.plan.config);
        for (leader, partitions) in by_leader {
            self.end_lookups.insert(leader);
            let lookup = look_up(self.ports.metadata.clone(), partitions, limit);
            ctx.spawn(wrap_future::<_, Self>(lookup).map(move |(), actor, _| {
                actor.end_lookups.remove(&leader);
            }));
        }
    }
}

/// Whether the consumer itself keeps a partition from being fetched. A response omits an idle
/// partition, whose end is then unchanged, and a broker that fails Fetch requests should not get
/// further ones.
const fn is_held_back(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::Paused | Reason::Blocked | Reason::Credit | Reason::Budget
    )
}

/// The lags need the high watermark, and the end of a partition also needs the read limit.
async fn look_up(metadata: Addr<MetadataActor>, mut partitions: Partitions, limit: ReadLimit) {
    refresh(&metadata, &mut partitions, limit).await;
    if limit != ReadLimit::HighWatermark {
        refresh(&metadata, &mut partitions, ReadLimit::HighWatermark).await;
    }
}

/// Removes the partitions whose lookup fails.
async fn refresh(metadata: &Addr<MetadataActor>, partitions: &mut Partitions, limit: ReadLimit) {
    let spec = match limit {
        ReadLimit::HighWatermark => OffsetSpec::HighWatermark,
        _ => OffsetSpec::Latest,
    };
    while !partitions.is_empty() {
        let count = partitions.len();
        let wanted = partitions.keys();
        let wanted = wanted.map(|name| (name.clone(), spec));
        match metadata.send(ListOffsets(wanted.collect())).await {
            Ok(Ok(ends)) => {
                for (name, end) in ends {
                    if let (Some(state), Some(end)) = (partitions.get(&name), end) {
                        state.refresh_end(limit, end.offset);
                    }
                }
            }
            // One rejected partition fails the whole lookup, so the others are requested again.
            Ok(Err(OffsetsUnknown::Refused(rejected, _))) => {
                for name in &rejected {
                    partitions.remove(name);
                }
            }
            Ok(Err(OffsetsUnknown::Unreachable(_))) | Err(_) => partitions.clear(),
        }
        if partitions.len() == count {
            return;
        }
    }
}
