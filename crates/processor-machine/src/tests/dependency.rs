//! The failure policy, against simulated dependencies. The maximum backoff is 30 s.
//!
//! In each partial failure, the healthy records must keep 90 % of the rate that they have when no
//! record is retried. This command prints the part that they keep:
//!
//! ```sh
//! cargo test -p processor-machine dependency:: -- --nocapture
//! ```

use std::time::Duration;

use super::seeds;
use super::world::Response::{Named, Outage, Refused, Rejected, TimedOut};
use super::world::{MS, Quota, SECOND, Setup, World, about};
use crate::Rate;

/// Calls of 200 ms in fixed slots, and a backlog on 12 partitions. No record is given up.
fn service(slots: usize) -> Setup {
    Setup {
        maximum: slots,
        partitions: 12,
        max_attempts: u32::MAX,
        rejection_time: 200 * MS,
        timeout: Some(10 * SECOND),
        ..Setup::unlimited(about::<200>, 0)
    }
}

fn sink() -> Setup {
    Setup {
        is_sink: true,
        batch_size: 20,
        ..service(1)
    }
}

/// Selects one in `N` numbers, without a pattern.
fn one_in<const N: u64>(number: usize) -> bool {
    fastrand::Rng::with_seed(number as u64).u64(..N) == 0
}

/// Runs the check for each seed, with a member that has been healthy for a while. It receives the
/// rate of that time.
fn each_world(setup: Setup, check: impl Fn(World, f64)) {
    for seed in 0..seeds(1).min(20) {
        let mut world = World::new(setup, seed);
        world.join();
        world.setup.fails = |_| false;
        let rate = world.run(5).rate;
        world.setup = setup;
        check(world, rate);
    }
}

/// Compares the rate of the healthy records with that of a member which gives each failing record
/// up at once.
fn healthy_records_keep_their_rate(setup: Setup, seconds: u32) {
    let mut once = setup;
    (once.max_attempts, once.has_breaker) = (1, false);
    if setup.failure == Outage {
        once.failure = Refused;
    }
    let mut control = World::new(once, 0);
    control.join();
    control.setup.fails = |_| false;
    control.run(5);
    control.setup = once;
    let best = control.run(seconds).rate;
    each_world(setup, |mut world, before| {
        let rate = world.run(seconds).rate;
        println!(
            "{:?}, {} slots: {:.0} %",
            setup.failure,
            setup.maximum,
            100.0 * rate / best
        );
        check!(rate, >= 0.9 * best);
        rate_returns(&mut world, before);
    });
}

fn rate_returns(world: &mut World, before: f64) {
    world.setup.fails = |_| false;
    world.run(30);
    check!(world.run(5).rate, >= 0.9 * before);
}

fn shard_is_down(fails: fn(usize) -> bool) {
    for failure in [Outage, Refused] {
        for (slots, seconds) in [(1, 600), (16, 120)] {
            healthy_records_keep_their_rate(
                Setup {
                    fails,
                    failure,
                    ..service(slots)
                },
                seconds,
            );
        }
    }
    healthy_records_keep_their_rate(
        Setup {
            fails,
            failure: Named,
            ..sink()
        },
        120,
    );
}

actor_kit::long_test!(one_shard_of_three_leaves_the_others_their_rate);
fn one_shard_of_three_leaves_the_others_their_rate() {
    shard_is_down(one_in::<3>);
}

actor_kit::long_test!(one_shard_of_ten_leaves_the_others_their_rate);
fn one_shard_of_ten_leaves_the_others_their_rate() {
    shard_is_down(one_in::<10>);
}

actor_kit::long_test!(a_tenant_that_hangs_leaves_the_others_their_rate);
fn a_tenant_that_hangs_leaves_the_others_their_rate() {
    for (slots, seconds) in [(1, 3000), (4, 900), (16, 300)] {
        let (fails, failure) = (one_in::<100>, TimedOut);
        healthy_records_keep_their_rate(
            Setup {
                fails,
                failure,
                ..service(slots)
            },
            seconds,
        );
    }
}

actor_kit::long_test!(bad_records_leave_the_others_their_rate);
fn bad_records_leave_the_others_their_rate() {
    for has_breaker in [false, true] {
        let bad = Setup {
            fails: one_in::<20>,
            failure: Refused,
            max_attempts: 5,
            has_breaker,
            ..service(16)
        };
        healthy_records_keep_their_rate(bad, 120);
    }
}

actor_kit::long_test!(retries_leave_a_rate_limit_to_the_healthy_records);
fn retries_leave_a_rate_limit_to_the_healthy_records() {
    for failure in [Outage, Refused] {
        let rate = Some(Rate::new(50, SECOND));
        let setup = Setup {
            fails: one_in::<5>,
            failure,
            rate,
            ..service(64)
        };
        healthy_records_keep_their_rate(setup, 120);
        each_world(
            Setup {
                backlog: 0,
                ..setup
            },
            |mut world, _| {
                check!(world.traffic(1200, 6, 0.2), <= SECOND);
            },
        );
    }
}

#[test]
fn healthy_records_do_not_wait_while_a_tenant_hangs() {
    let setup = Setup {
        backlog: 0,
        fails: one_in::<100>,
        failure: TimedOut,
        timeout: Some(30 * SECOND),
        ..service(64)
    };
    each_world(setup, |mut world, _| {
        check!(world.traffic(1500, 10, 0.2), <= 200 * MS);
    });
}

#[test]
fn new_records_do_not_wait_in_light_traffic() {
    for partitions in [1, 12, 1000] {
        let setup = Setup {
            backlog: 0,
            partitions,
            fails: one_in::<3>,
            ..service(16)
        };
        each_world(setup, |mut world, _| {
            check!(world.traffic(300, 1, 1.0), <= SECOND);
        });
    }
}

actor_kit::long_test!(a_dependency_that_is_down_gets_ten_calls_per_second);
fn a_dependency_that_is_down_gets_ten_calls_per_second() {
    let hanging = Setup {
        failure: TimedOut,
        has_breaker: true,
        max_attempts: 5,
        ..service(16)
    };
    let setups = [
        Setup {
            partitions: 1,
            ..service(1)
        },
        Setup {
            rejection_time: MS,
            ..service(16)
        },
        Setup {
            failure: Refused,
            ..hanging
        },
        Setup {
            failure: Rejected,
            target: SECOND,
            ..service(16)
        },
        Setup {
            batch_size: 10,
            ..service(2)
        },
        Setup {
            failure: Named,
            ..sink()
        },
        sink(),
        hanging,
    ];
    for setup in setups {
        for seconds in [20, 600] {
            each_world(
                Setup {
                    fails: |_| true,
                    ..setup
                },
                |mut world, before| {
                    let calls = world.run(seconds).calls;
                    println!("{:?}, {seconds} s: {calls} calls", setup.failure);
                    check!(calls, <= 10 * seconds as usize);
                    rate_returns(&mut world, before);
                    assert_eq!(world.given_up, 0);
                },
            );
        }
    }
}

/// Each partition and each slot has a failed call before the outage is known.
#[test]
fn the_probes_make_up_for_the_first_failures_of_many_partitions() {
    let setup = Setup {
        partitions: 1000,
        read_ahead: 10,
        fails: |_| true,
        ..service(16)
    };
    each_world(setup, |mut world, before| {
        let first = world.run(60).calls;
        println!("{first} calls");
        check!(first, <= 1000 + 100);
        check!(first + world.run(120).calls, <= 10 * 180);
        rate_returns(&mut world, before);
    });
}

#[test]
fn a_dependency_that_flaps_is_used_while_it_is_up() {
    for (failure, has_breaker) in [(Outage, false), (Refused, true)] {
        for seconds in [2, 10] {
            let setup = Setup {
                failure,
                has_breaker,
                ..service(16)
            };
            each_world(setup, |mut world, before| {
                let mut served = 0;
                for _ in 0..10 {
                    world.setup.fails = |_| true;
                    served += world.run(seconds).served;
                    world.setup.fails = |_| false;
                    served += world.run(seconds).served;
                }
                let part = served as f64 / (10.0 * f64::from(seconds) * before);
                println!("{failure:?}, {seconds} s: {:.0} %", 100.0 * part);
                check!(part, >= 0.7);
                rate_returns(&mut world, before);
            });
        }
    }
}

actor_kit::long_test!(keys_that_recover_first_do_not_wait_for_the_others);
fn keys_that_recover_first_do_not_wait_for_the_others() {
    const KEYS: usize = 6000;
    fn needs_first(record: usize) -> bool {
        one_in::<10>(record % KEYS)
    }
    let setup = Setup {
        backlog: 0,
        keys: Some(KEYS),
        read_ahead: usize::MAX / 100,
        rejection_time: 5 * MS,
        ..service(64)
    };
    each_world(setup, |mut world, _| {
        world.setup.fails = |_| true;
        world.traffic(120, 50, 1.0);
        world.setup.fails = |record| !needs_first(record);
        world.traffic(30, 50, 1.0);
        let recovered = (0..150 * 50).filter(|record| needs_first(*record)).count();
        check!(world.succeeded, >= recovered * 9 / 10);
        world.setup.fails = |_| false;
        world.run(30 + 20);
        assert_eq!(world.succeeded, 150 * 50);
    });
}

#[test]
fn one_partition_of_many_recovers_within_a_backoff() {
    let setup = Setup {
        backlog: 0,
        partitions: 120,
        rejection_time: 5 * MS,
        fails: |_| true,
        ..service(16)
    };
    for seconds in [120, 131, 600] {
        each_world(setup, |mut world, _| {
            world.write(240);
            world.run(seconds);
            world.setup.fails = |record| record % 120 != 77;
            // The 240 keys take their turns at ten probes per second.
            world.run(33);
            assert_eq!(world.succeeded, 2);
        });
    }
}

actor_kit::long_test!(a_quota_is_used_up_without_a_flood_of_rejections);
fn a_quota_is_used_up_without_a_flood_of_rejections() {
    let quota = Some(Quota {
        calls: 40,
        refill: SECOND,
        burst: 40,
    });
    for target in [Duration::ZERO, SECOND] {
        each_world(
            Setup {
                quota,
                target,
                rejection_time: 5 * MS,
                ..service(16)
            },
            |mut world, _| {
                let measured = world.run(60);
                println!(
                    "{:.0} per second, {} rejections",
                    measured.rate, measured.rejections
                );
                check!(measured.rate, >= 0.9 * 40.0);
                // Without an adaptive limit, a rejection is an outage, and each success pays for
                // more calls.
                check!(measured.rejections, <= if target.is_zero() { 60 * 40 * 32 } else { 60 * 10 });
            },
        );
    }
}
