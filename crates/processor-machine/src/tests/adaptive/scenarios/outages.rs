//! The limit during and after an overload or an outage.

use super::{worlds, worlds_with};
use crate::OverloadSignal;
use crate::tests::adaptive::setups::waves;
use crate::tests::world::Excess::{Rejected, Shared};
use crate::tests::world::{HANG, MS, Quota, SECOND, Setup, about, log_normal};

#[test]
fn report_of_an_overload_ends_with_it_in_light_traffic() {
    for mut world in worlds(Setup {
        backlog: 0,
        partitions: 1,
        timeout: Some(SECOND),
        ..Setup::new(Rejected, 50, about::<50>, 100)
    }) {
        for seconds in [2.0, 10.0] {
            world.traffic(1, 1, 10.0);
            world.setup.capacity = 0;
            world.traffic(1, 1, seconds);
            world.setup.capacity = 50;
            world.run(8);
            assert_eq!(world.route().floor, None);
        }
    }
}

#[test]
#[ignore = "simulates many calls"]
fn rate_returns_after_an_outage_of_two_minutes() {
    for hangs in [false, true] {
        for mut world in worlds(Setup {
            timeout: Some(2 * SECOND),
            has_breaker: true,
            ..Setup::new(Rejected, 50, about::<100>, 200)
        }) {
            world.run(15);
            let before = world.run(10).rate;
            if hangs {
                world.freeze(120.0)
            } else {
                world.setup.capacity = 0
            }
            world.run(120);
            world.setup.capacity = 50;
            let idle = (0..30).filter(|_| world.run(1).served == 0).count();
            println!("no call was served for {idle} s");
            check!(world.run(10).rate, >= 0.9 * before);
            assert_eq!((world.problem(), world.given_up), (None, 0));
        }
    }
}

#[test]
fn brownout_gives_no_record_up() {
    for mut world in worlds_with(
        &[121, 279],
        Setup {
            timeout: Some(5 * SECOND),
            has_breaker: true,
            ..Setup::new(Shared, 100, |rng, _| log_normal(rng, 500.0, 0.5), 1000)
        },
    ) {
        world.run(20);
        world.setup.capacity = 10;
        world.run(120);
        check!(world.run(30).rate, >= 0.7 * 20.0 / 1.13);
        assert_eq!(world.given_up, 0);
    }
}

#[test]
fn rejection_of_every_call_is_an_outage() {
    for mut world in worlds(waves(0)) {
        check!(world.run(60).rejections, <= 10 * 60);
        check!(world.failing_keys(), >= 8);
        assert_eq!(world.problem(), Some(OverloadSignal::Overloaded));
        world.setup.capacity = 50;
        world.run_until(|world| world.succeeded > 0);
        world.run(2);
        check!(world.run(1).rate, >= 0.9 * 2500.0);
        assert_eq!(world.problem(), None);
    }
}

#[test]
fn timeouts_of_all_calls_are_reported() {
    for mut world in worlds(Setup {
        backlog: 10,
        timeout: Some(SECOND),
        time: |_, _| HANG,
        ..waves(1000)
    }) {
        world.run(10);
        assert_eq!(
            (world.problem(), world.route().concurrency),
            (Some(OverloadSignal::TimedOut), 1)
        );
        world.run_until(|world| world.given_up == 10);
    }
}

/// The matrix's timeline: light traffic, 46 s of trouble with a backlog halfway, 12 s of rest, and
/// a burst.
#[test]
fn burst_after_trouble_is_about_as_fast_as_with_all_slots() {
    let calm = Setup {
        maximum: 16,
        backlog: 0,
        partitions: 4,
        rejection_time: 50 * MS,
        timeout: Some(5 * SECOND),
        ..Setup::new(Rejected, 100, |_, _| 50.0, 1000)
    };
    let troubles = [
        calm,
        Setup {
            quota: Some(Quota {
                calls: 10,
                refill: SECOND,
                burst: 10,
            }),
            ..calm
        },
        Setup {
            time: |_, work| if work.first.record == 20 { HANG } else { 50.0 },
            ..calm
        },
        Setup {
            time: |_, work| {
                if work.first.record % 4 == 1 {
                    HANG
                } else {
                    50.0
                }
            },
            ..calm
        },
        Setup {
            time: |_, work| {
                if work.first.record % 8 == 1 {
                    2000.0
                } else {
                    50.0
                }
            },
            ..calm
        },
        Setup {
            capacity: 0,
            ..calm
        },
    ];
    for (index, trouble) in troubles.into_iter().enumerate() {
        for mut world in worlds(calm) {
            world.traffic(3, 4, 2.0);
            world.setup = trouble;
            world.traffic(11, 4, 2.0);
            world.write(36);
            world.traffic(12, 4, 2.0);
            world.setup = calm;
            // The matrix's backoff ends within its rest, and the default one takes 24 s more.
            world.traffic(if trouble.capacity == 0 { 18 } else { 6 }, 4, 2.0);
            assert_eq!(world.problem(), None);
            world.setup.time = |_, _| 300.0;
            world.write(48);
            // All slots need 0.9 s. The matrix demands 90 % of that rate, with two calls of slack.
            assert!(world.run(0.9 / 0.9 + 0.6).served >= 48, "trouble {index}");
        }
    }
}
