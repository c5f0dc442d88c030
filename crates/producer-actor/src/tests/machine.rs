//! What the broker cannot show: the bytes of a retry, the search for a rejected record, warnings
//! and allocations.

mod compression;
mod withdrawals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use kafka_types::{Address, ErrorCode, NodeId, Peer, TopicPartition};
use record_batch::BatchHeader;
use record_batch::encode::compress_parts;

use super::{SECOND, config, numbered};
use crate::machine::{
    CallId, Effect, Leaders, Metadata, Outgoing, Produced, ProducerId, ProducerMachine, Protocol,
    Rejection, Request, RequestId, Response, Session, TransactionCall,
};
use crate::{
    Member, Message, ProduceError, SendFailure, Ticket, Transaction, TransactionConfig, Written,
};

const NODE: NodeId = NodeId(1);

/// An idempotent producer, and one broker that leads the twelve partitions of `out`.
struct Harness {
    machine: ProducerMachine,
    now: Instant,
    producer_id: Result<ProducerId, ErrorCode>,
    timestamp: i64,
    results: Vec<(u64, Result<(), SendFailure>)>,
    failed_outputs: BTreeSet<Ticket>,
    compressions: usize,
    /// The latest Metadata request, and the Produce requests without a response.
    lookup: Option<RequestId>,
    in_flight: VecDeque<RequestId>,
}

impl Harness {
    fn new() -> Self {
        let mut config = config();
        (config.idempotence, config.intake.deadline) = (true, None);
        Self {
            machine: ProducerMachine::new((actor_kit::now(), 0), config, 1),
            now: actor_kit::now(),
            producer_id: Ok(ProducerId { id: 7, epoch: 0 }),
            timestamp: 0,
            results: Vec::new(),
            failed_outputs: BTreeSet::new(),
            compressions: 0,
            lookup: None,
            in_flight: VecDeque::new(),
        }
    }

    fn send(&mut self, call: u64, messages: Vec<Message>) {
        self.machine.send(CallId(call), &messages);
    }

    fn advance(&mut self) -> Vec<Effect> {
        (self.machine.writer.now, self.machine.writer.wall) = (self.now, self.timestamp);
        let effects = self.machine.advance(&|_| true);
        for effect in &effects {
            match effect {
                Effect::RequestMetadata(id, ..) => self.lookup = Some(*id),
                Effect::Produce(id, ..) => self.in_flight.push_back(*id),
                Effect::Settle(settled) if settled.has_failed() => {
                    self.failed_outputs.extend(&settled.tickets);
                }
                _ => {}
            }
        }
        effects
    }

    /// Advances to the next Produce request, which is empty if the machine becomes idle.
    fn produce(&mut self) -> Vec<(TopicPartition, Bytes)> {
        loop {
            (self.now, self.timestamp) = (self.now + 2 * SECOND, self.timestamp + 1);
            let effects = self.advance();
            if effects.is_empty() {
                return Vec::new();
            }
            for effect in effects {
                match effect {
                    Effect::RequestMetadata(..) => self.describe(12),
                    Effect::RequestProducerId(node, _) => self
                        .machine
                        .writer
                        .producer_id_received(node, Ok(self.producer_id)),
                    Effect::Produce(.., batches, _) => {
                        let whole = |(partition, fields, parts): Outgoing| {
                            (partition, fields.encode(&parts.concat()))
                        };
                        return batches.into_iter().map(whole).collect();
                    }
                    Effect::Compress(job, parts) => {
                        self.compressions += 1;
                        assert!(self.compressions < 1000, "the compressions do not end");
                        let writer = &mut self.machine.writer;
                        let bytes =
                            compress_parts(writer.config.compression, None, &[&parts.concat()]);
                        writer.compressed(job, bytes);
                    }
                    Effect::CompleteSend(CallId(call), result) => self.results.push((call, result)),
                    _ => {}
                }
            }
        }
    }

    /// Responds to a Metadata request.
    fn describe(&mut self, partitions: usize) {
        self.describe_leaders(vec![Some(NODE); partitions]);
    }

    fn describe_leaders(&mut self, leaders: Vec<Option<NodeId>>) {
        let address = |node: NodeId| (node, Address::new(format!("node-{}", node.0), 9092));
        let others = leaders.iter().flatten().filter(|node| **node != NODE);
        let brokers = BTreeMap::from_iter(others.copied().chain([NODE]).map(address));
        let topics = BTreeMap::from([(
            "out".into(),
            Ok(Leaders {
                id: None,
                nodes: leaders.into_iter().map(|node| (node, 0)).collect(),
            }),
        )]);
        let metadata = Metadata { brokers, topics };
        self.machine
            .writer
            .metadata_received(self.lookup.unwrap(), Ok(metadata));
    }

    fn respond(&mut self, request: &[(TopicPartition, Bytes)], code: ErrorCode) {
        let result = match code {
            ErrorCode::NONE => Ok(Written {
                partition: 0,
                offset: None,
                timestamp: -1,
            }),
            code => Err(Rejection::of(ProduceError::from_code(
                &"out".into(),
                code,
                None,
            ))),
        };
        let partitions = request
            .iter()
            .map(|(partition, _)| (partition.clone(), result.clone()))
            .collect();
        let throttle = Default::default();
        self.machine.writer.produced(
            NODE,
            self.in_flight.pop_front().unwrap(),
            Ok(Produced {
                partitions,
                brokers: BTreeMap::new(),
                throttle,
            }),
        );
    }
}

fn header(request: &[(TopicPartition, Bytes)]) -> BatchHeader {
    BatchHeader::parse(&request[0].1).unwrap()
}

#[test]
fn t05_a_retry_has_the_same_bytes_despite_later_and_cancelled_sends() {
    let mut test = Harness::new();
    test.send(0, numbered(0..2));
    test.send(1, numbered(2..3));
    let first = test.produce();
    test.machine.cancel(CallId(0));
    test.send(2, numbered(3..4));
    test.respond(&first, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(test.produce(), first);
    test.respond(&first, ErrorCode::NONE);
    assert_eq!(header(&test.produce()).base_sequence(), 3);
    assert!(matches!(test.results[..], [(1, Ok(()))]));
}

#[test]
fn t05_a_batch_that_may_be_written_stays_in_a_partition_that_stale_metadata_omits() {
    let mut test = Harness::new();
    test.send(
        0,
        vec![Message::new("out".into(), 11, None, None, Vec::new())],
    );
    let first = test.produce();
    test.respond(&first, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    for _ in 0..20 {
        test.now += 2 * SECOND;
        let effects = test.advance();
        assert!(
            matches!(effects.last(), Some(Effect::RequestMetadata(..))),
            "{effects:?}"
        );
        test.describe(4);
    }
    assert_eq!(test.produce(), first);
}

#[test]
fn a_rejected_record_that_the_broker_does_not_name_is_found_by_bisection_and_the_others_keep_their_order()
 {
    for bad in [0, 1, 37, 63] {
        let mut test = Harness::new();
        for number in 0..64 {
            test.send(
                number as u64,
                vec![numbered([number]).remove(0).at_time(number.into())],
            );
        }
        let (mut written, mut requests) = (Vec::new(), 0);
        while let request = test.produce()
            && !request.is_empty()
        {
            let records = header(&request).base_timestamp()..=header(&request).max_timestamp();
            requests += 1;
            if records.contains(&bad) {
                test.respond(&request, ErrorCode::INVALID_RECORD);
            } else {
                written.extend(records);
                test.respond(&request, ErrorCode::NONE);
            }
        }
        assert_eq!(
            written,
            Vec::from_iter((0..64).filter(|number| *number != bad))
        );
        let failed = test.results.iter().filter(|(_, result)| result.is_err());
        assert_eq!(Vec::from_iter(failed.map(|(call, _)| *call as i64)), [bad]);
        // The whole batch, and both halves of each of six halvings.
        assert!(requests <= 13, "{requests}");
    }
}

#[test]
fn a_leader_that_returns_gets_no_batch_while_one_is_in_flight_to_another() {
    let mut test = Harness::new();
    test.send(0, numbered(0..1));
    let first = test.produce();
    test.respond(&first, ErrorCode::NONE);
    // A record for a partition that does not exist yet causes the first lookup.
    test.send(1, vec![super::keyless("out", 0).in_partition(12)]);
    let mut receivers = Vec::new();
    for (call, leader) in [(2, NodeId(2)), (3, NODE)] {
        test.now += SECOND / 3;
        let effects = test.advance();
        let is_lookup = |effect: &Effect| matches!(effect, Effect::RequestMetadata(..));
        assert!(effects.iter().any(is_lookup), "{effects:?}");
        let mut leaders = vec![None; 13];
        leaders[0] = Some(leader);
        test.describe_leaders(leaders);
        test.send(call, numbered(0..1));
        for effect in test.advance() {
            if let Effect::Produce(_, node, ..) = effect {
                receivers.push(node);
            }
        }
    }
    assert_eq!(receivers, [NodeId(2)]);
}

#[test]
fn a_record_that_is_rerouted_during_add_partitions_is_written_only_to_an_announced_partition() {
    let (mut test, mut config) = (Harness::new(), config());
    config.transactions = Some(TransactionConfig::new("id".into(), 60 * SECOND));
    test.machine = ProducerMachine::new((actor_kit::now(), 0), config, 1);
    let message = Message::new("out".into(), 11, None, None, Vec::new());
    let member = Member::new("group".into(), 1, "member".into(), None);
    let transaction = Transaction::new(vec![message], member, BTreeMap::new());
    test.machine
        .begin(CallId(0), TransactionCall::Whole(transaction, None));
    test.machine.writer.config.metadata_max_age = SECOND;
    let session = Session {
        producer: test.producer_id.unwrap(),
        protocol: Protocol::V1,
    };
    let (mut announced, mut pending) = (Vec::new(), Vec::new());
    for _ in 0..20 {
        test.now += SECOND;
        for effect in test.advance() {
            let response = match effect {
                Effect::RequestMetadata(..) if pending.is_empty() && announced.is_empty() => {
                    test.describe(12);
                    continue;
                }
                // The topic has been recreated, and only then does the response to
                // AddPartitionsToTxn arrive.
                Effect::RequestMetadata(..) => {
                    test.describe(4);
                    announced.extend(pending.iter().map(TopicPartition::partition));
                    Response::Partitions(pending.drain(..).zip([ErrorCode::NONE]).collect())
                }
                Effect::Coordinate(call) => match call.request {
                    Request::FindTransactionCoordinator => Response::Coordinator(Peer {
                        node: Some(NODE.0),
                        address: Address::new("node-1", 9092),
                    }),
                    Request::Init(..) => Response::Session(session),
                    Request::AddPartitions(_, partitions) => {
                        pending = partitions;
                        continue;
                    }
                    request => panic!("{request:?}"),
                },
                Effect::Produce(.., batches, _) => {
                    return assert_eq!((announced, batches[0].0.partition()), (vec![11, 3], 3));
                }
                _ => continue,
            };
            test.machine.coordinator_responded(Ok(response));
        }
    }
    panic!("the record was not written");
}

#[test]
fn a_large_call_allocates_per_batch_and_not_per_record() {
    let keyed = |n: u32| {
        Message::keyed(
            "out".into(),
            Some(n.to_string().into()),
            Some("value".into()),
            Vec::new(),
        )
    };
    let (mut test, messages) = (Harness::new(), (0..100_000).map(keyed).collect());
    let allocations = allocation_counter::measure(|| {
        test.send(0, messages);
        let request = test.produce();
        assert_eq!(request.len(), 12);
        test.respond(&request, ErrorCode::NONE);
        assert!(test.produce().is_empty());
    });
    assert!(matches!(test.results[..], [(0, Ok(()))]));
    assert!(allocations.count_total < 500, "{allocations:?}");
}

#[test]
fn the_state_for_a_panic_report_has_no_record_contents() {
    let mut test = Harness::new();
    test.send(0, numbered([987_654_321]));
    test.produce();
    assert!(!format!("{:?}", test.machine).contains("987654321"));
}
