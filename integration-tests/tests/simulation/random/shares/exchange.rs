//! Decodes the share requests and responses of one connection, so that the rules see each
//! acquisition and each acknowledgement.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchTopic};
use kafka_protocol::messages::{RequestHeader, ResponseHeader, ShareFetchResponse};
use kafka_protocol::protocol::Decodable;
use test_broker::{AcknowledgeType, ApiKey};

use super::super::world::World;
use super::queue::{LAST_DELIVERY, Place};
use super::slots::Request;

pub(in super::super) struct Exchange {
    world: Arc<World>,
    process: usize,
    /// The open ShareFetch requests, by correlation id.
    fetches: BTreeMap<i32, Request>,
}

impl Exchange {
    pub(in super::super) fn new(world: &Arc<World>, process: usize) -> Self {
        Self {
            world: Arc::clone(world),
            process,
            fetches: BTreeMap::new(),
        }
    }

    /// `kafka-protocol` lacks version 2, so this reads the fields before the topics itself. The
    /// topics have one layout in both APIs and both versions.
    pub(in super::super) fn on_request(&mut self, api: ApiKey, mut frame: Bytes) {
        let header = RequestHeader::decode(&mut frame, 2).unwrap();
        assert_eq!(header.request_api_version, 2);
        for _group_or_member_id in 0..2 {
            let length = compact_length(&mut frame);
            frame.advance(length);
        }
        let epoch = frame.get_i32();
        if api == ApiKey::ShareFetch {
            let [wait, _min_bytes, max_bytes, records, _batch] = [(); 5].map(|()| frame.get_i32());
            let _acquire_mode = frame.get_i8();
            tracing::debug!(self.process, epoch, wait, max_bytes, records, "ShareFetch");
            let wait = Duration::from_millis(wait as u64);
            self.on_fetch(header.correlation_id, records as usize, wait);
        }
        let _is_renewal = frame.get_u8();
        for _ in 0..compact_length(&mut frame) {
            for partition in FetchTopic::decode(&mut frame, 1).unwrap().partitions {
                for batch in &partition.acknowledgement_batches {
                    self.on_acknowledgement(partition.partition_index, batch);
                }
            }
        }
    }

    fn on_fetch(&mut self, correlation_id: i32, records: usize, wait: Duration) {
        let world = &self.world;
        let request = Request::new(world, records, wait);
        self.fetches.insert(correlation_id, request);
        world.slots.request_sent(world, self.process, request);
        if records > 0 {
            world.check(world.last_deliveries.check_request(world, self.process));
        }
    }

    fn on_acknowledgement(&self, partition: i32, batch: &AcknowledgementBatch) {
        tracing::debug!(self.process, partition, ?batch, "acknowledgement");
        // A batch has one type for all of its offsets, or one for each.
        let codes = batch.acknowledge_types.iter().cycle();
        for (offset, code) in (batch.first_offset..=batch.last_offset).zip(codes) {
            let kind = match code {
                0 => AcknowledgeType::Gap,
                1 => AcknowledgeType::Accept,
                2 => AcknowledgeType::Release,
                3 => AcknowledgeType::Reject,
                4 => AcknowledgeType::Renew,
                _ => panic!("{code} is not a type of acknowledgement"),
            };
            let place = Place { partition, offset };
            let rule = (self.world.queue).check_acknowledgement(self.process, place, kind);
            self.world.check(rule);
        }
    }

    pub(in super::super) fn on_response(&mut self, mut frame: Bytes) {
        let Some(request) = self.fetches.remove(&(&frame[..]).get_i32()) else {
            return;
        };
        let world = &self.world;
        world.slots.request_ended(self.process, request);
        ResponseHeader::decode(&mut frame, 1).unwrap();
        let response = ShareFetchResponse::decode(&mut frame, 1).unwrap();
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            let partition = data.partition_index;
            for range in &data.acquired_records {
                tracing::debug!(at = ?world.now(), self.process, partition, ?range, "acquired");
                for offset in range.first_offset..=range.last_offset {
                    let place = Place { partition, offset };
                    let count = range.delivery_count as u16;
                    world.queue.received(world, self.process, place, count);
                    world.slots.received(world, self.process, request, place);
                    if count >= LAST_DELIVERY && world.queue.is_record(place) {
                        world.last_deliveries.received(world, self.process, place);
                    }
                }
            }
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        for request in self.fetches.values() {
            self.world.slots.request_ended(self.process, *request);
        }
    }
}

/// Reads the length of a compact string or array, which is below 127 in these requests.
fn compact_length(frame: &mut Bytes) -> usize {
    let encoded = frame.get_u8();
    assert!((1..0x80).contains(&encoded));
    usize::from(encoded) - 1
}
