//! The requests to the coordinators, and their responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, Peer, TopicPartition};

use crate::machine::{ProducerId, Session};
use crate::{InputOffset, Member};

/// A request, with the broker that gets it and the time that it may take.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) peer: Peer,
    /// The transactional id.
    pub(crate) id: Arc<str>,
    pub(crate) request: Request,
    pub(crate) timeout: Duration,
}

#[derive(Debug, Clone)]
pub(crate) enum Request {
    FindTransactionCoordinator,
    /// FindCoordinator, with the group id.
    FindGroupCoordinator(Arc<str>),
    /// InitProducerId, with the producer id whose epoch is to be bumped, and the transaction
    /// timeout.
    Init(Option<ProducerId>, Duration),
    AddPartitions(ProducerId, Vec<TopicPartition>),
    /// AddOffsetsToTxn, with the group id.
    AddOffsets(ProducerId, Arc<str>),
    /// TxnOffsetCommit.
    CommitOffsets(Session, Member, Arc<BTreeMap<TopicPartition, InputOffset>>),
    /// EndTxn, which aborts unless `commit` is set.
    End {
        session: Session,
        commit: bool,
    },
}

impl Request {
    pub(crate) const fn api(&self) -> ApiKey {
        match self {
            Self::FindTransactionCoordinator | Self::FindGroupCoordinator(_) => {
                ApiKey::FindCoordinator
            }
            Self::Init(..) => ApiKey::InitProducerId,
            Self::AddPartitions(..) => ApiKey::AddPartitionsToTxn,
            Self::AddOffsets(..) => ApiKey::AddOffsetsToTxn,
            Self::CommitOffsets(..) => ApiKey::TxnOffsetCommit,
            Self::End { .. } => ApiKey::EndTxn,
        }
    }

    /// The partitions of this request that did not succeed. One that the response omits has failed
    /// too.
    pub(super) fn rejected(
        &self,
        codes: &BTreeMap<TopicPartition, ErrorCode>,
    ) -> BTreeMap<TopicPartition, ErrorCode> {
        let sent = match self {
            Self::AddPartitions(_, partitions) => partitions.iter().collect(),
            Self::CommitOffsets(_, _, offsets) => offsets.keys().collect(),
            _ => Vec::new(),
        };
        let results = sent.into_iter().filter_map(|partition| {
            let code = codes
                .get(partition)
                .unwrap_or(&ErrorCode::UNKNOWN_SERVER_ERROR);
            (!code.is_ok()).then(|| (partition.clone(), *code))
        });
        results.collect()
    }
}

/// Divides offsets among TxnOffsetCommit requests. A request has either ids or names, so a single
/// offset without a topic id would otherwise let all the others reach a recreated topic.
pub(super) fn by_identification(
    offsets: BTreeMap<TopicPartition, InputOffset>,
) -> Vec<Arc<BTreeMap<TopicPartition, InputOffset>>> {
    let (by_id, by_name): (BTreeMap<_, _>, _) = offsets
        .into_iter()
        .partition(|(_, offset)| offset.topic_id.is_some());
    let requests = [by_name, by_id].into_iter();
    requests
        .filter(|offsets| !offsets.is_empty())
        .map(Arc::new)
        .collect()
}

#[derive(Debug)]
pub(crate) enum Response {
    /// The success of FindCoordinator.
    Coordinator(Peer),
    /// The success of InitProducerId, or of EndTxn in protocol version 2.
    Session(Session),
    /// The code of each partition of AddPartitionsToTxn or TxnOffsetCommit.
    Partitions(BTreeMap<TopicPartition, ErrorCode>),
    /// The success of AddOffsetsToTxn, or of EndTxn in protocol version 1.
    Done,
    Error(ErrorCode),
}
