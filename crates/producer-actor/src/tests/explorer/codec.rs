//! Converts between the machine's requests and responses and those of the [model](super::protocol).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_types::{Address, ErrorCode, NodeId, Peer, TopicPartition};
use record_batch::{DecodeOptions, Decoder, FreshBuffers, entries};

use super::protocol::{
    Batch, Call, CallResponse, Leader, Marker, Node, PARTITIONS, ProduceResponse, Sequence,
};
use super::records::Record;
use super::scenario::{Mode, Scenario};
use crate::machine::{
    Leaders, Metadata, Outgoing, Produced, ProducerId, Protocol, Rejection, Request, Response,
    Session,
};
use crate::{InputOffset, Member, Message, ProduceError, Written};

const TOPIC: &str = "out";
const PRODUCER_ID: i64 = 7;

pub(super) const fn node_id(node: Node) -> NodeId {
    NodeId(node as i32)
}

pub(super) fn peer(node: Node) -> Peer {
    Peer {
        node: Some(node_id(node).0),
        address: Address::new("node", node as u16),
    }
}

pub(super) fn node_at(address: &Address) -> Node {
    address.port().into()
}

pub(super) const fn producer_id(epoch: i16) -> ProducerId {
    ProducerId {
        id: PRODUCER_ID,
        epoch,
    }
}

pub(super) fn message(scenario: &Scenario, record: Record) -> Message {
    let value = Some(Bytes::from(scenario.value(record)));
    let partition = scenario.partition(record) as i32;
    Message::keyed(TOPIC.into(), None, value, Vec::new()).in_partition(partition)
}

/// The input offsets of a transaction. Their value is its number.
pub(super) fn inputs(transaction: u8) -> (Member, BTreeMap<TopicPartition, InputOffset>) {
    let member = Member::new("group".into(), 1, "member".into(), None);
    let offset = InputOffset::new(transaction.into(), None, String::new());
    let offsets = BTreeMap::from([(TopicPartition::new("in", 0), offset)]);
    (member, offsets)
}

/// Encodes a valid Snappy block that is half as large again as its contents. Incompressible records
/// grow too, though less.
pub(super) fn compress(parts: &[Bytes]) -> Vec<u8> {
    let contents = parts.concat();
    let mut block = Vec::new();
    let mut length = contents.len();
    while length >= 0x80 {
        block.push(length as u8 | 0x80);
        length >>= 7;
    }
    block.push(length as u8);
    for literal in contents.chunks(2) {
        block.push((literal.len() as u8 - 1) << 2);
        block.extend_from_slice(literal);
    }
    block
}

/// Decodes a batch as a consumer would.
///
/// # Panics
/// If a record has changed, is in another partition, or does not follow the records that were
/// admitted before it.
pub(super) fn batch(scenario: &Scenario, (to, fields, parts): &Outgoing) -> Batch {
    let bytes = fields.encode(&parts.concat());
    let entry = entries(&bytes).next().expect("a batch").expect("a header");
    let decoded = Decoder::new(DecodeOptions::default()).decode(&bytes, &entry, &mut FreshBuffers);
    let decoded = decoded.expect("G2: a batch cannot be decoded");
    let partition = to.partition() as usize;
    let records = Vec::from_iter(decoded.records().map(|stored| {
        let value = stored.value().expect("G2: a record has lost its value");
        let record = Record(value[0]);
        assert!(
            value == scenario.value(record),
            "G2: {record:?} has changed"
        );
        assert_eq!(partition, scenario.partition(record), "G2: {record:?}");
        record
    }));
    assert!(
        !records.is_empty() && records.is_sorted_by(|a, b| a < b),
        "G4: a batch has the records {records:?}"
    );
    let (id, epoch, number) = fields.producer;
    Batch {
        partition,
        sequence: (id == PRODUCER_ID).then_some(Sequence { epoch, number }),
        records: records.into_iter().collect(),
    }
}

pub(super) fn produced(response: &ProduceResponse) -> Produced {
    let topic = Arc::from(TOPIC);
    let partitions = response.iter().map(|(partition, result)| {
        let partition = *partition as i32;
        let result = match result {
            Ok(offset) => Ok(Written {
                partition,
                offset: Some(*offset as i64),
                timestamp: -1,
            }),
            Err(model) => {
                let error = ProduceError::from_code(&topic, model.code, None);
                let named = model.invalid.iter().map(|at| (*at, error.clone()));
                let mut rejection = Rejection::of(error.clone());
                rejection.records.extend(named);
                rejection.leader = model.leader.map(|(node, epoch)| (node_id(node), epoch));
                Err(rejection)
            }
        };
        (TopicPartition::new(Arc::clone(&topic), partition), result)
    });
    Produced {
        partitions: partitions.collect(),
        brokers: BTreeMap::new(),
        throttle: Duration::ZERO,
    }
}

pub(super) fn metadata(leaders: [Leader; PARTITIONS]) -> Metadata {
    let brokers = (0..PARTITIONS).map(|node| (node_id(node), peer(node).address));
    let nodes = leaders.map(|(node, epoch)| (Some(node_id(node)), epoch));
    let leaders = Leaders {
        id: None,
        nodes: nodes.into(),
    };
    Metadata {
        brokers: brokers.collect(),
        topics: BTreeMap::from([(TOPIC.into(), Ok(leaders))]),
    }
}

/// `None` for FindCoordinator.
pub(super) fn call(request: &Request) -> Option<Call> {
    Some(match request {
        Request::FindTransactionCoordinator | Request::FindGroupCoordinator(_) => return None,
        Request::Init(current, _) => Call::InitProducerId(current.map(|it| it.epoch)),
        Request::AddPartitions(producer, partitions) => {
            let is_added = |index| partitions.iter().any(|it| it.partition() == index as i32);
            Call::AddPartitionsToTxn(producer.epoch, std::array::from_fn(is_added))
        }
        Request::AddOffsets(producer, _) => Call::AddOffsetsToTxn(producer.epoch),
        Request::CommitOffsets(session, _, offsets) => {
            let transaction = offsets.values().next().expect("an offset").offset as u8;
            Call::TxnOffsetCommit(session.producer.epoch, Record::offsets_of(transaction))
        }
        Request::End { session, commit } => match commit {
            true => Call::EndTxn(session.producer.epoch, Marker::Commit),
            false => Call::EndTxn(session.producer.epoch, Marker::Abort),
        },
    })
}

pub(super) fn response(mode: Mode, request: &Request, response: CallResponse) -> Response {
    let code = response.err().unwrap_or(ErrorCode::NONE);
    let with_code = |partition: &TopicPartition| (partition.clone(), code);
    let session = |epoch, protocol| {
        let producer = producer_id(epoch);
        Response::Session(Session { producer, protocol })
    };
    match (request, response) {
        (Request::AddPartitions(_, partitions), _) => {
            Response::Partitions(partitions.iter().map(with_code).collect())
        }
        (Request::CommitOffsets(_, _, offsets), _) => {
            Response::Partitions(offsets.keys().map(with_code).collect())
        }
        (_, Err(code)) => Response::Error(code),
        (Request::Init(..) | Request::End { .. }, Ok(epoch)) if mode == Mode::TransactionsV2 => {
            session(epoch, Protocol::V2)
        }
        (Request::Init(..), Ok(epoch)) => session(epoch, Protocol::V1),
        (_, Ok(_)) => Response::Done,
    }
}
