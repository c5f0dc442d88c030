//! The adaptive limit against the best fixed limit.

use std::time::Duration;

use super::setups::{batches, bucket, cache, hangs, heavy_tail, window};
use crate::Contact;
use crate::tests::seeds;
use crate::tests::world::Excess::{Queued, Rejected};
use crate::tests::world::{Response, SECOND, Setup, World, about, log_normal};

/// The seconds before the measurement, and of each third of it.
const WARM_UP: u32 = 60;
const THIRD: u32 = 30;

/// More rejections than this exceed a fifth of the calls for every dependency here.
const STORM: usize = 5_000;

struct Case {
    name: &'static str,
    setup: Setup,
    members: usize,
    /// The capacity during the second third of the measurement.
    dip: usize,
}

fn cases() -> Vec<Case> {
    let case = |name, setup: Setup| Case {
        name,
        setup: Setup {
            maximum: setup.maximum.min(100),
            ..setup
        },
        members: 1,
        dip: setup.capacity,
    };
    vec![
        case("queue", Setup::new(Queued, 20, about::<200>, 400)),
        case("rejections", Setup::new(Rejected, 20, about::<200>, 400)),
        case("quota, window", window()),
        case(
            "quota, window, calls of 20 ms",
            Setup {
                time: about::<20>,
                ..window()
            },
        ),
        case(
            "quota, window, calls of 400 ms",
            Setup {
                time: about::<400>,
                target: SECOND,
                ..window()
            },
        ),
        case("quota, bucket", bucket()),
        case(
            "60 % cache hits",
            cache(|rng, _| (rng.f64() < 0.6).then_some(Response::Cached(Contact::None))),
        ),
        case("2 % hang", hangs()),
        case("heavy tail", heavy_tail()),
        case("batches", batches()),
        case(
            "always above the target",
            Setup::new(Queued, 40, about::<300>, 200),
        ),
        case(
            "the same, varying times",
            Setup::unlimited(|rng, _| log_normal(rng, 400.0, 0.5), 200),
        ),
        case(
            "the same, heavy tail",
            Setup::unlimited(|rng, _| log_normal(rng, 400.0, 1.0), 200),
        ),
        Case {
            dip: 10,
            ..case(
                "capacity falls and returns",
                Setup::new(Rejected, 80, about::<500>, 1000),
            )
        },
        Case {
            members: 4,
            ..case(
                "4 members, queue",
                Setup::new(Queued, 40, about::<200>, 400),
            )
        },
        Case {
            members: 4,
            ..case(
                "4 members, rejections",
                Setup::new(Rejected, 40, about::<200>, 400),
            )
        },
        Case {
            members: 4,
            ..case("4 members, window", window())
        },
    ]
}

impl Case {
    /// The useful rate, and the rejected part of the calls. A storm of rejections ends the run,
    /// with a rate of 0.
    fn measure(&self, seed: u64) -> (f64, f64) {
        let mut world = World::new(self.setup, seed);
        (0..self.members).for_each(|_| world.join());
        let (mut rate, mut rejections, mut calls) = (0.0, 0, 0);
        for second in 0..WARM_UP + 3 * THIRD {
            if second == WARM_UP {
                (rate, rejections, calls) = (0.0, 0, 0);
            }
            let is_low = (WARM_UP + THIRD..WARM_UP + 2 * THIRD).contains(&second);
            world.setup.capacity = if is_low {
                self.dip
            } else {
                self.setup.capacity
            };
            let part = world.run(1);
            rate += part.rate / f64::from(3 * THIRD);
            rejections += part.rejections;
            calls += part.rejections + part.served;
            if rejections > STORM {
                rate = 0.0;
                break;
            }
        }
        (rate, rejections as f64 / calls as f64)
    }

    /// The rate of the best fixed limit. A dependency that rejects is taken at its full capacity,
    /// which no limit can exceed.
    fn best_rate(&self) -> f64 {
        let mut setup = self.setup;
        if let Some(quota) = setup.quota {
            return quota.calls as f64 / quota.refill.as_secs_f64();
        }
        (setup.excess, setup.target) = (Queued, Duration::ZERO);
        Self {
            setup,
            members: 1,
            ..*self
        }
        .measure(0)
        .0
    }
}

fn passes((rate, rejected): (f64, f64), best: f64) -> bool {
    rate >= 0.7 * best && rejected < 0.2
}

#[test]
#[ignore = "simulates many calls"]
fn limit_reaches_most_of_the_best_fixed_rate_with_few_rejections() {
    let mut failures = Vec::new();
    for case in cases() {
        let best = case.best_rate();
        let results = (0..seeds(1)).map(|seed| (case.name, seed, best, case.measure(seed)));
        failures.extend(results.filter(|(.., result)| !passes(*result, best)));
    }
    assert!(failures.is_empty(), "{failures:.2?}");
}
