//! The offsets that a transaction commits, and the seeks that deliver its inputs again if it does
//! not.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use buffer_actor::{InputClaim, PartitionState};
use futures_util::future::{Either, join_all};
use producer_actor::{InputOffset, Member, Verdict};
use tokio::time::{sleep, timeout};

use super::unknown_outcome::{OffsetChange, Resolution};
use super::{AbortCause, FatalError, TransactionError};
use crate::records::Advance;
use crate::{ConsumerHandle, GroupMetadata, OffsetAndMetadata, Offsets, Records, TopicPartition};

type InputOffsets = BTreeMap<TopicPartition, InputOffset>;

/// Limits the lookup before a commit, which a dead producer's pending offsets would block until
/// that transaction's timeout. At a round trip of 100 ms, it suffices to find the coordinator,
/// connect and authenticate.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

const REVOKED: TransactionError = TransactionError::Aborted(AbortCause::Revoked);

/// The identity with which a transaction commits the group's offsets.
pub(crate) fn member_of(group: GroupMetadata) -> Member {
    Member::new(
        group.group_id,
        group.generation_id,
        group.member_id,
        group.group_instance_id,
    )
}

/// The records of one assignment of a partition.
struct Read {
    consumer: ConsumerHandle,
    state: Arc<PartitionState>,
    claim: InputClaim,
    next: i64,
}

impl Read {
    fn is_assigned(&self) -> bool {
        self.consumer
            .ports
            .shared
            .owned(self.state.name())
            .is_some_and(|current| Arc::ptr_eq(&current, &self.state))
    }

    const fn first(&self) -> i64 {
        self.claim.first()
    }

    /// Seeks to the first input. With the last record's leader epoch, the target is validated even
    /// after `LogTruncated`, when a plain seek would be trusted (KIP-320).
    fn seek_back(&self) -> impl Future<Output = crate::Result<()>> + use<> {
        let consumer = &self.consumer;
        let name = self.state.name();
        match self.state.offsets().leader_epoch {
            Some(epoch) => Either::Left(consumer.seek_with_epoch(name, self.first(), epoch)),
            None => Either::Right(consumer.seek(name, self.first())),
        }
    }
}

/// Dropping it rewinds the consumer to the inputs that are not known to be committed.
#[derive(Default)]
pub(super) struct Inputs {
    reads: BTreeMap<TopicPartition, Read>,
    offsets: InputOffsets,
    /// The group's offsets before the commit, where they may equal the transaction's.
    before: Offsets,
    member: Option<GroupMetadata>,
    group: Option<Arc<str>>,
    error: Option<TransactionError>,
}

fn fatal(reason: impl ToString) -> TransactionError {
    TransactionError::Fatal(FatalError::Inputs(reason.to_string().into()))
}

fn as_stored(sent: &InputOffset) -> OffsetAndMetadata {
    OffsetAndMetadata {
        offset: sent.offset,
        leader_epoch: sent.leader_epoch,
        metadata: sent.metadata.clone(),
    }
}

impl Inputs {
    pub(super) fn add_records(&mut self, consumer: &ConsumerHandle, records: &Records) {
        let config = consumer.config();
        match config.group_id() {
            Some(group) if !config.enable_auto_commit() => self.check_group(group),
            _ => {
                self.error = Some(fatal(
                    "add_inputs needs a consumer with group.id and enable.auto.commit=false",
                ))
            }
        }
        let any_read = self.reads.values().next();
        if any_read.is_some_and(|read| read.consumer.ports.facade != consumer.ports.facade) {
            self.error = Some(fatal("its inputs must come from one consumer"));
        }
        for (Advance { state, epoch, next }, first) in records.advances() {
            let mut read = Read {
                consumer: consumer.clone(),
                state: Arc::clone(state),
                claim: InputClaim::new(state, *epoch, first.unwrap_or(next.offset)),
                next: next.offset,
            };
            // An abort or a seek may have rewound the consumer since this poll. The commit would
            // then pass the repeated inputs.
            let is_repeated = read.claim.is_superseded();
            let mut is_stale = is_repeated || state.position_after_rewinds() < Some(read.next);
            match self.reads.remove(state.name()) {
                Some(earlier)
                    if Arc::ptr_eq(&earlier.state, state)
                        && !earlier.claim.is_superseded()
                        && (is_repeated || earlier.first() <= read.first()) =>
                {
                    read.claim = earlier.claim;
                }
                // A rewind or a new assignment came between two polls.
                Some(_) => is_stale = true,
                None => {}
            }
            if is_stale {
                self.error.get_or_insert(REVOKED);
            }
            let offset = InputOffset::new(next.offset, next.leader_epoch, String::new());
            self.offsets.insert(
                state.name().clone(),
                offset.with_topic_id(state.topic_id_of(next.offset)),
            );
            self.reads.insert(state.name().clone(), read);
        }
    }

    pub(super) fn add_offsets(&mut self, member: GroupMetadata, offsets: Offsets) {
        self.check_group(&member.group_id);
        // The oldest identity must still be valid, or the earlier offsets may belong to another
        // member by now.
        self.member.get_or_insert(member);
        self.offsets.extend(offsets.into_iter().map(|(name, next)| {
            (
                name,
                InputOffset::new(next.offset, next.leader_epoch, next.metadata),
            )
        }));
    }

    fn check_group(&mut self, group: &str) {
        if **self.group.get_or_insert_with(|| group.into()) != *group {
            self.error = Some(fatal("its offsets must belong to one group"));
        }
    }

    /// Looks up the group's offsets that the transaction is not known to change, as after
    /// `assign_at` or a seek back. An unknown outcome could not be decided without them. A loop
    /// that continues from its last commit needs no lookup.
    pub(super) async fn look_up_earlier_offsets(&mut self) {
        let may_stay = |read: &Read| {
            read.state
                .may_group_have(self.offsets[read.state.name()].offset)
        };
        if self.error.is_some() || !self.reads.values().any(may_stay) {
            return;
        }
        self.before = match timeout(LOOKUP_TIMEOUT, self.stable_offsets(may_stay)).await {
            Ok(Some(found)) => found,
            // They count as unchanged, which may repeat inputs but never skips one.
            Ok(None) | Err(_) => {
                let unknown = self.reads.iter().filter(|(_, read)| may_stay(read));
                unknown
                    .map(|(name, _)| (name.clone(), as_stored(&self.offsets[name])))
                    .collect()
            }
        };
    }

    pub(super) async fn to_commit(
        &self,
    ) -> Result<Option<(Member, InputOffsets)>, TransactionError> {
        self.error.clone().map_or(Ok(()), Err)?;
        let member = match (&self.member, self.reads.values().next()) {
            (Some(member), _) => member.clone(),
            (None, Some(read)) => read.consumer.group_metadata().await.map_err(fatal)?,
            (None, None) => return Ok(None),
        };
        // The identity was read first, so the coordinator rejects it if a partition moves after
        // this check.
        let is_unfenced = member.generation_id < 0
            && self
                .reads
                .values()
                .any(|read| read.consumer.ports.status.subscription().is_some());
        let may_commit = |read: &Read| read.is_assigned() && read.claim.may_commit();
        if is_unfenced || !self.reads.values().all(may_commit) {
            return Err(REVOKED);
        }
        Ok(Some((member_of(member), self.offsets.clone())))
    }

    /// Notes that the transaction has committed, so the consumer stays after the inputs.
    pub(super) fn acknowledge(&mut self) {
        for read in std::mem::take(&mut self.reads).values() {
            read.state.acknowledge(read.next);
        }
    }

    /// Decides an unknown outcome, and leaves the consumer at the first input that is not
    /// committed. Returns the error for a partial commit.
    pub(super) async fn resolve(
        &mut self,
        verdict: impl Future<Output = Verdict>,
    ) -> Option<TransactionError> {
        let reads = self
            .reads
            .iter()
            .filter(|(_, read)| read.first() < read.next);
        let ranges =
            Vec::from_iter(reads.map(|(name, read)| (name.clone(), read.first()..=read.next - 1)));
        let has_proof = self.has_proof_of_commit().await;
        if has_proof {
            // A close can end the wait for the verdict, and must not rewind the consumer then.
            self.acknowledge();
        }
        match Resolution::of(has_proof, verdict.await) {
            Resolution::Committed => self.acknowledge(),
            Resolution::Uncommitted => self.rewind().await,
            Resolution::PartlyCommitted => {
                return Some(TransactionError::partly_committed(ranges.into_iter()));
            }
        }
        None
    }

    async fn has_proof_of_commit(&self) -> bool {
        let after = self.stable_offsets(|_| true).await.unwrap_or_default();
        self.offsets.iter().any(|(name, sent)| {
            let change = OffsetChange {
                before: self.before.get(name),
                sent: &as_stored(sent),
                after: after.get(name),
            };
            change.proves_commit()
        })
    }

    /// Looks up the group's offsets of the selected inputs. It omits revoked partitions, which
    /// another member may have committed. Returns `None` after a permanent error.
    async fn stable_offsets(&self, is_wanted: impl Fn(&Read) -> bool) -> Option<Offsets> {
        let wanted = || {
            self.reads
                .iter()
                .filter(|(_, read)| is_wanted(read) && read.is_assigned())
        };
        while let Some((_, Read { consumer, .. })) = wanted().next() {
            let names = Vec::from_iter(wanted().map(|(name, _)| name.clone()));
            match consumer.committed(&names).await {
                Ok(mut found) => {
                    let offsets = wanted().filter_map(|(name, _)| {
                        let offset = found.remove(name).flatten()?;
                        Some((name.clone(), offset))
                    });
                    return Some(offsets.collect());
                }
                Err(error) if error.is_retriable() => {
                    sleep(consumer.config().retry_backoff()).await
                }
                Err(_) => return None,
            }
        }
        Some(Offsets::new())
    }

    /// The seeks take effect before the next poll, also if the future is dropped. One fails only
    /// for a partition that has gone.
    pub(super) fn rewind(&mut self) -> impl Future<Output = ()> + use<> {
        let reads = std::mem::take(&mut self.reads)
            .into_values()
            .filter(Read::is_assigned);
        let seeks = join_all(reads.filter_map(|read| read.claim.rewind(|| read.seek_back())));
        async { drop(seeks.await) }
    }
}

impl Drop for Inputs {
    fn drop(&mut self) {
        drop(self.rewind());
    }
}
