//! A seek or an unassignment, from another thread, between the look at what is held and the giving of it.

use std::time::Duration;

use actix::Addr;
use buffer_actor::messages::{Assign, Seek, SeekTo, TopicsRecreated};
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

/// What comes between.
#[derive(Debug, Clone, Copy)]
enum Between {
    Unassignment,
    Seek,
}

struct World {
    reader: Reader,
    buffer: Addr<BufferActor>,
    shared: SharedState,
}

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

impl World {
    /// Partitions 0 and 1 of a topic, assigned at offset 0, the reader holding two records of each.
    async fn new() -> Self {
        let builder = builder(&broker("t", 2))
            .set("max.poll.records", "3")
            .set("auto.offset.reset", "latest");
        let wiring = Harness::buffer(builder).wiring;
        let mut world = Self {
            reader: wiring.ports.reader(&wiring.plan.config),
            buffer: wiring.ports.buffer,
            shared: wiring.ports.shared,
        };
        world.assign(&[0, 1]).await;
        let held = [0, 1].map(|partition| world.held(partition));
        world.reader.hold(held.into());
        world
    }

    async fn assign(&self, partitions: &[i32]) {
        let wanted = partitions
            .iter()
            .map(|&index| (tp(index), Start::Offset(0)));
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

    /// Of partition 0.
    async fn happens(&self, between: Between) {
        match between {
            Between::Unassignment => self.assign(&[1]).await,
            Between::Seek => {
                let seek = Seek {
                    partition: tp(0),
                    to: SeekTo::Offset(40),
                };
                self.buffer.send(seek).await.unwrap().unwrap();
            }
        }
    }
}

#[test]
fn b151_records_that_do_not_count_as_given_are_not_given() {
    for between in [Between::Unassignment, Between::Seek] {
        run(async {
            let mut world = World::new().await;
            let state = world.shared.get(&tp(0)).unwrap();
            let before = state.offsets();
            world.happens(between).await;
            let records = world.reader.gather(actor_kit::now()).unwrap().unwrap();
            let given: Vec<_> = records
                .iter()
                .map(|record| (record.partition(), record.offset()))
                .collect();
            // what is left out makes room for the others
            assert_eq!(given, [(1, 0), (1, 1)], "{between:?}");
            assert_eq!(records.len(), 2);
            let moved: Vec<_> = records.next_offsets().into_keys().collect();
            assert_eq!(moved, [tp(1)]);
            let given = match between {
                Between::Unassignment => before.given,
                Between::Seek => Some(40),
            };
            assert_eq!(state.offsets().given, given, "{between:?}");
            // and the reader does not keep them for the next poll
            assert!(world.reader.gather(actor_kit::now()).is_none());
        });
    }
}

#[test]
fn b151_batches_that_do_not_count_as_given_are_not_given() {
    for between in [Between::Unassignment, Between::Seek] {
        run(async {
            let mut world = World::new().await;
            world.happens(between).await;
            let batches = world
                .reader
                .gather_batches(actor_kit::now())
                .unwrap()
                .unwrap();
            let given: Vec<_> = batches
                .into_partitions()
                .map(|batches| batches.topic_partition().partition())
                .collect();
            assert_eq!(given, [1], "{between:?}");
            assert!(world.reader.gather_batches(actor_kit::now()).is_none());
        });
    }
}

/// The coordinator has told the buffer, which has not acted upon it, and the reader, whose change word has not moved: its thread
/// is that quick.
#[test]
fn b151_a_revocation_that_is_confirmed_has_reached_the_buffer() {
    run(async {
        let mut world = World::new().await;
        let mut consumer = builder(&broker("t", 2)).spawn_local().unwrap();
        let (coordinator, port) = crate::group::GroupPort::new();
        world.reader.join(port.rebalances(consumer.handle()));
        world.reader.seen = world.shared.changes();
        world
            .buffer
            .do_send(Assign(vec![(tp(1), Start::Offset(0))]));
        let revoked = Rebalance {
            id: EventId(1),
            event: RebalanceEvent::Checkpoint,
            going: Vec::new(),
        };
        coordinator.send(revoked).unwrap();
        let records = world.reader.poll(Duration::from_secs(1)).await.unwrap();
        let given: Vec<_> = records.iter().map(|record| record.partition()).collect();
        assert_eq!(given, [1, 1]);
        consumer.close(Duration::from_secs(1)).await.unwrap();
    });
}

#[test]
fn what_is_given_back_begins_behind_the_leader_epoch_that_was_read() {
    run(async {
        let mut world = World::new().await;
        world.reader.gather(actor_kit::now()).unwrap().unwrap();
        let Some(Held::Part(part)) = world.reader.parts.pop_front() else {
            panic!("three of four records were given");
        };
        let left = part.give_back();
        assert_eq!((left.from, left.from_epoch), (1, Some(7)));
    });
}

/// An eviction would make that epoch the fetch position's, which the new topic's leader cannot validate.
#[test]
fn a_returned_lease_has_no_leader_epoch_after_a_topic_id_change() {
    run(async {
        let mut world = World::new().await;
        world.reader.gather(actor_kit::now()).unwrap().unwrap();
        let Some(Held::Part(part)) = world.reader.parts.pop_front() else {
            panic!("three of four records were delivered");
        };
        let changed = TopicsRecreated(vec![part.partition()]);
        world.buffer.send(changed).await.unwrap();
        let left = part.give_back();
        assert_eq!((left.from, left.from_epoch), (1, None));
    });
}

#[test]
fn partitions_take_turns_while_the_budget_allows_one_batch_per_poll() {
    run(async {
        let mut world = World::new().await;
        // Too large to share a run.
        let batch = |offset| {
            let batch = BatchBuilder::new().compression(Compression::Lz4);
            batch
                .base_offset(offset)
                .record(vec![b'x'; 20 << 10])
                .build()
        };
        let log: Bytes = (0..3).flat_map(batch).collect();
        let leases = [0, 1].map(|partition| world.lease(partition, log.clone()));
        world.reader.parts.clear();
        world.reader.hold(leases.into());
        let (memory, state) = (
            world.reader.memory.clone(),
            world.shared.get(&tp(0)).unwrap(),
        );
        let _held = BatchBuffers::new(&memory, &state).copy(&vec![0; memory.limit() as usize + 1]);
        let polls = [(); 6].map(|()| {
            let records = world.reader.gather(actor_kit::now()).unwrap().unwrap();
            let partitions = records.iter().map(|record| record.partition());
            partitions.collect::<Vec<_>>()
        });
        assert_eq!(polls, [[0], [1], [0], [1], [0], [1]]);
    });
}
