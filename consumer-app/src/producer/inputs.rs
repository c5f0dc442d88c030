//! The offsets that a transaction commits, and the seeks that deliver its inputs again if it does not.

use std::collections::BTreeMap;
use std::sync::Arc;

use buffer_actor::PartitionState;
use futures_util::future::join_all;
use producer_actor::{InputOffset, Member, WriteReport};

use super::{AbortCause, FatalError, TransactionError};
use crate::{ConsumerHandle, GroupMetadata, Offsets, Records, TopicPartition};

type InputOffsets = BTreeMap<TopicPartition, InputOffset>;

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
    first: i64,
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

    fn position(&self) -> Option<i64> {
        self.state.offsets().given
    }
}

/// Dropping it rewinds the consumer to the inputs that are not known to be committed.
#[derive(Default)]
pub(super) struct Inputs {
    reads: BTreeMap<TopicPartition, Read>,
    offsets: InputOffsets,
    member: Option<GroupMetadata>,
    group: Option<Arc<str>>,
    error: Option<TransactionError>,
}

fn fatal(reason: impl ToString) -> TransactionError {
    TransactionError::Fatal(FatalError::Inputs(reason.to_string().into()))
}

impl Inputs {
    pub(super) fn add_records(&mut self, consumer: &ConsumerHandle, records: &Records) {
        match consumer
            .config()
            .group_id()
            .filter(|_| !consumer.config().enable_auto_commit())
        {
            Some(group) => self.check_group(group),
            None => {
                self.error = Some(fatal(
                    "add_inputs needs a consumer with group.id and enable.auto.commit=false",
                ))
            }
        }
        if self
            .reads
            .values()
            .next()
            .is_some_and(|read| read.consumer.ports.facade != consumer.ports.facade)
        {
            self.error = Some(fatal("its inputs must come from one consumer"));
        }
        for (state, first, next) in records.advances() {
            let mut read = Read {
                consumer: consumer.clone(),
                state: Arc::clone(state),
                first: first.unwrap_or(next.offset),
                next: next.offset,
            };
            // An earlier transaction's abort may have rewound the consumer since this poll. The commit would then pass its inputs.
            let mut is_stale = read.position() < Some(read.next);
            match self.reads.remove(state.name()) {
                Some(earlier) if Arc::ptr_eq(&earlier.state, state) => {
                    // The rewind came between two polls, so their records overlap.
                    is_stale |= read.first < earlier.first;
                    read.first = read.first.min(earlier.first);
                }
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
        // The oldest identity must still be valid, or the earlier offsets may belong to another member by now.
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

    pub(super) async fn to_commit(
        &self,
    ) -> Result<Option<(Member, InputOffsets)>, TransactionError> {
        self.error.clone().map_or(Ok(()), Err)?;
        let member = match (&self.member, self.reads.values().next()) {
            (Some(member), _) => member.clone(),
            (None, Some(read)) => read.consumer.group_metadata().await.map_err(fatal)?,
            (None, None) => return Ok(None),
        };
        // The identity was read first, so the coordinator rejects it if a partition moves after this check.
        let is_unfenced = member.generation_id < 0
            && self
                .reads
                .values()
                .any(|read| read.consumer.ports.status.subscription().is_some());
        if is_unfenced || !self.reads.values().all(Read::is_assigned) {
            return Err(REVOKED);
        }
        Ok(Some((member_of(member), self.offsets.clone())))
    }

    /// Leaves the consumer at the first input that the transaction has not committed, and returns the final result.
    pub(super) async fn settle(
        &mut self,
        mut result: Result<(), TransactionError>,
        report: &WriteReport,
    ) -> Result<(), TransactionError> {
        let has_committed = match result {
            Ok(()) => true,
            Err(TransactionError::Unknown) => self.are_committed().await,
            Err(_) => false,
        };
        if has_committed && report.is_aborted_by_coordinator {
            let reads = self.reads.iter().filter(|(_, it)| it.first < it.next);
            let inputs = reads.map(|(name, read)| (name.clone(), read.first..=read.next - 1));
            result = Err(TransactionError::partly_committed(inputs));
        }
        if has_committed {
            std::mem::take(&mut self.reads)
                .values()
                .for_each(|read| read.state.acknowledge(read.next));
        }
        self.rewind().await;
        result
    }

    /// Looks up the stable offset of an input that no other member can have committed since.
    async fn are_committed(&self) -> bool {
        while let Some((name, read)) = self
            .reads
            .iter()
            .find(|(_, read)| read.is_assigned() && read.first < read.next)
        {
            match read.consumer.committed([name]).await {
                Ok(found) if read.is_assigned() => {
                    return found
                        .get(name)
                        .and_then(Option::as_ref)
                        .is_some_and(|next| next.offset == read.next);
                }
                Err(error) if !error.is_retriable() => break,
                _ => tokio::time::sleep(read.consumer.config().retry_backoff()).await,
            }
        }
        false
    }

    /// The seeks take effect before the next poll, also if the future is dropped. One fails only for a partition that has gone.
    pub(super) fn rewind(&mut self) -> impl Future<Output = ()> + use<> {
        let reads = std::mem::take(&mut self.reads)
            .into_iter()
            .filter(|(_, read)| read.is_assigned() && read.position() > Some(read.first));
        let seeks = join_all(reads.map(|(name, read)| read.consumer.seek(&name, read.first)));
        async { drop(seeks.await) }
    }
}

impl Drop for Inputs {
    fn drop(&mut self) {
        drop(self.rewind());
    }
}
