//! Follows the Produce requests of one connection, in order to recognize the producer's rare states
//! from outside.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes};
use kafka_protocol::messages::{
    ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion};
use record_batch::BatchHeader;
use uuid::Uuid;

use super::states::RareState;
use super::world::World;

/// A request has either the name or the id of a topic, depending on its version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Partition {
    topic: TopicName,
    topic_id: Uuid,
    index: i32,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Sequence {
    partition: Partition,
    producer_id: Option<i64>,
    epoch: i16,
    base: i32,
}

/// The number of records with which a process has last sent each sequence number.
#[derive(Clone, Default)]
pub(super) struct Sequences(Arc<Mutex<BTreeMap<Sequence, Option<i32>>>>);

struct Batch {
    partition: Partition,
    is_behind_failure: bool,
}

struct Request {
    correlation_id: i32,
    version: i16,
    batches: Vec<Batch>,
}

pub(super) struct Pipeline {
    in_flight: VecDeque<Request>,
    sequences: Sequences,
}

impl Pipeline {
    pub(super) const fn new(sequences: Sequences) -> Self {
        Self {
            in_flight: VecDeque::new(),
            sequences,
        }
    }

    fn batches_of(&mut self, partition: &Partition) -> impl Iterator<Item = &mut Batch> {
        let batches = self.in_flight.iter_mut().flat_map(|it| &mut it.batches);
        batches.filter(move |batch| batch.partition == *partition)
    }

    pub(super) fn on_produce(&mut self, world: &World, mut frame: Bytes) {
        let version = (&frame[2..]).get_i16();
        let header = RequestHeader::decode(&mut frame, ProduceRequest::header_version(version));
        let mut batches = Vec::new();
        for topic in ProduceRequest::decode(&mut frame, version)
            .unwrap()
            .topic_data
        {
            for data in topic.partition_data {
                let partition = Partition {
                    topic: topic.name.clone(),
                    topic_id: topic.topic_id,
                    index: data.index,
                };
                if self.batches_of(&partition).count() == 4 {
                    world.reach(RareState::FiveBatchesInFlight);
                }
                let batch = BatchHeader::parse(&data.records.unwrap()).unwrap();
                self.on_batch(world, &partition, &batch);
                batches.push(Batch {
                    partition,
                    is_behind_failure: false,
                });
            }
        }
        self.in_flight.push_back(Request {
            correlation_id: header.unwrap().correlation_id,
            version,
            batches,
        });
    }

    fn on_batch(&self, world: &World, partition: &Partition, batch: &BatchHeader) {
        let sequence = Sequence {
            partition: partition.clone(),
            producer_id: batch.producer_id(),
            epoch: batch.producer_epoch(),
            base: batch.base_sequence(),
        };
        let records = batch.record_count();
        tracing::debug!(
            partition.index,
            sequence.epoch,
            sequence.base,
            records,
            bytes = batch.size(),
            "batch"
        );
        let earlier = self.sequences.0.lock().unwrap().insert(sequence, records);
        if earlier.is_some_and(|earlier| earlier != records) {
            world.reach(RareState::RebuiltBatch);
        }
    }

    pub(super) fn on_response(&mut self, world: &World, mut frame: Bytes) {
        let correlation_id = (&frame[..]).get_i32();
        let is_its_request = |request: &mut Request| request.correlation_id == correlation_id;
        let Some(request) = self.in_flight.pop_front_if(is_its_request) else {
            return;
        };
        ResponseHeader::decode(&mut frame, ProduceResponse::header_version(request.version))
            .unwrap();
        let response = ProduceResponse::decode(&mut frame, request.version).unwrap();
        for topic in response.responses {
            for result in topic.partition_responses {
                tracing::debug!(at = ?world.now(), result.index, result.error_code, result.base_offset, "result");
                let partition = Partition {
                    topic: topic.name.clone(),
                    topic_id: topic.topic_id,
                    index: result.index,
                };
                let mut batches = request.batches.iter();
                if result.error_code != 0 {
                    (self.batches_of(&partition)).for_each(|it| it.is_behind_failure = true);
                } else if batches.any(|it| it.is_behind_failure && it.partition == partition) {
                    world.reach(RareState::SuccessBehindFailure);
                }
            }
        }
    }
}
