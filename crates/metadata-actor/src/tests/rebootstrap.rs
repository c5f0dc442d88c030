//! Tests of the return to the bootstrap servers (KIP-899, KIP-1102).

use super::*;

fn rebootstrap_required() -> WireError {
    WireError::Rejected {
        peer: Peer {
            node: Some(1),
            address: address(1),
        },
        api: kafka_protocol::messages::ApiKey::Metadata,
        code: ErrorCode::REBOOTSTRAP_REQUIRED,
    }
}

#[test]
fn with_rebootstrap_disabled_bootstrap_servers_are_not_tried_even_if_all_known_brokers_fail() {
    let mut world = World::new();
    world.machine = MetadataMachine::new(
        MetadataConfig {
            rebootstrap: None,
            ..world.machine.config().clone()
        },
        0,
    );
    assert_eq!(metadata_requests(&world.assign(1)), [91]);
    world.respond(view(&[(1, 5)]));
    world.stale();
    let first = metadata_requests(&world.wait(Duration::from_millis(120)));
    let second = metadata_requests(&world.fail(lost(first[0])));
    assert!(metadata_requests(&world.fail(lost(second[0]))).is_empty());
    assert!(metadata_requests(&world.wait(Duration::from_millis(60)))[0] <= 2);
}

#[test]
fn after_a_rebootstrap_required_error_the_next_metadata_request_goes_to_a_bootstrap_server() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 5)]));
    world.stale();
    world.wait(Duration::from_millis(120));
    let effects = world.fail(rebootstrap_required());
    assert_eq!(metadata_requests(&effects), [91]);
}

/// With `metadata.recovery.strategy=none`, the client cannot return to the bootstrap servers. After
/// `REBOOTSTRAP_REQUIRED` it must therefore keep retrying the known brokers.
#[test]
fn with_rebootstrap_disabled_known_brokers_are_retried_after_a_rebootstrap_required_error() {
    let mut world = World::new();
    let config = MetadataConfig {
        rebootstrap: None,
        ..world.machine.config().clone()
    };
    world.machine = MetadataMachine::new(config, 0);
    world.assign(1);
    world.respond(view(&[(1, 5)]));
    world.stale();
    world.wait(Duration::from_millis(120));
    let mut ports = Vec::new();
    for _ in 0..3 {
        let effects = world.fail(rebootstrap_required());
        ports.extend(metadata_requests(&effects));
        if world
            .machine
            .poll_timeout()
            .is_some_and(|at| at < world.now + Duration::from_secs(2))
        {
            ports.extend(metadata_requests(&world.wait(Duration::from_secs(2))));
        }
    }
    assert!(ports.len() >= 3, "{ports:?}");
    assert!(ports.iter().all(|&port| port <= 2), "{ports:?}");
}

/// Once the trigger time has passed without a response, the client goes to the bootstrap servers
/// without waiting for each remaining known broker to time out (KIP-1102).
#[test]
fn bootstrap_servers_are_tried_first_after_rebootstrap_trigger_ms_without_a_response() {
    let mut world = World::new();
    let config = MetadataConfig {
        rebootstrap: Some(Duration::from_secs(10)),
        ..world.machine.config().clone()
    };
    world.machine = MetadataMachine::new(config, 0);
    world.assign(1);
    let mut many = view(&[(1, 5)]);
    many.brokers = (1..50)
        .map(|node| (NodeId(node), address(node as u16)))
        .collect();
    world.respond(many);
    world.stale();
    let first = metadata_requests(&world.wait(Duration::from_millis(120)));
    assert!(first[0] < 50);
    // Each Metadata request to a known broker fails after four seconds, so the trigger time of ten
    // seconds passes during the third.
    let mut known = 1;
    loop {
        world.now += Duration::from_secs(4);
        let next = metadata_requests(&world.fail(lost(1)));
        if next == [91] {
            break;
        }
        assert!(next[0] < 50);
        known += 1;
    }
    assert_eq!(known, 3, "at 0, 4 and 8 s");
    // When the bootstrap servers fail too, the known brokers that were not tried yet come next.
    assert_eq!(metadata_requests(&world.fail(lost(91))), [92]);
    assert!(metadata_requests(&world.fail(lost(92)))[0] < 50);
    // After a Metadata response, known brokers are tried before the bootstrap servers again.
    world.respond(view(&[(1, 5)]));
    world.stale();
    assert!(metadata_requests(&world.wait(Duration::from_millis(120)))[0] <= 2);
}
