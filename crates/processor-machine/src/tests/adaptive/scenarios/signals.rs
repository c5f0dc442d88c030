//! Calls that could mislead the limit: cache hits, errors, hangs and varying call times.

use super::{fixed, worlds};
use crate::tests::adaptive::setups::{cache, hangs, heavy_tail, waves};
use crate::tests::world::Excess::Queued;
use crate::tests::world::{HANG, MS, Response, SECOND, Setup, World, about};
use crate::{Contact, OverloadSignal};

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
#[ignore = "simulates many calls"]
fn timeouts_of_a_few_records_do_not_lower_the_rate() {
    let rate = |mut world: World| [world.run(60), world.run(60)][1].rate;
    for setup in [hangs(), heavy_tail()] {
        let best = rate(fixed(setup));
        worlds(setup).for_each(|world| check!(rate(world), >= 0.7 * best));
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
fn ordinary_errors_do_not_count() {
    let fast = Setup {
        maximum: 64,
        backlog: 4000,
        bypass: |_, work| (work.first.retries() < 2).then_some(Response::Error),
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
        assert_eq!(world.problem(), Some(OverloadSignal::Slow(50 * MS)));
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
