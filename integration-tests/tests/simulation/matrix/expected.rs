//! The faults of the product that the matrix finds, and that are not fixed yet. They are no exceptions to the promises.
//!
//! A fix makes the entry's example pass, which fails the test below until the entry is deleted.

use actor_kit::{Sweep, sweep};

use super::axes::{Handler, Scenario};
use super::promises::Breach;

pub(super) struct Expected {
    pub(super) id: &'static str,
    example: &'static str,
    applies: fn(&Scenario) -> bool,
    breaches: &'static [Breach],
}

const EXPECTED: &[Expected] = &[
    // The hanging calls of one partition take all slots.
    Expected {
        id: "D11",
        example: "api=Run,keys=Distinct,handler=PartitionHangs",
        applies: |scenario| scenario.handler == Handler::PartitionHangs,
        breaches: &[Breach::BystanderStarved],
    },
    // After an outage with plain errors, a sink keeps searching its batches for bad records, in small writes.
    Expected {
        id: "S01",
        example: "api=Sink,handler=Unmarked,seed=101",
        applies: |scenario| scenario.api.is_sink() && scenario.handler == Handler::Unmarked,
        breaches: &[
            Breach::BystanderStarved,
            Breach::SlowAfterTrouble,
            Breach::UnhealthyAfterTrouble,
            Breach::StallUnexplained,
        ],
    },
];

pub(super) fn fault(scenario: &Scenario, breach: Breach) -> Option<&'static Expected> {
    (EXPECTED.iter()).find(|fault| (fault.applies)(scenario) && fault.breaches.contains(&breach))
}

sweep!(each_expected_fault_still_occurs);
fn each_expected_fault_still_occurs(sweep: &Sweep) {
    for Expected { id, example, .. } in sweep.one_of(EXPECTED) {
        let scenario = example.parse().unwrap();
        let mut found = super::findings(scenario)
            .into_iter()
            .filter_map(|finding| super::excuse(&scenario, &finding));
        assert!(
            found.any(|found| found == *id),
            "{id} is fixed; move {example} to regressions.txt"
        );
    }
}
