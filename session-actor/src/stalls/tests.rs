use kafka_types::Address;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn stalls(lane: Lane) -> Stalls {
    let peer = Peer {
        node: Some(1),
        address: Address::new("b1", 9092),
    };
    Stalls::new(peer, lane, 4 * SECOND, SECOND)
}

/// Simulates one event of the string `events` per second, and returns the seconds at which failing
/// Fetch requests are reported.
///
/// The events are `x` for a disconnect, `e` for a retriable partition error, `o` for
/// OFFSET_OUT_OF_RANGE, `r` for that error after an offset reset, `.` for a success, and a blank
/// for no request.
fn reports(lane: Lane, events: &str) -> Vec<u32> {
    let (mut stalls, start) = (stalls(lane), actor_kit::now());
    let events = (0..).zip(events.chars()).filter(|(_, event)| *event != ' ');
    let reported = events.filter_map(|(second, event)| {
        let now = start + second * SECOND;
        let reply = |code: ErrorCode, epoch| PartitionReply::<()> {
            partition: PartitionId::new(0, 0),
            epoch: FetchEpoch(epoch),
            error_code: code.0,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            preferred_replica: None,
            diverging: None,
            fetched: None,
        };
        stalls.timeout(now);
        stalls.waiting(now, Duration::ZERO);
        stalls.stop_waiting();
        let reply = match event {
            'x' => {
                let peer = stalls.peer.clone();
                return stalls
                    .failed(now, WireError::Closed { peer })
                    .map(|_| second);
            }
            'e' => Some(reply(ErrorCode::KAFKA_STORAGE_ERROR, 0)),
            'o' => Some(reply(ErrorCode::OFFSET_OUT_OF_RANGE, 0)),
            'r' => Some(reply(ErrorCode::OFFSET_OUT_OF_RANGE, second.into())),
            _ => None,
        };
        stalls.succeeded();
        stalls
            .responded(now, reply.as_slice(), |_| true)
            .map(|_| second)
    });
    reported.collect()
}

/// Continuous failures are reported every four seconds. A successful fetch restarts that time, and
/// so does a long interval without failures.
#[test]
fn fetch_failures_are_reported_only_after_several_seconds_without_a_successful_fetch() {
    for events in ["xxxxxxxxxx", "eeeeeeeeee", "rrrrrrrrrr"] {
        assert_eq!(reports(Lane::Session, events), [4, 8], "{events}");
    }
    for events in [
        "xxx.xxx.xxx",
        "eee.eee.eee",
        "xxx    xxx",
        "eee    eee",
        "oooooooooo",
    ] {
        assert!(reports(Lane::Session, events).is_empty(), "{events}");
    }
    assert_eq!(reports(Lane::Session, "e   e   e"), [4, 8]);
    assert!(reports(Lane::Quick, "xxxxxxxxxx").is_empty());
    assert_eq!(reports(Lane::Quick, "eeeeeeeeee"), [4, 8]);
}

#[test]
fn missing_fetch_response_is_reported_as_a_failure_only_after_its_max_wait_ms_has_passed() {
    let (mut stalls, start) = (stalls(Lane::Session), actor_kit::now());
    stalls.waiting(start, 10 * SECOND);
    assert!(stalls.timeout(start + 10 * SECOND).is_none());
    let report = stalls.timeout(start + 11 * SECOND);
    assert!(matches!(
        report,
        Some(FetchStalled::Broker(WireError::NoResponse { .. }))
    ));
    stalls.stop_waiting();
    stalls.succeeded();
    assert_eq!(stalls.poll_timeout(), None);
}

#[test]
fn ambiguous_error_is_not_reported_for_a_retry_without_a_response() {
    let (mut stalls, start) = (stalls(Lane::Session), actor_kit::now());
    let error = WireError::Rejected {
        peer: stalls.peer.clone(),
        api: ApiKey::Fetch,
        code: ErrorCode::POLICY_VIOLATION,
    };
    assert!(stalls.failed(start, error).is_none());
    stalls.waiting(start, Duration::ZERO);
    assert!(matches!(
        stalls.timeout(start + 10 * SECOND),
        Some(FetchStalled::Broker(WireError::NoResponse { .. }))
    ));
}
