//! Members that share one dependency.

use super::{worlds, worlds_with};
use crate::tests::adaptive::setups::waves;
use crate::tests::world::Excess::{Queued, Rejected};
use crate::tests::world::{SECOND, Setup, about};

#[test]
#[ignore = "simulates many calls"]
fn late_member_gets_its_share() {
    for excess in [Rejected, Queued] {
        for mut world in worlds_with(&[159], Setup::new(excess, 80, about::<200>, 400)) {
            (0..2).for_each(|_| world.join());
            world.run(30);
            world.join();
            world.run(60);
            let shared = world.run(40);
            check!(shared.rate, >= 320.0);
            shared.rates.iter().for_each(|rate| check!(*rate, >= 50.0));
        }
    }
}

/// One member's limit has little effect on the queue, so each could take the others' load for the
/// unloaded call time.
#[test]
#[ignore = "simulates many calls"]
fn many_members_do_not_drive_a_queue_up() {
    for target_ms in [1000, 300] {
        for mut world in worlds_with(&[4], Setup::new(Queued, 60, about::<500>, target_ms)) {
            for _ in 0..11 {
                world.run(10);
                world.join();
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
#[ignore = "simulates many calls"]
fn members_that_start_together_share_fairly() {
    for mut world in worlds(waves(50)) {
        (0..3).for_each(|_| world.join());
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
