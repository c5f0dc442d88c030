//! What an application expects of the limit. Most inputs and bounds are those of the processor's end-to-end tests.

use fastrand::Rng;

use super::published::Fixed;
use super::world::Excess::{Queued, Rejected, Shared};
use super::world::{HANG, MS, Quota, Response, SECOND, Setup, World, about, log_normal};
use crate::tests::seeds;
use crate::{Contact, Control, Rate, Strain, Work};

/// Asserts a comparison, and shows both sides if it fails.
macro_rules! check {
    ($left:expr, $operator:tt $right:expr) => {{
        let (left, right) = ($left, $right);
        assert!(left $operator right, "{} is {left:?}, not {} {right:?}", stringify!($left), stringify!($operator));
    }};
}

/// A world with one adaptive member for each seed.
fn worlds(setup: Setup) -> impl Iterator<Item = World> {
    worlds_with(&[], setup)
}

/// The same, with further seeds that are known to be difficult.
fn worlds_with(difficult: &[u64], setup: Setup) -> impl Iterator<Item = World> {
    difficult
        .iter()
        .copied()
        .chain(0..seeds(1))
        .map(move |seed| {
            println!("seed {seed}");
            let mut world = World::new(setup, seed);
            world.join(None);
            world
        })
}

fn fixed(setup: Setup) -> World {
    let mut world = World::new(setup, 0);
    world.join(Some(Box::new(Fixed(setup.maximum))));
    world
}

pub(super) fn window() -> Setup {
    Setup {
        quota: Some(Quota {
            calls: 200,
            refill: SECOND,
            burst: 200,
        }),
        ..Setup::unlimited(about::<100>, 200)
    }
}

pub(super) fn bucket() -> Setup {
    Setup {
        quota: Some(Quota {
            calls: 2,
            refill: 10 * MS,
            burst: 200,
        }),
        ..window()
    }
}

pub(super) fn cache(bypass: fn(&mut Rng, &Work<usize>) -> Option<Response>) -> Setup {
    Setup {
        bypass,
        timeout: Some(30 * SECOND),
        ..Setup::new(Queued, 10, about::<100>, 200)
    }
}

pub(super) fn heavy_tail() -> Setup {
    Setup {
        maximum: 100,
        timeout: Some(2 * SECOND),
        ..Setup::unlimited(|rng, _| log_normal(rng, 200.0, 1.0), 400)
    }
}

pub(super) fn hangs() -> Setup {
    Setup {
        time: |rng, work| {
            if work.first.record / 6 % 50 == 49 {
                HANG
            } else {
                about::<200>(rng, work)
            }
        },
        ..heavy_tail()
    }
}

pub(super) fn batches() -> Setup {
    Setup {
        maximum: 16,
        batch_size: 100,
        partitions: 5,
        ..Setup::unlimited(|_, work| 100.0 + 20.0 * work.len() as f64, 500)
    }
}

/// Calls of exactly 20 ms, which start and end in waves. A slot completes 50 in a second.
fn waves(capacity: usize) -> Setup {
    Setup {
        partitions: 1,
        rejection_time: MS,
        ..Setup::new(Rejected, capacity, |_, _| 20.0, 50)
    }
}

fn database_stays_near_the_target(setup: Setup) {
    for mut world in worlds(setup) {
        world.run(60);
        let minute = world.run(60);
        check!(minute.median, <= 400 * MS);
        check!(minute.served, >= 80 * 60);
        assert_eq!(world.given_up, 0);
    }
}

#[test]
fn excluded_cache_hits_do_not_count() {
    database_stays_near_the_target(cache(|rng, _| {
        (rng.f64() < 0.6).then_some(Response::Cached(Contact::None))
    }));
}

#[test]
#[ignore = "simulates many calls"]
fn immediate_or_few_cache_hits_need_no_exclusion() {
    database_stays_near_the_target(cache(|rng, _| {
        (rng.f64() < 0.9).then_some(Response::Cached(Contact::Unlikely))
    }));
    database_stays_near_the_target(cache(|rng, _| {
        (rng.f64() < 0.3).then_some(Response::Cached(Contact::Likely))
    }));
}

#[test]
fn limit_rises_if_no_call_needs_the_dependency() {
    for mut world in worlds(Setup {
        maximum: 64,
        ..cache(|_, _| Some(Response::Cached(Contact::None)))
    }) {
        world.run(0.02);
        assert_eq!(world.route().concurrency, 64);
    }
}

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
fn hanging_calls_in_light_traffic_do_not_stop_the_others() {
    let spread = Setup {
        backlog: 0,
        partitions: 5,
        timeout: Some(30 * SECOND),
        ..Setup::unlimited(
            |_, work| {
                if work.first.record % 100 == 50 {
                    HANG
                } else {
                    50.0
                }
            },
            100,
        )
    };
    let together = Setup {
        timeout: None,
        time: |_, work| if work.first.record < 5 { HANG } else { 50.0 },
        ..spread
    };
    for mut world in worlds(spread).chain(worlds(together)) {
        check!(world.traffic(1500, 1, 0.2), <= 5 * SECOND);
        check!(world.succeeded + 25, >= 1485);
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
#[ignore = "simulates many calls"]
fn timeouts_of_a_few_records_do_not_lower_the_rate() {
    let rate = |mut world: World| [world.run(60), world.run(60)][1].rate;
    for setup in [hangs(), heavy_tail()] {
        let best = rate(fixed(setup));
        worlds(setup).for_each(|world| check!(rate(world), >= 0.7 * best));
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
#[ignore = "simulates many calls"]
fn short_freezes_do_not_lower_the_rate() {
    for mut world in worlds(Setup::new(Queued, 40, about::<100>, 200)) {
        let rates = [(); 15].map({
            let mut is_due = true;
            move |()| {
                is_due = !is_due;
                let served = world.run(4.5).served;
                world.freeze(if is_due { 0.5 } else { 0.0 });
                served + world.run(0.5).served
            }
        });
        check!(rates[3..].iter().sum::<usize>(), >= 60 * 380 * 8 / 10);
    }
}

#[test]
fn lower_limit_that_does_not_shorten_the_calls_does_not_stay() {
    for mut world in worlds(Setup::new(Queued, 40, about::<100>, 200)) {
        world.run(10);
        let before = world.run(10).rate;
        world.setup.time = about::<300>;
        world.run(240);
        let slow = world.run(60);
        check!(slow.rate, >= 0.7 * 40.0 / 0.3);
        check!(slow.median, <= 600 * MS);
        assert_eq!(world.problem(), Some(Strain::Slow(200 * MS)));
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
fn late_member_gets_its_share() {
    for excess in [Rejected, Queued] {
        for mut world in worlds_with(&[159], Setup::new(excess, 80, about::<200>, 400)) {
            (0..2).for_each(|_| world.join(None));
            world.run(30);
            world.join(None);
            world.run(60);
            let shared = world.run(40);
            check!(shared.rate, >= 320.0);
            shared.rates.iter().for_each(|rate| check!(*rate, >= 50.0));
        }
    }
}

/// One member's limit has little effect on the queue, so each could take the others' load for the unloaded call time.
#[test]
#[ignore = "simulates many calls"]
fn many_members_do_not_drive_a_queue_up() {
    for target_ms in [1000, 300] {
        for mut world in worlds_with(&[4], Setup::new(Queued, 60, about::<500>, target_ms)) {
            for _ in 0..11 {
                world.run(10);
                world.join(None);
            }
            world.run(600);
            let late = world.run(100);
            println!("median {:?}", late.median);
            check!(late.median, <= 2 * SECOND);
            check!(late.rate, >= 0.7 * 120.0);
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
fn members_that_start_together_share_fairly() {
    for mut world in worlds(waves(50)) {
        (0..3).for_each(|_| world.join(None));
        let all = world.run(20);
        check!(all.rate, >= 0.9 * 2500.0);
        check!(all.rejected(), <= 0.05);
        assert!(
            all.rates
                .iter()
                .all(|rate| (0.15..0.35).contains(&(rate / all.rate))),
            "{:?}",
            all.rates
        );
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
#[ignore = "simulates many calls"]
fn varying_call_times_do_not_lower_the_limit() {
    for maximum in [30, 100] {
        let setup = Setup {
            maximum,
            time: |rng, _| -20.0 * (1.0 - rng.f64()).ln(),
            ..waves(1000)
        };
        let best = fixed(setup).run(10).rate;
        worlds(setup).for_each(|mut world| check!(world.run(10).rate, >= 0.95 * best));
    }
}

#[test]
fn target_below_the_unloaded_call_time_is_reported() {
    for mut world in worlds(Setup {
        target: 10 * MS,
        ..waves(10)
    }) {
        check!(world.run(15).rate, >= 0.7 * 500.0);
        assert_eq!(world.problem(), Some(Strain::Slow(10 * MS)));
    }
}

#[test]
fn rejection_of_every_call_is_an_outage() {
    for mut world in worlds(waves(0)) {
        check!(world.run(60).rejections, < 500);
        check!(world.failing_keys(), >= 8);
        assert_eq!(world.problem(), Some(Strain::Overloaded));
        world.setup.capacity = 50;
        world.run_until(|world| world.succeeded > 0);
        world.run(2);
        check!(world.run(1).rate, >= 0.9 * 2500.0);
        assert_eq!(world.problem(), None);
    }
}

#[test]
fn ordinary_errors_do_not_count() {
    let fast = Setup {
        maximum: 64,
        backlog: 4000,
        bypass: |_, work| (work.first.retries < 2).then_some(Response::Error),
        ..waves(1000)
    };
    for mut world in worlds(fast) {
        world.run_until(|world| world.succeeded >= 2000);
        assert_eq!(world.route().concurrency, 64);
    }
    for mut world in worlds(Setup {
        time: |_, _| 100.0,
        ..fast
    }) {
        world.run_until(|world| world.succeeded >= 4000);
        assert_eq!(world.problem(), Some(Strain::Slow(50 * MS)));
    }
}

#[test]
fn records_that_are_always_rejected_do_not_stop_the_others() {
    for mut world in worlds(Setup {
        backlog: 8000,
        rejection_time: 20 * MS,
        bypass: |_, work| {
            (work.first.record < 800 && work.first.record.is_multiple_of(20))
                .then_some(Response::Rejected)
        },
        ..waves(1000)
    }) {
        world.run(20);
        assert_eq!(world.succeeded, 8000 - 40);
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
            (Some(Strain::TimedOut), 1)
        );
        world.run_until(|world| world.given_up == 10);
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

/// The matrix's timeline: light traffic, 46 s of trouble with a backlog halfway, 12 s of rest, and a burst.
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
