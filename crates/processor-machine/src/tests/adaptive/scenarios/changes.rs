//! The limit follows changes of the capacity, the traffic and the controls.

use super::worlds;
use crate::tests::adaptive::setups::{batches, waves};
use crate::tests::world::Excess::{Queued, Rejected};
use crate::tests::world::{MS, SECOND, Setup, about};
use crate::{Control, OverloadSignal, Rate};

actor_kit::long_test!(rate_returns_within_a_backoff_after_the_capacity);
fn rate_returns_within_a_backoff_after_the_capacity() {
    let setups = [
        Setup::new(Rejected, 200, about::<500>, 1000),
        Setup::new(Rejected, 200, about::<1000>, 2000),
    ];
    for mut world in setups.into_iter().flat_map(worlds) {
        world.run(40);
        let before = world.run(10).rate;
        world.setup.capacity = 20;
        world.run(60);
        world.setup.capacity = 200;
        world.run(30);
        check!(world.run(10).rate, >= 0.9 * before);
    }
}

#[test]
fn burst_after_light_traffic_does_not_flood_a_queue() {
    for mut world in worlds(Setup {
        backlog: 0,
        timeout: Some(2 * SECOND),
        ..Setup::new(Queued, 30, about::<100>, 200)
    }) {
        world.traffic(600, 6, 1.0);
        world.write(12_000);
        check!(world.run(40.0 / 0.7).peak, <= 120);
        assert_eq!(world.succeeded, 15_600);
    }
}

#[test]
fn batches_catch_up_after_a_pause() {
    for mut world in worlds(Setup {
        backlog: 0,
        ..batches()
    }) {
        world.traffic(100, 20, 0.2);
        world.control(Control::Pause);
        world.traffic(600, 20, 0.2);
        world.control(Control::Resume);
        world.traffic(900, 20, 0.2);
        check!(32_000 - world.succeeded, < 200);
        assert_eq!(world.problem(), None);
    }
}

actor_kit::long_test!(lower_limit_that_does_not_shorten_the_calls_does_not_stay);
fn lower_limit_that_does_not_shorten_the_calls_does_not_stay() {
    for mut world in worlds(Setup::new(Queued, 40, about::<100>, 200)) {
        world.run(10);
        let before = world.run(10).rate;
        world.setup.time = about::<300>;
        world.run(240);
        let slow = world.run(60);
        check!(slow.rate, >= 0.7 * 40.0 / 0.3);
        check!(slow.median, <= 600 * MS);
        assert_eq!(world.problem(), Some(OverloadSignal::Slow(200 * MS)));
        world.setup.time = about::<100>;
        world.run(30);
        check!(world.run(10).rate, >= 0.9 * before);
        assert_eq!(world.problem(), None);
    }
}

#[test]
fn limit_rises_when_a_rate_limit_is_cleared() {
    for mut world in worlds(Setup::new(Rejected, 40, about::<100>, 200)) {
        world.control(Control::Rate(Some(Rate::new(100, SECOND))));
        let (first, limited) = (world.run(20), world.run(60));
        check!(limited.rate, >= 90.0);
        check!(limited.rate, <= 101.0);
        world.control(Control::Rate(None));
        let free = world.run(30);
        check!(free.rate, >= 320.0);
        check!(20 * (first.rejections + limited.rejections + free.rejections), < world.succeeded);
    }
}

#[test]
#[ignore = "simulates many calls"]
fn limit_follows_the_capacity_within_seconds() {
    for mut world in worlds(waves(200)) {
        world.run_until(|world| world.route().concurrency >= 190);
        world.setup.capacity = 20;
        world.run(2);
        assert!(
            (15..=25).contains(&world.route().concurrency),
            "{:?}",
            world.route()
        );
        let low = world.run(2);
        check!(low.rate, >= 900.0);
        check!(20 * low.rejections, <= low.served);
        world.setup.capacity = 200;
        world.run(4);
        check!(world.run(1).rate, >= 9000.0);
    }
}

#[test]
fn unused_limit_does_not_rise_and_the_maximum_can_change() {
    for mut world in worlds(waves(500)) {
        world.control(Control::Rate(Some(Rate::new(6, 100 * MS))));
        world.run(10);
        assert_eq!(world.route().concurrency, 8);
        world.control(Control::Rate(None));
        for maximum in [3, 40] {
            world.control(Control::Concurrency(maximum));
            world.run(1);
            assert_eq!(world.route().concurrency, maximum);
        }
    }
}
