//! Tests of the model checker itself. Each test injects a fault into a state machine or into the
//! model, and the checker must quickly report a violation of the expected invariant.

use buffer_actor::Policy;
use buffer_actor::machine::Mutant;

use crate::events::{Allowance as A, Allowances};
use crate::scenario::{Scenario, named};
use crate::search::Search;
use crate::world::{Fault, World};

/// The model checker must detect each injected fault within this many visited states.
const MAX_STATES: usize = 100_000;

/// Builds a model checker run that starts from the named scenario but allows only the listed kinds
/// of event, each the given number of times. A test lists just those that expose its injected
/// fault, which keeps the run short.
fn search<const N: usize>(scenario: &str, allowances: [(A, u8); N]) -> Search {
    let scenario = Scenario {
        allowances: Allowances::of(allowances),
        warm: false,
        limit: Some(MAX_STATES),
        ..named(scenario)
    };
    Search {
        drain_every: 8,
        ..Search::of(scenario)
    }
}

/// Runs the model checker, and asserts that it reports a violation of one of the invariants in
/// `breaches`, such as `I5`.
fn assert_detected(search: &Search, breaches: &[&str]) {
    let report = search.run();
    let Some(violation) = &report.violation else {
        panic!(
            "{} states of {:?}, and nothing is found",
            report.states, report.name
        );
    };
    let text = violation.text.trim_start_matches("panic: ");
    assert!(
        breaches.iter().any(|breach| text.starts_with(breach)),
        "not a breach of {breaches:?}: {}",
        report.verdict().unwrap_or_default()
    );
}

macro_rules! mutants {
    ($($name:ident: $mutant:ident in $scenario:literal [$($allowance:ident $times:literal),*] breaks $($breach:literal)|+;)+) => {
        $(#[test]
        fn $name() {
            let mut search = search($scenario, [$((A::$allowance, $times)),*]);
            search.prepare = |world: &mut World| world.buffer.get_mut().mutate(Mutant::$mutant);
            assert_detected(&search, &[$($breach),+]);
        })+
    };
}

mutants! {
    detects_two_requests_in_flight_for_one_partition: NoCustody
        in "a node left and found again" [Pause 1, Resume 1] breaks "I1";
    detects_a_partition_omitted_at_its_prefetch_limit: LeavesOutAtCredit
        in "read-ahead" [] breaks "I5";
    detects_a_stall_when_no_response_may_exceed_the_budget: NoOverdraw
        in "memory" [Poll 1] breaks "progress";
    detects_an_oversized_response_that_waits_for_other_reservations: OverdrawWaitsForReservations
        in "memory" [Poll 1] breaks "progress";
    detects_a_missed_grant_after_a_pause: PauseLooksNotAgain
        in "read-ahead" [Pause 1, Lose 1, Snapshot 1] breaks "I8";
    detects_a_missed_grant_after_a_lease: LeaseLooksNotAgain
        in "read-ahead" [Poll 2] breaks "I8" | "progress";
    detects_a_missed_grant_after_memory_is_released: ReleaseLooksNotAgain
        in "memory" [Poll 3] breaks "I8" | "progress";
    detects_a_missed_grant_after_a_seek: SeekLooksNotAgain
        in "seek and pause" [Seek 1] breaks "I8" | "progress";
    detects_a_resume_that_does_not_use_lane_2: ResumeIsNoEvent
        in "seek and pause" [Pause 2, Resume 2] breaks "I8";
    detects_a_partition_left_waiting_for_a_long_poll: LeavesToLongPoll
        in "seek and pause" [Pause 1, Resume 1] breaks "I8";
    detects_lane_2_idle_during_an_extended_wait_of_lane_1: NobodyStandsIn
        in "no slot for a session" [Evict 1, Refuse 1, Seek 1] breaks "I8";
    detects_a_response_validated_by_offset_instead_of_epoch: JudgesByOffset
        in "seek and pause" [Poll 1, Seek 1] breaks "I3";
    detects_a_seek_that_keeps_the_fetch_epoch: SeekKeepsEpoch
        in "seek and pause" [Poll 1, Seek 1] breaks "I1" | "I3" | "I6";
    detects_a_committed_offset_that_overrides_a_seek: CommittedAfterSeek
        in "committed positions" [Seek 1] breaks "I1" | "I3" | "I6" | "progress";
    detects_a_leader_change_that_keeps_the_fetch_epoch: MoveKeepsEpoch
        in "leaders" [Move 1, Snapshot 1] breaks "I1";
    detects_a_second_change_not_signalled_to_the_reader: TellsOfOneChange
        in "polls given up" [Poll 3, Pause 2] breaks "I6";
    detects_the_loss_of_records_returned_by_the_reader: DropsWhatIsGivenBack
        in "seek and pause" [Poll 1, Pause 1] breaks "I6" | "progress";
    detects_paused_records_that_block_a_waiting_response: PausedDataStays
        in "memory of the paused" [Pause 1] breaks "progress";
    detects_a_discarded_response_that_keeps_its_ticket: DiscardKeepsTicket
        in "memory of the paused" [Time 1, Fire 1] breaks "progress";
    detects_a_poll_that_waits_although_records_are_ready: TakesWaitThoughReady
        in "read-ahead" [] breaks "I8";
    detects_a_poll_that_waits_without_freeing_needed_memory: TakesWaitThoughMemoryIsShort
        in "memory" [Poll 2] breaks "I8";
}

#[test]
fn model_checker_detects_a_client_that_does_not_record_what_its_keep_alive_fetch_sent_to_the_broker()
 {
    let mut search = search("touch", [(A::Poll, 1), (A::Time, 2), (A::Fire, 2)]);
    search.prepare = World::forget_touches;
    assert_detected(&search, &["I5"]);
}

#[test]
fn model_checker_detects_a_fetch_request_that_loses_its_list_of_forgotten_partitions() {
    let mut search = search("seek and pause", [(A::Pause, 1)]);
    search.fault = Some(Fault::ForgottenNotSent);
    assert_detected(&search, &["I5"]);
}

#[test]
fn model_checker_detects_a_lane_that_reports_idle_before_passing_its_response_to_the_buffer() {
    let mut search = search("seek and pause", []);
    search.fault = Some(Fault::IdleBeforeDone);
    assert_detected(&search, &["I7"]);
}

#[test]
fn model_checker_detects_a_planner_that_never_returns_an_unused_grant() {
    let mut search = search("leaders", [(A::Move, 1), (A::Snapshot, 1)]);
    search.fault = Some(Fault::TicketLost);
    search.drain_every = u64::MAX;
    assert_detected(&search, &["I4"]);
}

/// Leaving partitions with buffered records out of the fetch session is the Java client's bug
/// KAFKA-17182. The model checker must report it as a violation of I5.
#[test]
fn model_checker_detects_partitions_leaving_the_fetch_session_because_they_have_buffered_records() {
    let mut search = search("pause", []);
    search.scenario.policy = Policy::OmitBuffered;
    assert_detected(&search, &["I5"]);
}
