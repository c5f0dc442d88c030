//! The limit finds and uses the capacity of a dependency.

use super::worlds;
use crate::OverloadSignal;
use crate::tests::adaptive::setups::{bucket, waves, window};
use crate::tests::world::Excess::{Queued, Rejected};
use crate::tests::world::{MS, SECOND, Setup, about};

#[test]
fn quota_of_a_fixed_window_is_used_with_few_rejections() {
    quota_is_used(window());
}

#[test]
fn quota_of_a_token_bucket_is_used_with_few_rejections() {
    quota_is_used(bucket());
}

fn quota_is_used(setup: Setup) {
    for mut world in worlds(setup) {
        world.run(30);
        let steady = world.run(120);
        check!(steady.rate, >= 0.7 * 200.0);
        check!(steady.rejected(), < 0.2);
        check!(steady.longest_wait, < 30 * SECOND);
        assert_eq!((world.given_up, world.failing_keys()), (0, 0));
    }
}

#[test]
fn timeout_below_the_target_bounds_a_queue() {
    for mut world in worlds(Setup {
        timeout: Some(SECOND),
        ..Setup::new(Queued, 10, about::<200>, 60_000)
    }) {
        check!(world.run(120).rate, >= 0.7 * 50.0);
        assert_eq!(world.given_up, 0);
    }
}

#[test]
fn steady_limit_stays_near_the_capacity() {
    for mut world in worlds(Setup::new(Queued, 10, about::<100>, 200)) {
        world.run(10);
        let steady = world.run(20);
        check!(steady.peak, <= 40);
        check!(steady.rate, >= 90.0);
    }
    for mut world in worlds(Setup::new(Rejected, 20, about::<25>, 50)) {
        check!(world.run(10).rate, >= 0.7 * 800.0);
    }
    for mut world in worlds(Setup {
        maximum: 100,
        ..waves(10)
    }) {
        world.run(1);
        for _ in 0..200 {
            world.run(0.01);
            assert!(
                (8..=12).contains(&world.route().concurrency),
                "{:?}",
                world.route()
            );
        }
    }
}

#[test]
fn dependency_that_rejects_is_kept_busy() {
    for mut world in worlds(waves(50)) {
        let all = world.run(10);
        check!(all.rate, >= 0.9 * 2500.0);
        check!(all.rejected(), <= 0.02);
        assert_eq!((world.failing_keys(), world.given_up), (0, 0));
    }
}

#[test]
#[ignore = "simulates many calls"]
fn queue_is_kept_busy_at_the_target() {
    for mut world in worlds(Setup {
        excess: Queued,
        ..waves(50)
    }) {
        for half in [world.run(10), world.run(10)] {
            check!(half.rate, >= 0.95 * 2500.0);
            check!(half.median, <= 60 * MS);
        }
    }
}

#[test]
fn target_below_the_unloaded_call_time_is_reported() {
    for mut world in worlds(Setup {
        target: 10 * MS,
        ..waves(10)
    }) {
        check!(world.run(15).rate, >= 0.7 * 500.0);
        assert_eq!(world.problem(), Some(OverloadSignal::Slow(10 * MS)));
    }
}
