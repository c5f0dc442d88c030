//! Tests of the fetch session: the cases of the Java client's `FetchSessionHandlerTest`, plus
//! partitions that are unassigned and assigned again.

mod changes;
mod parked;
mod responses;

use std::collections::BTreeSet;

use actor_kit::Derived;
use buffer_actor::{Changes, Grant, Lane, MaxWait, TicketId};
use kafka_types::NodeId;

use super::*;

const T: [u8; 16] = [7; 16];
/// The id of the session that [`World::live`] creates.
const SESSION_ID: i32 = 123;

struct World {
    session: FetchSession,
    table: Arc<PartitionTable>,
    grants: u64,
    now: Instant,
}

fn id(partition: i32) -> PartitionId {
    PartitionId::new(partition as u32, 1)
}

fn topic(byte: u8) -> Arc<Topic> {
    Arc::new(Topic {
        name: "t".into(),
        id: Uuid::from_bytes([byte; 16]),
    })
}

fn ask(partition: i32, offset: i64) -> Ask {
    Ask {
        partition: id(partition),
        epoch: FetchEpoch(1),
        offset,
        leader_epoch: 0,
        max_bytes: 100,
        parked: false,
        served: 0,
    }
}

const fn head(session_id: i32) -> AnswerHead {
    AnswerHead {
        error_code: 0,
        session_id,
        throttled: false,
    }
}

impl World {
    fn new(session: FetchSession) -> Self {
        let mut world = Self {
            session,
            table: Arc::default(),
            grants: 0,
            now: start(),
        };
        for partition in 0..3 {
            world.locate(id(partition), T[0], partition);
        }
        world
    }

    /// Creates a live session with [`SESSION_ID`], which has the first `partitions` partitions at
    /// offset 0.
    fn live(partitions: i32) -> Self {
        let mut world = Self::new(FetchSession::incremental());
        let asks: Vec<Ask> = (0..partitions).map(|partition| ask(partition, 0)).collect();
        world.build(&asks);
        assert_eq!(
            world.respond_in_full(SESSION_ID, partitions),
            Verdict::Accepted
        );
        world
    }

    fn locate(&mut self, partition: PartitionId, topic_id: u8, index: i32) {
        Arc::make_mut(&mut self.table).insert(Located {
            partition,
            topic: topic(topic_id),
            index,
        });
    }

    fn build(&mut self, asks: &[Ask]) -> Plan {
        let grant = self.grant(asks, None);
        self.session.build(self.now, &grant, &self.table, true)
    }

    fn grant(&mut self, asks: &[Ask], changes: Option<Changes>) -> Grant {
        self.grants += 1;
        Grant {
            ticket: TicketId(self.grants),
            node: NodeId(1),
            lane: Lane::Session,
            plan: 1,
            max_wait: MaxWait::Full,
            max_bytes: 1000,
            reserved: 1200,
            asks: Arc::new(asks.to_vec()),
            changes: Derived(changes),
        }
    }

    fn respond(&mut self, head: AnswerHead, partitions: &[i32]) -> Verdict {
        let partitions = partitions.iter().map(|&partition| Some(id(partition)));
        self.session.receive(self.now, head, partitions)
    }

    fn respond_in_full(&mut self, session_id: i32, partitions: i32) -> Verdict {
        let partitions: Vec<i32> = (0..partitions).collect();
        self.respond(head(session_id), &partitions)
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a test needs some moment to begin with"
)]
fn start() -> Instant {
    Instant::now()
}

use uuid::Uuid;

/// Returns the partition index and fetch offset of each partition that the request lists.
fn named(plan: &Plan) -> Vec<(i32, i64)> {
    plan.named
        .iter()
        .map(|named| (named.index, named.sent.offset))
        .collect()
}

fn forgotten(plan: &Plan) -> Vec<i32> {
    plan.forgotten.iter().map(|gone| gone.index).collect()
}

const fn session(plan: &Plan) -> (i32, i32) {
    (plan.session_id, plan.session_epoch)
}

#[test]
fn creating_a_fetch_session_is_retried_with_exponential_backoff_after_the_broker_refuses() {
    let mut world = World::new(FetchSession::incremental());
    assert_eq!(session(&world.build(&[ask(0, 0)])), (0, 0));
    assert_eq!(world.respond_in_full(0, 1), Verdict::Accepted);
    // The broker refused to create a session. Until the backoff ends, requests are sessionless
    // (epoch -1), whereas the Java client would try to create a session with each of them.
    for _ in 0..3 {
        let plan = world.build(&[ask(0, 5)]);
        assert_eq!((session(&plan), named(&plan)), ((0, -1), vec![(0, 5)]));
        assert_eq!(world.respond_in_full(0, 1), Verdict::Accepted);
    }
    for backoff in [1, 2, 4, 8, 16, 32, 60, 60] {
        world.now += Duration::from_secs(backoff) - Duration::from_millis(1);
        assert_eq!(session(&world.build(&[ask(0, 5)])), (0, -1));
        world.respond_in_full(0, 1);
        world.now += Duration::from_millis(1);
        assert_eq!(session(&world.build(&[ask(0, 5)])), (0, 0));
        world.respond_in_full(0, 1);
    }
}

#[test]
fn incremental_fetch_request_lists_only_new_and_changed_partitions() {
    let mut world = World::new(FetchSession::incremental());
    let plan = world.build(&[ask(0, 3), ask(1, 10)]);
    assert_eq!(
        (session(&plan), named(&plan)),
        ((0, 0), vec![(0, 3), (1, 10)])
    );
    world.respond_in_full(123, 2);
    let plan = world.build(&[ask(0, 4), ask(1, 10), ask(2, 1)]);
    assert_eq!(session(&plan), (123, 1));
    assert_eq!(named(&plan), [(2, 1), (0, 4)]);
    assert!(plan.forgotten.is_empty());
    // An incremental response without partitions is valid, and advances the session epoch.
    assert_eq!(world.respond(head(123), &[]), Verdict::Accepted);
    let plan = world.build(&[ask(0, 6), ask(1, 10), ask(2, 1)]);
    assert_eq!((session(&plan), named(&plan)), ((123, 2), vec![(0, 6)]));
}

#[test]
fn partitions_missing_from_the_grant_are_removed_from_the_fetch_session() {
    let mut world = World::live(3);
    let plan = world.build(&[ask(1, 0)]);
    assert_eq!((session(&plan), named(&plan)), ((123, 1), vec![]));
    assert_eq!(forgotten(&plan), [0, 2]);
    // Partitions 0 and 2 have also left the client's own record of the session, so they would not
    // be recognized in a response.
    assert_eq!(world.session.asked(id(0)), None);
    let key = TopicKey::Id(Uuid::from_bytes(T));
    assert_eq!(
        world.session.topic(key).unwrap().keys().collect::<Vec<_>>(),
        [&1]
    );
}

#[test]
fn removing_all_partitions_from_a_fetch_session_ends_the_session() {
    let mut world = World::live(1);
    let plan = world.build(&[]);
    assert_eq!((session(&plan), forgotten(&plan)), ((123, 1), vec![0]));
    assert_eq!(world.respond(head(0), &[]), Verdict::Accepted);
    assert_eq!(session(&world.build(&[ask(0, 0)])), (0, 0));
}

#[test]
fn recreated_topic_joins_the_session_under_its_new_id_and_the_old_id_is_forgotten() {
    let mut world = World::live(1);
    world.locate(id(0), 9, 0);
    let plan = world.build(&[ask(0, 0)]);
    assert_eq!(session(&plan), (123, 1));
    assert_eq!(plan.named[0].topic.id, Uuid::from_bytes([9; 16]));
    assert_eq!(plan.forgotten[0].topic.id, Uuid::from_bytes(T));
    assert!(
        world
            .session
            .topic(TopicKey::Id(Uuid::from_bytes(T)))
            .is_none()
    );

    // The request that removes a partition from the session must use the topic id under which it
    // was added, even if the client's current metadata no longer has that id.
    let mut world = World::live(1);
    world.locate(PartitionId::new(0, 2), 0, 0);
    let plan = world.build(&[ask(1, 0)]);
    assert_eq!(plan.forgotten[0].topic.id, Uuid::from_bytes(T));
}

#[test]
fn fetch_session_is_recreated_when_requests_switch_between_topic_ids_and_topic_names() {
    let mut world = World::live(1);
    world.locate(id(1), 0, 1);
    let plan = world.build(&[ask(0, 0), ask(1, 0)]);
    assert_eq!((session(&plan), forgotten(&plan)), ((123, 0), vec![]));
    assert!(!plan.topic_ids);
    assert!(world.session.topic(TopicKey::Name(b"t")).is_some());
    assert_eq!(world.respond_in_full(124, 2), Verdict::Accepted);
    world.locate(id(1), T[0], 1);
    let plan = world.build(&[ask(0, 0), ask(1, 0)]);
    assert_eq!((session(&plan), plan.topic_ids), ((124, 0), true));
}

#[test]
fn closing_a_fetch_session_twice_sends_only_one_request() {
    let mut world = World::live(1);
    let plan = world.session.close().unwrap();
    assert_eq!((session(&plan), named(&plan)), ((123, -1), vec![]));
    assert_eq!(world.session.close(), None);
    assert_eq!(FetchSession::sessionless().close(), None);
}

#[test]
fn session_epoch_increments_with_each_response_and_wraps_from_i32_max_to_one() {
    let mut world = World::live(1);
    for epoch in 1..=1000 {
        assert_eq!(session(&world.build(&[ask(0, 0)])), (123, epoch));
        world.respond(head(123), &[]);
    }
    world.session.next = NextFetch::Incremental {
        id: 123,
        epoch: i32::MAX,
    };
    world.build(&[ask(0, 0)]);
    world.respond(head(123), &[]);
    assert_eq!(session(&world.build(&[ask(0, 0)])), (123, 1));
}

#[test]
fn partition_removed_from_the_session_is_added_again_when_it_is_granted_again() {
    let mut world = World::live(2);
    world.build(&[ask(0, 0)]);
    world.respond(head(123), &[]);
    let plan = world.build(&[ask(0, 0), ask(1, 0)]);
    assert_eq!((session(&plan), named(&plan)), ((123, 2), vec![(1, 0)]));
}

#[test]
fn no_partition_leaves_the_fetch_session_while_offsets_advance_over_1000_requests() {
    let mut world = World::live(3);
    for request in 1..=1000 {
        let asks: Vec<Ask> = (0..3)
            .map(|partition| ask(partition, i64::from(request)))
            .collect();
        let plan = world.build(&asks);
        assert_eq!((session(&plan), plan.named.len()), ((123, request), 3));
        assert!(plan.forgotten.is_empty());
        world.respond(head(123), &[0, 1, 2]);
    }
}

fn watermarks(high: i64) -> Watermarks {
    Watermarks {
        high,
        last_stable: high,
        log_start: 0,
    }
}

#[test]
fn buffer_receives_the_last_known_watermarks_if_the_fetch_response_after_a_seek_omits_the_partition()
 {
    let mut world = World::live(2);
    world.session.observe(id(0), watermarks(30));
    world.session.observe(id(1), watermarks(60));
    world.build(&[ask(0, 10), ask(1, 10)]);
    world.respond(head(123), &[]);
    assert_eq!(world.session.untold(), []);
    // A seek gives partition 0 a new fetch epoch, and the next response omits the partition. Its
    // cached watermarks must be reported again, because the buffer received them only under the old
    // epoch.
    let sought = |partition| Ask {
        epoch: FetchEpoch(9),
        ..ask(partition, 20)
    };
    world.build(&[sought(0), ask(1, 10)]);
    world.respond(head(123), &[]);
    assert_eq!(
        world.session.untold(),
        [(id(0), FetchEpoch(9), watermarks(30))]
    );
    world.build(&[sought(0), ask(1, 10)]);
    world.respond(head(123), &[]);
    assert_eq!(world.session.untold(), []);
    // Partition 1 gets a new fetch epoch too, but the response includes it, so its cached
    // watermarks need no separate report.
    world.build(&[sought(0), sought(1)]);
    world.respond(head(123), &[1]);
    assert_eq!(world.session.untold(), []);
}

#[test]
fn partition_that_is_unassigned_and_reassigned_between_two_requests_stays_in_the_fetch_session() {
    let mut world = World::live(1);
    // Partition 0 is unassigned, and the newly assigned partition 5 takes over its position in the
    // session's array of partitions. Partition 0 is then assigned again, with a different
    // `PartitionId`.
    let (other, back) = (PartitionId::new(0, 2), PartitionId::new(1, 2));
    world.locate(other, T[0], 5);
    world.locate(back, T[0], 0);
    let at = |partition, offset| Ask {
        partition,
        ..ask(0, offset)
    };
    let plan = world.build(&[at(other, 7), at(back, 9)]);
    assert_eq!(named(&plan), [(5, 7), (0, 9)]);
    assert!(plan.forgotten.is_empty());
    let topic = world
        .session
        .topic(TopicKey::Id(Uuid::from_bytes(T)))
        .unwrap();
    assert_eq!(topic.get(&0), Some(&back));
    assert_eq!(topic.get(&5), Some(&other));
}

#[test]
fn sessionless_request_lists_the_least_recently_served_partition_first() {
    let mut world = World::new(FetchSession::sessionless());
    let served = |partition, served| Ask {
        served,
        ..ask(partition, 0)
    };
    let plan = world.build(&[served(0, 9), served(1, 2), served(2, 5)]);
    assert_eq!(session(&plan), (0, -1));
    assert_eq!(named(&plan), [(1, 0), (2, 0), (0, 0)]);
    assert_eq!(world.respond_in_full(0, 3), Verdict::Accepted);
    world.now += Duration::from_secs(600);
    assert_eq!(session(&world.build(&[ask(0, 1)])), (0, -1));
}
