//! The faults of the product that the matrix finds, and that are not fixed yet. They are no exceptions to the promises.
//!
//! A fix makes the entry's example pass, which fails the test below until the entry is deleted.

use actor_kit::{Sweep, sweep};

use super::axes::{Api, Handler, Link, Load, Scenario, Timing};
use super::promises::Breach;

pub(super) struct Expected {
    pub(super) id: &'static str,
    example: &'static str,
    applies: fn(&Scenario) -> bool,
    breaches: &'static [Breach],
}

const EXPECTED: &[Expected] = &[
    // The hanging calls of one partition take all but the spare slots, and those too if no other partition has caught up lately.
    Expected {
        id: "D11",
        example: "api=Run,keys=Distinct,handler=PartitionHangs",
        applies: |scenario| scenario.handler == Handler::PartitionHangs,
        breaches: &[Breach::BystanderStarved, Breach::BystanderSlowed],
    },
    // A partition's outputs cannot use the shares of idle partitions, so a small budget allows few records per round trip.
    Expected {
        id: "N10",
        example: "api=ExactlyOnce,link=Region,order=Partition,load=FanOut",
        applies: |scenario| {
            scenario.api.has_outputs() && scenario.budget() == 1 << 20 && is_distant(scenario)
        },
        breaches: &[Breach::TwinTooSlow],
    },
    // A delay divides the memory among all partitions, also those that are idle or paused.
    Expected {
        id: "P02",
        example: "api=Batches,link=Region,timing=Delayed,load=Wide",
        applies: |scenario| {
            scenario.timing == Timing::Delayed
                && matches!(scenario.load, Load::Wide | Load::SmallBudget)
        },
        breaches: &[
            Breach::TwinTooSlow,
            Breach::BystanderSlowed,
            Breach::BystanderStarved,
        ],
    },
    // A backlog that advances slowly takes the memory that other partitions need, and is fetched again when it gives some back.
    Expected {
        id: "D07",
        example: "api=Sink,load=Flood",
        applies: |scenario| matches!(scenario.load, Load::Flood | Load::Wide),
        breaches: &[
            Breach::BystanderStarved,
            Breach::BystanderSlowed,
            Breach::TooManyFetches,
            Breach::StallUnexplained,
        ],
    },
    // A share processor acquires fewer records per round trip than it has slots.
    Expected {
        id: "N08",
        example: "api=ShareRun,link=Storage,controls=RetryFor,slots=Adaptive,load=Transactional,handler=Unmarked,topic=LettersLeaderless,onset=Later,remedy=Restart,seed=96",
        applies: |scenario| {
            matches!(scenario.api, Api::ShareRun | Api::ShareSink) && is_distant(scenario)
        },
        breaches: &[
            Breach::BystanderSlowed,
            Breach::TwinTooSlow,
            Breach::SlowAfterTrouble,
        ],
    },
    // After an outage with plain errors or a bad record, a sink keeps searching its batches for bad records, in small writes.
    Expected {
        id: "S01",
        example: "api=Sink,handler=AllDown,topic=LettersLeaderless,seed=145",
        applies: |scenario| {
            scenario.api.is_sink()
                && (scenario.handler == Handler::Unmarked
                    || scenario.handler.is_full_outage() && scenario.topic.blocks_letters())
        },
        breaches: &[
            Breach::BystanderStarved,
            Breach::SlowAfterTrouble,
            Breach::UnhealthyAfterTrouble,
            Breach::StallUnexplained,
        ],
    },
];

fn is_distant(scenario: &Scenario) -> bool {
    scenario.request_time() > Link::Zone.round_trip()
}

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
