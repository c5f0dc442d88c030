//! Tests of the reader, mostly of a seek or unassignment by another thread between a poll's check
//! for changes and its delivery.

use std::time::Duration;

use actix::Addr;
use buffer_actor::messages::{Assign, Seek, SeekTo};
use buffer_actor::{
    BatchBuffers, BufferActor, Completed, FetchedRecords, Origin, PartitionId, Start, TicketId,
};
use bytes::Bytes;
use coordinator_actor::messages::Rebalance;
use coordinator_actor::{EventId, RebalanceEvent};
use kafka_types::TopicPartition;
use test_broker::{BatchBuilder, Compression};

use super::*;
use crate::testing::{Harness, broker, builder, run};

/// The command that races with the poll.
#[derive(Debug, Clone, Copy)]
enum Race {
    Unassignment,
    Seek,
}

struct Fixture {
    reader: Reader,
    buffer: Addr<BufferActor>,
    shared: SharedState,
}

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

impl Fixture {
    /// Assigns partitions 0 and 1 at offset 0, and leases two records of each to the reader.
    async fn new() -> Self {
        let builder = builder(&broker("t", 2)).set("max.poll.records", "3");
        let wiring = Harness::buffer(builder).wiring;
        let mut test = Self {
            reader: Reader::new(&wiring.ports, &wiring.plan.config),
            buffer: wiring.ports.buffer,
            shared: wiring.ports.shared,
        };
        test.assign(&[0, 1]).await;
        let held = [0, 1].map(|partition| test.held(partition));
        test.reader.hold(held.into());
        test
    }

    async fn assign(&self, partitions: &[i32]) {
        let wanted = partitions
            .iter()
            .map(|&index| match self.shared.get(&tp(index)) {
                Some(_) => (tp(index), Start::Reset),
                None => (tp(index), Start::Offset(0)),
            });
        self.buffer.send(Assign(wanted.collect())).await.unwrap();
    }

    fn held(&self, partition: i32) -> LeasedItem {
        let bytes = BatchBuilder::new()
            .leader_epoch(7)
            .record("one")
            .record("two")
            .build();
        self.lease(partition, bytes)
    }

    fn lease(&self, partition: i32, bytes: Bytes) -> LeasedItem {
        let state = self.shared.get(&tp(partition)).unwrap();
        let completed = Completed {
            partition: PartitionId::new(partition.unsigned_abs(), 1),
            epoch: state.offsets().data_epoch,
            from: 0,
            from_epoch: None,
            next: record_batch::scan(&bytes, 0).next_offset,
            bytes: u32::try_from(bytes.len()).unwrap(),
            origin: Origin {
                ticket: TicketId(1),
                bytes: bytes.len() as u64,
                parts: 1,
            },
            data: FetchedRecords {
                bytes,
                aborted: Vec::new(),
                claim: None,
            },
        };
        LeasedItem::Data { state, completed }
    }

    /// Unassigns or seeks partition 0.
    async fn apply(&self, race: Race) {
        match race {
            Race::Unassignment => self.assign(&[1]).await,
            Race::Seek => {
                let seek = Seek {
                    partition: tp(0),
                    to: SeekTo::Offset(40),
                };
                self.buffer.send(seek).await.unwrap().unwrap();
            }
        }
    }
}

fn gather(reader: &mut Reader) -> Option<Result<Records>> {
    let mut records = Records::default();
    let gathered = reader.gather(&mut records, actor_kit::now())?;
    Some(gathered.map(|()| records))
}

#[test]
fn a_concurrent_seek_or_unassignment_withdraws_leased_records() {
    for race in [Race::Unassignment, Race::Seek] {
        run(async {
            let mut test = Fixture::new().await;
            let state = test.shared.get(&tp(0)).unwrap();
            let before = state.offsets();
            test.apply(race).await;
            let records = gather(&mut test.reader).unwrap().unwrap();
            let delivered: Vec<_> = records
                .iter()
                .map(|record| (record.partition(), record.offset()))
                .collect();
            // The withdrawn records do not count against `max.poll.records`.
            assert_eq!(delivered, [(1, 0), (1, 1)], "{race:?}");
            assert_eq!(records.len(), 2);
            let moved: Vec<_> = records.next_offsets().into_keys().collect();
            assert_eq!(moved, [tp(1)]);
            let delivered = match race {
                Race::Unassignment => before.given,
                Race::Seek => Some(40),
            };
            assert_eq!(state.offsets().given, delivered, "{race:?}");
            // The next poll does not deliver them either.
            assert!(gather(&mut test.reader).is_none());
        });
    }
}

#[test]
fn a_concurrent_seek_or_unassignment_withdraws_leased_batches() {
    for race in [Race::Unassignment, Race::Seek] {
        run(async {
            let mut test = Fixture::new().await;
            test.apply(race).await;
            let batches = test
                .reader
                .gather_batches(actor_kit::now())
                .unwrap()
                .unwrap();
            let delivered: Vec<_> = batches
                .into_partitions()
                .map(|batches| batches.topic_partition().partition())
                .collect();
            assert_eq!(delivered, [1], "{race:?}");
            assert!(test.reader.gather_batches(actor_kit::now()).is_none());
        });
    }
}

/// The reader receives the rebalance event before the buffer has handled the coordinator's message,
/// so the change counter has not moved yet.
#[test]
fn a_poll_waits_for_the_buffer_before_confirming_a_revocation() {
    run(async {
        let mut test = Fixture::new().await;
        let mut consumer = builder(&broker("t", 2)).spawn_local().unwrap();
        let (coordinator, port) = crate::facade::GroupPort::new();
        test.reader
            .join(Rebalances::new(port, None, consumer.handle()));
        test.reader.seen_changes = test.shared.changes();
        test.buffer.do_send(Assign(vec![(tp(1), Start::Reset)]));
        let revoked = Rebalance {
            id: EventId(1),
            event: RebalanceEvent::Checkpoint,
            going: Vec::new(),
        };
        coordinator.send(revoked).unwrap();
        let records = test.reader.poll(Duration::from_secs(1)).await.unwrap();
        let delivered: Vec<_> = records.iter().map(|record| record.partition()).collect();
        assert_eq!(delivered, [1, 1]);
        consumer.close(Duration::from_secs(1)).await.unwrap();
    });
}

#[test]
fn a_returned_lease_keeps_its_position_and_last_leader_epoch() {
    run(async {
        let mut test = Fixture::new().await;
        gather(&mut test.reader).unwrap().unwrap();
        let Some(Leased::Part(part)) = test.reader.parts.pop_front() else {
            panic!("three of four records were delivered");
        };
        let left = part.into_remainder();
        assert_eq!((left.from, left.from_epoch), (1, Some(7)));
    });
}

#[test]
fn partitions_take_turns_while_the_budget_allows_one_batch_per_poll() {
    run(async {
        let mut test = Fixture::new().await;
        // These batches are too large to be decompressed together into one buffer.
        let batch = |offset| {
            let batch = BatchBuilder::new().compression(Compression::Lz4);
            batch
                .base_offset(offset)
                .record(vec![b'x'; 20 << 10])
                .build()
        };
        let log: Bytes = (0..3).flat_map(batch).collect();
        let leases = [0, 1].map(|partition| test.lease(partition, log.clone()));
        test.reader.parts.clear();
        test.reader.hold(leases.into());
        let (memory, state) = (test.reader.memory.clone(), test.shared.get(&tp(0)).unwrap());
        let _held = BatchBuffers::new(&memory, &state).copy(&vec![0; memory.limit() as usize + 1]);
        let polls = [(); 6].map(|()| {
            let records = gather(&mut test.reader).unwrap().unwrap();
            let partitions = records.iter().map(|record| record.partition());
            partitions.collect::<Vec<_>>()
        });
        assert_eq!(polls, [[0], [1], [0], [1], [0], [1]]);
    });
}

#[test]
fn a_long_round_is_suspended_and_still_gives_each_partition_one_turn() {
    run(async {
        let mut test = Fixture::new().await;
        let partitions = Vec::from_iter(0..2_500);
        test.assign(&partitions).await;
        let leases = partitions.iter().map(|&index| test.held(index)).collect();
        test.reader.parts.clear();
        test.reader.hold(leases);
        let mut served = Vec::new();
        let totals = [(); 3].map(|()| {
            assert!(test.reader.take_turns(|_, part| {
                served.push(part.state().name().partition());
                limited::ReadResult::Taken(part::Step::More, true)
            }));
            served.len()
        });
        assert_eq!((totals, served), ([1_000, 2_000, 2_500], partitions));
    });
}
