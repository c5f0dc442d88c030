//! The known faults, which the matrix expects. An entry whose example no longer fails is an error, and must be removed.
//!
//! None of them may excuse a lost record, a wrong order or a false success.

use super::axes::{Broker, Load, Scenario};
use super::promises::Breach::{self, SlowAfterTrouble};

pub(super) struct Expected {
    pub(super) id: &'static str,
    /// The example must show the first.
    pub(super) breaches: &'static [Breach],
    /// The scenarios in which it can occur.
    pub(super) within: fn(&Scenario) -> bool,
    pub(super) example: &'static str,
}

#[rustfmt::skip]
pub(super) const EXPECTED: &[Expected] = &[
    // A record whose outputs outlast the transaction timeout delays its successors for three timeouts, even if it comes after the trouble.
    Expected {
        id: "X04",
        breaches: &[SlowAfterTrouble],
        within: |s| s.api.is_exactly_once() && s.broker == Broker::Slow && s.load == Load::FanOut,
        example: "api=ExactlyOnceInOrder,load=FanOut,broker=Slow,seed=280",
    },
];

#[test]
fn no_known_fault_excuses_a_loss_a_wrong_order_or_a_false_success() {
    for expected in EXPECTED {
        let is_open = |breach: &Breach| {
            !matches!(breach.promise(), Some(1 | 3 | 4))
                && !matches!(breach, Breach::NotProven | Breach::Panic)
        };
        assert!(expected.breaches.iter().all(is_open), "{}", expected.id);
    }
}
