//! The buffer beside a planner that asks once and never again, on a paused clock.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::{Actor, Addr};
use actor_kit::testing::{Probe, run};
use kafka_types::TopicPartition;

use crate::messages::{
    Assign, AssignmentChanged, BufferStatus, FetchDone, GetStatus, Granted, Reserve,
};
use crate::{
    Backoff, BufferActor, BufferConfig, Candidate, Lane, Memory, Neighbours, NodeId, Outcome,
    Policy, ResetPolicy, SharedState, Start, Ticket,
};

const LIMIT: Duration = Duration::from_secs(31);

struct World {
    planner: Probe,
    candidates: crate::Candidates,
    buffer: Addr<BufferActor>,
}

impl World {
    /// So many partitions at offset 7.
    async fn new(partitions: i32) -> Self {
        let planner = Probe::default();
        let neighbours = Neighbours {
            granted: planner.recipient(),
            read_from: planner.recipient(),
            assignment: vec![planner.recipient()],
            look_up: planner.recipient(),
            look_up_committed: None,
            metadata_stale: planner.recipient(),
        };
        let config = BufferConfig {
            buffer_memory: 64 << 20,
            fetch_min_bytes: 1,
            fetch_max_bytes: 50 << 20,
            max_partition_fetch_bytes: 1 << 20,
            retry: Backoff {
                base: Duration::from_millis(100),
                max: Duration::from_secs(1),
            },
            request_timeout: Duration::from_secs(30),
            metadata_max_age: Duration::from_secs(300),
            unasked_limit: LIMIT,
            reset: ResetPolicy::Earliest,
            policy: Policy::ReadAhead,
        };
        let (memory, shared) = (Memory::new(64 << 20), SharedState::default());
        let buffer = BufferActor::new(config, 1, memory, shared, neighbours).start();
        let wanted =
            (0..partitions).map(|index| (TopicPartition::new("t", index), Start::Offset(7)));
        buffer.send(Assign(wanted.collect())).await.unwrap();
        let added = planner.next::<AssignmentChanged>().await.added.into_iter();
        let candidates = added.map(|(partition, _)| Candidate {
            partition,
            leader_epoch: 0,
        });
        Self {
            planner,
            candidates: candidates.collect(),
            buffer,
        }
    }

    /// The planner offers lane 1; the request that is granted.
    async fn ask(&self) -> Ticket {
        let offer = Reserve {
            node: NodeId(3),
            lane: Lane::Session,
            plan: 1,
            candidates: Arc::clone(&self.candidates),
            refused: false,
        };
        self.buffer.send(offer).await.unwrap();
        let granted = || {
            self.planner
                .next_within::<Granted>(Duration::from_millis(1))
        };
        let ticket = granted().await.unwrap().ticket;
        assert!(granted().await.is_none());
        ticket
    }

    async fn done(&self, ticket: Ticket) {
        let done = FetchDone {
            ticket,
            outcome: Outcome::Reply(Vec::new()),
            received: 0,
        };
        self.buffer.send(done).await.unwrap();
    }

    async fn status(&self) -> BufferStatus {
        self.buffer.send(GetStatus).await.unwrap()
    }
}

#[derive(Debug, Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs it, and returns the lines of its log.
fn logged(test: impl Future<Output = ()>) -> Vec<String> {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_writer(move || writer.clone())
        .with_ansi(false)
        .finish();
    tracing::subscriber::with_default(subscriber, || run(test));
    let bytes = log.0.lock().unwrap().clone();
    let text = String::from_utf8(bytes).unwrap();
    text.lines().map(str::to_owned).collect()
}

#[test]
fn i8_a_partition_that_nobody_asks_for_is_counted_and_named_once() {
    let lines = logged(async {
        let world = World::new(1).await;
        let ticket = world.ask().await;
        // in flight, for as long as it takes
        tokio::time::sleep(10 * LIMIT).await;
        world.done(ticket).await;
        tokio::time::sleep(LIMIT).await;
        assert_eq!(world.status().await.unasked, 0);
        tokio::time::sleep(LIMIT / 2).await;
        assert_eq!(world.status().await.unasked, 1);
        tokio::time::sleep(10 * LIMIT).await;
        assert_eq!(world.status().await.unasked, 1);
        let _ticket = world.ask().await;
        tokio::time::sleep(LIMIT).await;
        assert_eq!(world.status().await.unasked, 0);
    });
    let [line] = &lines[..] else {
        panic!("{lines:#?}");
    };
    for part in [
        "WARN",
        "broker=3",
        "topic=\"t\"",
        "partition=0",
        "offset=7",
        "without_request=31s",
        "pause and resume it",
    ] {
        assert!(line.contains(part), "{part}: {line}");
    }
}

#[test]
fn of_many_at_once_some_are_named_and_the_others_counted() {
    let lines = logged(async {
        let world = World::new(100).await;
        let ticket = world.ask().await;
        world.done(ticket).await;
        tokio::time::sleep(2 * LIMIT).await;
        assert_eq!(world.status().await.unasked, 100);
    });
    assert_eq!(lines.len(), 11, "{lines:#?}");
    assert!(lines[10].contains("more=90"), "{}", lines[10]);
}

/// Each pause is shorter than the limit; together they are much longer.
#[test]
fn a_node_that_is_asked_now_and_then_is_nothing_to_warn_of() {
    let lines = logged(async {
        let world = World::new(2).await;
        for _ in 0..20 {
            let ticket = world.ask().await;
            tokio::time::sleep(LIMIT / 3).await;
            world.done(ticket).await;
            tokio::time::sleep(LIMIT / 3 * 2).await;
            assert_eq!(world.status().await.unasked, 0);
        }
    });
    assert_eq!(lines, [""; 0]);
}
