//! Tests of the watchdog's warnings, with a planner that stops offering lanes. The clock is paused.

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
    /// Starts a buffer with this many partitions assigned at offset 7.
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

    /// Offers lane 1 as the planner would, and returns the ticket of the granted request.
    async fn offer(&self) -> Ticket {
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

/// Runs the future `test` and returns the log lines that were written meanwhile.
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
fn i8_watchdog_counts_and_logs_a_partition_once_if_it_is_not_fetched_for_too_long() {
    let lines = logged(async {
        let world = World::new(1).await;
        let ticket = world.offer().await;
        // A request in flight causes no watchdog warning, however long it takes.
        tokio::time::sleep(10 * LIMIT).await;
        world.done(ticket).await;
        tokio::time::sleep(LIMIT).await;
        assert_eq!(world.status().await.unasked, 0);
        tokio::time::sleep(LIMIT / 2).await;
        assert_eq!(world.status().await.unasked, 1);
        tokio::time::sleep(10 * LIMIT).await;
        assert_eq!(world.status().await.unasked, 1);
        let _ticket = world.offer().await;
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
fn watchdog_names_ten_of_a_hundred_unfetched_partitions_and_logs_the_count_of_the_rest() {
    let lines = logged(async {
        let world = World::new(100).await;
        let ticket = world.offer().await;
        world.done(ticket).await;
        tokio::time::sleep(2 * LIMIT).await;
        assert_eq!(world.status().await.unasked, 100);
    });
    assert_eq!(lines.len(), 11, "{lines:#?}");
    assert!(lines[10].contains("more=90"), "{}", lines[10]);
}

/// The test sends 20 Fetch requests with a gap after each. The watchdog must not warn, because each
/// gap is shorter than its time limit, although their sum is much longer.
#[test]
fn watchdog_logs_no_warning_if_each_gap_between_fetches_is_below_its_time_limit() {
    let lines = logged(async {
        let world = World::new(2).await;
        for _ in 0..20 {
            let ticket = world.offer().await;
            tokio::time::sleep(LIMIT / 3).await;
            world.done(ticket).await;
            tokio::time::sleep(LIMIT / 3 * 2).await;
            assert_eq!(world.status().await.unasked, 0);
        }
    });
    assert_eq!(lines, [""; 0]);
}
