//! Tests of a lane's state machine, with scripted events and a simulated clock.

use actor_kit::Derived;
use buffer_actor::{Ask, FetchEpoch, Fetched, Flaw, Grant, Lane, MaxWait, PartitionId};
use kafka_types::{ErrorCode, NodeId, Topic};
use uuid::Uuid;

use super::*;
use crate::fetch_session::SessionState;
use crate::table::Located;

type Effects = Vec<Effect<u32>>;

struct World {
    machine: SessionMachine,
    table: Arc<PartitionTable>,
    now: Instant,
}

const PARTITION: PartitionId = PartitionId::new(0, 1);
const SECOND_PARTITION: PartitionId = PartitionId::new(1, 1);

const OPENED: Opened = Opened {
    ids_allowed: true,
    authenticate_at: None,
};

#[expect(
    clippy::disallowed_methods,
    reason = "a test needs some moment to begin with"
)]
fn start() -> Instant {
    Instant::now()
}

impl World {
    fn new() -> Self {
        let mut table = PartitionTable::default();
        let topic = Arc::new(Topic {
            name: "t".into(),
            id: Uuid::from_u128(1),
        });
        for (partition, index) in [(PARTITION, 0), (SECOND_PARTITION, 1)] {
            table.insert(Located {
                partition,
                topic: Arc::clone(&topic),
                index,
            });
        }
        let config = SessionConfig {
            fetch_max_wait: Duration::from_millis(500),
            request_timeout: Duration::from_secs(30),
            reconnect: Backoff {
                base: Duration::from_millis(50),
                max: Duration::from_secs(1),
            },
            max_idle: Some(Duration::from_secs(540)),
        };
        Self {
            machine: SessionMachine::new(config, FetchSession::incremental(), 3),
            table: Arc::new(table),
            now: start(),
        }
    }

    fn run(&mut self, event: impl FnOnce(&mut SessionMachine, Instant, &mut Effects)) -> Effects {
        let mut effects = Vec::new();
        event(&mut self.machine, self.now, &mut effects);
        effects
    }

    fn start(&mut self, job: Job) -> Effects {
        let table = Arc::clone(&self.table);
        self.run(|machine, now, effects| machine.start(now, job, table, effects))
    }

    /// Creates a connected lane with a request in flight.
    fn busy() -> Self {
        let mut world = Self::new();
        assert_eq!(world.start(Job::Fetch(grant(1))), [Effect::Connect]);
        let sent = world.run(|machine, now, effects| machine.connected(now, OPENED, effects));
        assert!(
            matches!(&sent[..], [Effect::Send(request)] if request.max_wait.as_millis() == 500)
        );
        world
    }

    /// Completes the request in flight with a successful response of 100 bytes, whose fetch session
    /// id is 9.
    fn respond(&mut self) -> Effects {
        assert_eq!(self.length(100), [Effect::Read]);
        self.run(|machine, now, effects| machine.answer(now, response(9, 0), 100, effects))
    }

    fn length(&mut self, length: u64) -> Effects {
        self.run(|machine, now, effects| machine.length(now, length, effects))
    }

    fn fail(&mut self) -> Effects {
        self.run(|machine, now, effects| machine.failed(now, "gone", effects))
    }

    fn wait(&mut self) -> Effects {
        self.now = self.machine.poll_timeout().expect("a deadline");
        self.run(|machine, now, effects| machine.timeout(now, effects))
    }
}

fn grant(ticket: u64) -> Grant {
    Grant {
        ticket: TicketId(ticket),
        node: NodeId(1),
        lane: Lane::Session,
        plan: 1,
        max_wait: MaxWait::Full,
        max_bytes: 1000,
        reserved: 1200,
        asks: Arc::new(vec![Ask {
            partition: PARTITION,
            epoch: FetchEpoch(4),
            offset: 0,
            leader_epoch: 2,
            max_bytes: 500,
            parked: false,
            served: 0,
        }]),
        changes: Derived::default(),
    }
}

fn response(session_id: i32, throttle_ms: u64) -> Answer<u32> {
    Answer {
        error_code: 0,
        session_id,
        throttle: Duration::from_millis(throttle_ms),
        partitions: vec![AnswerPartition {
            partition: Some(PARTITION),
            error_code: 0,
            high_watermark: 5,
            last_stable_offset: 5,
            log_start_offset: 0,
            preferred_replica: None,
            diverging: None,
            fetched: None,
        }],
        leaders: Vec::new(),
    }
}

const IDLE: Effect<u32> = Effect::Idle(SessionState::Live);

#[test]
fn i7_response_reaches_the_buffer_before_the_lane_is_reported_idle() {
    let mut world = World::busy();
    let effects = world.respond();
    let [Effect::Done(ticket, Outcome::Reply(replies), 100), idle] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!((*ticket, idle), (TicketId(1), &IDLE));
    assert_eq!(replies[0].epoch, FetchEpoch(4));
    assert_eq!(replies[0].high_watermark, 5);
    // The connection stays open, and the next request is incremental.
    let effects = world.start(Job::Fetch(grant(2)));
    let [Effect::Send(request)] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(
        (request.plan.session_id, request.plan.session_epoch),
        (9, 1)
    );
}

#[test]
fn unchanged_watermarks_reach_the_buffer_again_after_a_seek() {
    let mut world = World::busy();
    world.respond();
    let mut sought = grant(2);
    Arc::make_mut(&mut sought.asks)[0].epoch = FetchEpoch(9);
    world.start(Job::Fetch(sought));
    world.length(50);
    let nothing = Answer {
        partitions: Vec::new(),
        ..response(9, 0)
    };
    let effects = world.run(|machine, now, effects| machine.answer(now, nothing, 0, effects));
    let [Effect::Done(_, Outcome::Reply(replies), 0), _] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(replies.len(), 1);
    assert_eq!(
        (replies[0].epoch, replies[0].high_watermark),
        (FetchEpoch(9), 5)
    );
}

#[test]
fn lane_that_cannot_connect_waits_for_an_exponential_backoff_before_its_next_fetch() {
    let mut world = World::new();
    world.start(Job::Fetch(grant(1)));
    for (attempt, backoff) in [(1, 50), (2, 100), (3, 200)] {
        let effects = world.fail();
        assert_eq!(
            effects,
            [
                Effect::Done(TicketId(attempt), Outcome::Failed, 0),
                Effect::RefreshMetadata,
                Effect::Unavailable
            ]
        );
        let waited = world.machine.poll_timeout().expect("a pause") - world.now;
        assert!(
            waited >= Duration::from_millis(backoff * 8 / 10),
            "{waited:?}"
        );
        assert!(
            waited <= Duration::from_millis(backoff * 12 / 10),
            "{waited:?}"
        );
        assert_eq!(world.wait(), [Effect::Idle(SessionState::None)]);
        assert_eq!(
            world.start(Job::Fetch(grant(attempt + 1))),
            [Effect::Connect]
        );
    }
}

#[test]
fn connection_lost_while_idle_reopens_without_backoff_and_keeps_the_session() {
    let mut world = World::busy();
    world.respond();
    assert_eq!(world.fail(), [Effect::Disconnect]);
    assert_eq!(world.start(Job::Fetch(grant(2))), [Effect::Connect]);
    let effects = world.run(|machine, now, effects| machine.connected(now, OPENED, effects));
    let [Effect::Send(request)] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(
        (request.plan.session_id, request.plan.session_epoch),
        (9, 1)
    );
}

#[test]
fn closing_a_connection_after_connections_max_idle_ms_keeps_the_fetch_session() {
    let mut world = World::busy();
    world.respond();
    let begin = world.now;
    assert_eq!(world.wait(), [Effect::Disconnect]);
    assert_eq!(world.now - begin, Duration::from_secs(540));
    assert_eq!(world.machine.poll_timeout(), None);
    assert_eq!(world.machine.session().id(), Some(9));
    assert_eq!(world.start(Job::Fetch(grant(2))), [Effect::Connect]);
}

/// Creates an idle lane that must re-authenticate after one minute.
fn with_sasl_expiry() -> World {
    let mut world = World::new();
    world.start(Job::Fetch(grant(1)));
    let open = Opened {
        authenticate_at: Some(world.now + Duration::from_secs(60)),
        ..OPENED
    };
    world.run(|machine, now, effects| machine.connected(now, open, effects));
    world.respond();
    world
}

/// A lane renews its SASL session on the open connection (KIP-368), and only when it has a request
/// to send.
#[test]
fn lane_reauthenticates_before_its_next_request_once_the_sasl_session_is_due_for_renewal() {
    let mut world = with_sasl_expiry();
    world.now += Duration::from_secs(59);
    let sent = world.start(Job::Fetch(grant(2)));
    assert!(matches!(&sent[..], [Effect::Send(_)]), "{sent:?}");
    world.respond();
    world.now += Duration::from_secs(1);
    assert_eq!(world.start(Job::Fetch(grant(3))), [Effect::Authenticate]);
    let until = Some(world.now + Duration::from_secs(60));
    let sent = world.run(|machine, now, effects| machine.authenticated(now, until, effects));
    let [Effect::Send(request)] = &sent[..] else {
        panic!("{sent:?}");
    };
    // Re-authentication keeps the fetch session: the request has the same session id and the next
    // epoch.
    assert_eq!(
        (request.plan.session_id, request.plan.session_epoch),
        (9, 2)
    );
    world.respond();
    let sent = world.start(Job::Fetch(grant(4)));
    assert!(matches!(&sent[..], [Effect::Send(_)]), "{sent:?}");
}

#[test]
fn reauthentication_timeout_closes_the_connection_and_fails_the_unsent_fetch_request() {
    let mut world = with_sasl_expiry();
    world.now += Duration::from_secs(3600);
    assert_eq!(world.start(Job::Fetch(grant(2))), [Effect::Authenticate]);
    assert_eq!(
        world.wait(),
        [
            Effect::Disconnect,
            Effect::Done(TicketId(2), Outcome::Failed, 0),
            Effect::RefreshMetadata,
            Effect::Unavailable
        ]
    );
    // The re-authentication failed before the Fetch request was sent, so the fetch session is still
    // valid and keeps its id.
    assert_eq!(world.machine.session().id(), Some(9));
}

#[test]
fn close_during_reauthentication_sends_no_fetch_request() {
    let mut world = with_sasl_expiry();
    world.now += Duration::from_secs(60);
    world.start(Job::Fetch(grant(2)));
    let mut plan = None;
    let effects = world.run(|machine, _, effects| plan = machine.close(effects));
    assert_eq!(effects, [Effect::Done(TicketId(2), Outcome::Failed, 0)]);
    assert_eq!(plan, None);
}

#[test]
fn connection_lost_in_flight_fails_the_request_and_recreates_the_session() {
    let mut world = World::busy();
    world.respond();
    world.start(Job::Fetch(grant(2)));
    let effects = world.fail();
    assert_eq!(effects[0], Effect::Disconnect);
    assert!(effects.contains(&Effect::Done(TicketId(2), Outcome::Failed, 0)));
    assert_eq!(world.wait(), [Effect::Idle(SessionState::None)]);
    world.start(Job::Fetch(grant(3)));
    let effects = world.run(|machine, now, effects| machine.connected(now, OPENED, effects));
    let [Effect::Send(request)] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(
        (request.plan.session_id, request.plan.session_epoch),
        (9, 0)
    );
}

#[test]
fn fetch_fails_if_the_response_or_its_body_takes_longer_than_request_timeout_ms() {
    let mut world = World::busy();
    let begin = world.now;
    // While the response is overdue, the lane requests a metadata refresh every second, because the
    // leader may change at any time.
    for late in 0..29 {
        assert_eq!(world.wait(), [Effect::RefreshMetadata]);
        assert_eq!(world.now - begin, Duration::from_millis(1500 + 1000 * late));
    }
    let effects = world.wait();
    assert_eq!(world.now - begin, Duration::from_secs(30));
    assert!(effects.contains(&Effect::Unavailable));

    // Once the length prefix has arrived, the response body gets a new `request.timeout.ms` of its
    // own.
    let mut world = World::busy();
    world.now += Duration::from_secs(29);
    world.length(100);
    let begin = world.now;
    // A body that is still incomplete triggers a metadata refresh every five seconds, because the
    // broker may have stopped while sending it.
    for late in 1..6 {
        assert_eq!(world.wait(), [Effect::RefreshMetadata]);
        assert_eq!(world.now - begin, Duration::from_secs(5 * late));
    }
    assert!(world.wait().contains(&Effect::Unavailable));
    assert_eq!(world.now - begin, Duration::from_secs(30));
}

#[test]
fn first_fetch_session_error_is_retried_at_once_and_consecutive_ones_after_a_backoff() {
    let mut world = World::busy();
    let reject = |world: &mut World, ticket| {
        if world.machine.state == State::Idle {
            world.start(Job::Fetch(grant(ticket)));
        }
        world.length(50);
        let response = Answer {
            error_code: 70,
            ..response(0, 0)
        };
        world.run(|machine, now, effects| machine.answer(now, response, 0, effects))
    };
    for _ in 0..2 {
        // After the first `FETCH_SESSION_ID_NOT_FOUND`, the lane is idle at once, so that it can
        // recreate the session without a backoff.
        let effects = reject(&mut world, 1);
        assert_eq!(effects.last(), Some(&Effect::Idle(SessionState::None)));
        for backoff in [50, 100, 200] {
            let effects = reject(&mut world, 2);
            let done = Effect::Done(TicketId(2), Outcome::Failed, 0);
            assert_eq!(effects.last(), Some(&done), "{effects:?}");
            let begin = world.now;
            assert_eq!(world.wait(), [Effect::Idle(SessionState::None)]);
            let backoff = Duration::from_millis(backoff);
            let waited = world.now - begin;
            assert!(waited >= backoff * 8 / 10 && waited <= backoff * 12 / 10);
        }
        world.start(Job::Fetch(grant(3)));
        assert_eq!(world.respond().last(), Some(&IDLE));
    }
}

/// The lane reads the response if the buffer allows the memory, and otherwise skips its bytes
/// without decoding them.
#[test]
fn lane_requests_more_memory_from_the_buffer_before_reading_a_response_larger_than_its_grant() {
    let mut world = World::busy();
    assert_eq!(world.length(1500), [Effect::NeedMore(TicketId(1), 300)]);
    assert_eq!(world.machine.poll_timeout(), None);
    let other = world.run(|machine, now, effects| machine.memory(now, TicketId(7), true, effects));
    assert_eq!(other, []);
    let read = world.run(|machine, now, effects| machine.memory(now, TicketId(1), true, effects));
    assert_eq!(read, [Effect::Read]);

    let mut world = World::busy();
    world.length(1500);
    let skip = world.run(|machine, now, effects| machine.memory(now, TicketId(1), false, effects));
    assert_eq!(skip, [Effect::Skip]);
    let effects = world.run(|machine, now, effects| machine.skipped(now, effects));
    assert_eq!(effects[0], Effect::Done(TicketId(1), Outcome::Discarded, 0));
    // The buffer's decision to read the response is ignored if the request has already ended.
    let late = world.run(|machine, now, effects| machine.memory(now, TicketId(1), true, effects));
    assert_eq!(late, []);
}

#[test]
fn throttled_lane_accepts_its_next_fetch_only_after_the_throttle_time() {
    let mut world = World::busy();
    world.length(100);
    let effects =
        world.run(|machine, now, effects| machine.answer(now, response(9, 400), 0, effects));
    assert!(matches!(&effects[..], [Effect::Done(..)]), "{effects:?}");
    let begin = world.now;
    assert_eq!(world.wait(), [IDLE]);
    assert_eq!(world.now - begin, Duration::from_millis(400));
}

/// Responds to a request for a parked partition and an active one, whose results `change` receives
/// in that order. Returns how long the lane then accepts no further request.
fn backoff_after_parked(change: impl FnOnce(&mut [AnswerPartition<u32>])) -> Duration {
    let mut world = World::busy();
    world.respond();
    let mut parking = grant(2);
    let asks = Arc::make_mut(&mut parking.asks);
    asks.push(Ask {
        partition: SECOND_PARTITION,
        ..asks[0]
    });
    asks[0].parked = true;
    asks[0].max_bytes = 0;
    world.start(Job::Fetch(parking));
    world.length(100);

    let mut response = response(9, 0);
    response.partitions.push(AnswerPartition {
        partition: Some(SECOND_PARTITION),
        ..response.partitions[0].clone()
    });
    change(&mut response.partitions);
    let begin = world.now;
    let effects = world.run(|machine, now, effects| machine.answer(now, response, 100, effects));
    assert!(matches!(effects[0], Effect::Done(..)), "{effects:?}");
    if !effects.contains(&IDLE) {
        assert_eq!(world.wait(), [IDLE]);
    }
    world.now - begin
}

const OUT_OF_RANGE: i16 = ErrorCode::OFFSET_OUT_OF_RANGE.0;

/// The broker responds to these at once, for as long as the other lane's request lasts.
#[test]
fn error_or_redirect_of_a_parked_partition_causes_no_busy_loop() {
    let after_error = backoff_after_parked(|parts| parts[0].error_code = OUT_OF_RANGE);
    assert_eq!(after_error, Duration::from_millis(50));
    let after_redirect = backoff_after_parked(|parts| parts[0].preferred_replica = Some(NodeId(2)));
    assert_eq!(after_redirect, Duration::from_millis(50));
    assert_eq!(backoff_after_parked(|_| ()), Duration::ZERO);
}

#[test]
fn error_of_a_parked_partition_does_not_delay_a_partition_with_records() {
    let backoff = backoff_after_parked(|parts| {
        parts[0].error_code = OUT_OF_RANGE;
        parts[1].fetched = Some(Fetched {
            bytes: 80,
            next_offset: 5,
            leader_epoch: Some(2),
            largest_batch: 80,
            flaw: Flaw::None,
            data: 0,
        });
    });
    assert_eq!(backoff, Duration::ZERO);
}

/// The buffer receives this error, and handles it for that partition alone.
#[test]
fn error_of_an_active_partition_does_not_delay_the_lane() {
    let backoff = backoff_after_parked(|parts| parts[1].error_code = OUT_OF_RANGE);
    assert_eq!(backoff, Duration::ZERO);
}

/// The buffer may have granted the next request meanwhile.
#[test]
fn error_in_the_response_to_a_touch_does_not_delay_the_lane() {
    let mut world = World::busy();
    world.respond();
    world.start(Job::Touch);
    world.length(50);
    let mut response = response(9, 0);
    response.partitions[0].error_code = ErrorCode::FENCED_LEADER_EPOCH.0;
    let effects = world.run(|machine, now, effects| machine.answer(now, response, 50, effects));
    assert_eq!(effects, [IDLE]);
}

#[test]
fn touch_is_sent_with_a_max_wait_of_zero_and_a_partition_byte_limit_of_zero() {
    let mut world = World::busy();
    world.respond();
    let effects = world.start(Job::Touch);
    let [Effect::Send(request)] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(request.max_wait, Duration::ZERO);
    assert_eq!(request.plan.named[0].sent.max_bytes, 0);
    assert_eq!(world.length(50), [Effect::Read]);
    let effects =
        world.run(|machine, now, effects| machine.answer(now, response(9, 0), 50, effects));
    assert_eq!(effects, [IDLE]);

    // A large response to a touch is discarded unread, and the fetch session stays alive.
    world.start(Job::Touch);
    assert_eq!(world.length(1 << 20), [Effect::Skip]);
    let effects = world.run(|machine, now, effects| machine.skipped(now, effects));
    assert_eq!(effects, [IDLE]);
    assert_eq!(world.machine.session().id(), Some(9));
}

#[test]
fn touch_sends_no_request_if_the_lane_has_no_fetch_session() {
    let mut world = World::new();
    world.machine.connection = Some(OPENED);
    assert_eq!(world.start(Job::Touch), [Effect::Idle(SessionState::None)]);
}

#[test]
fn closing_a_lane_ends_its_fetch_session_on_the_broker_unless_it_is_still_reading_a_response() {
    let mut world = World::busy();
    world.respond();
    let mut effects = Effects::new();
    let plan = world.machine.close(&mut effects).expect("a session to end");
    assert_eq!((plan.session_id, plan.session_epoch), (9, -1));
    assert_eq!(world.machine.close(&mut effects), None);
    assert_eq!(effects, []);

    let mut world = World::busy();
    world.respond();
    world.start(Job::Fetch(grant(2)));
    world.length(100);
    assert_eq!(world.machine.close(&mut effects), None);
    assert_eq!(effects, [Effect::Done(TicketId(2), Outcome::Failed, 0)]);
}

#[test]
fn unsolicited_response_closes_the_connection() {
    let mut world = World::busy();
    world.respond();
    assert_eq!(world.length(10), [Effect::Disconnect]);
}

/// Returns the maximum wait of the Fetch request in `effects`, which must hold exactly one `Send`.
fn max_wait(effects: &Effects) -> Duration {
    let [Effect::Send(request)] = &effects[..] else {
        panic!("{effects:?}");
    };
    request.max_wait
}

fn patient(ticket: u64) -> Grant {
    Grant {
        max_wait: MaxWait::Patient,
        ..grant(ticket)
    }
}

#[test]
fn lane_that_was_refused_a_fetch_session_uses_longer_long_polls_between_attempts_to_create_one() {
    let mut world = World::busy();
    let mut waits = Vec::new();
    for ticket in 2..40 {
        // Session id 0 means that the broker refused a session.
        world.length(100);
        let idle =
            world.run(|machine, now, effects| machine.answer(now, response(0, 0), 0, effects));
        assert_eq!(idle.last(), Some(&Effect::Idle(SessionState::Refused)));
        let wait = max_wait(&world.start(Job::Fetch(patient(ticket))));
        waits.push(wait.as_millis());
        world.now += wait;
    }
    // The list has the maximum wait of each Fetch request, in milliseconds. A request that tries to
    // create a session waits the normal 500 ms. The sessionless requests in between wait until the
    // next such attempt, whose backoff doubles, but at most 10 s each.
    let expected = [
        1000, 500, 2000, 500, 4000, 500, 8000, 500, 10_000, 6000, 500,
    ];
    assert_eq!(waits[..expected.len()], expected);
    assert!(waits.iter().all(|wait| (500..=10_000).contains(wait)));
    assert_eq!(waits.iter().max(), Some(&10_000));
}

#[test]
fn fetch_max_wait_is_not_extended_while_the_lane_has_a_fetch_session_or_the_grant_forbids_it() {
    let mut world = World::busy();
    world.respond();
    let in_session = world.start(Job::Fetch(patient(2)));
    assert_eq!(max_wait(&in_session).as_millis(), 500);
    world.length(100);
    // The broker closes the session, then refuses a new one.
    for _ in 0..2 {
        world.run(|machine, now, effects| machine.answer(now, response(0, 0), 0, effects));
        world.start(Job::Fetch(grant(3)));
        world.length(100);
    }
    world.run(|machine, now, effects| machine.answer(now, response(0, 0), 0, effects));
    assert_eq!(
        max_wait(&world.start(Job::Fetch(grant(4)))).as_millis(),
        500
    );
    world.length(100);
    world.run(|machine, now, effects| machine.answer(now, response(0, 0), 0, effects));
    let at_once = Grant {
        max_wait: MaxWait::Zero,
        ..grant(5)
    };
    assert_eq!(max_wait(&world.start(Job::Fetch(at_once))), Duration::ZERO);
}
