//! The matrix of tests: each scenario with its variants, and the broken clients that it must
//! detect.

use std::convert::identity;
use std::fmt::Debug;

use anyhow::{Result, bail, ensure};

use crate::clients::Client;
use crate::cohort::Case;
use crate::consumer_ledger::Protocol::{Classic, Consumer};
use crate::consumer_scenarios::*;
use crate::consumers::Commits::{Automatic, Manual};
use crate::consumers::Membership::{Dynamic, Static};
use crate::copiers::Offsets::{GroupId, Metadata};
use crate::protocol;
use crate::replication_scenarios::{Failure, Target, Writes, replication_with_broker_failure};
use crate::run::Bounce::{All, Rolling};
use crate::run::Run;
use crate::run::Shutdown::{Clean, Hard};
use crate::share_scenarios::*;
use crate::transaction_scenarios::Order::{Ordered, Unordered};
use crate::transaction_scenarios::*;

/// A `--fault` of our program, the variant that it runs in, and a part of the error that the
/// scenario must return.
type Broken<V> = (&'static str, V, &'static str);

struct Matrix {
    cases: Vec<Case>,
    /// The size of the cluster for the scenarios that are added next.
    brokers: i32,
}

/// Adds a scenario under the name of its function. One that stops brokers ends with `outage`, a
/// function that returns the part of a variant that decides how they stop.
macro_rules! add {
    ($matrix:ident, $scenario:ident, $variants:expr, $broken:expr $(,)?) => {
        $matrix.add(stringify!($scenario), $scenario, $variants, $broken, |_| {
            None
        })
    };
    ($matrix:ident, $scenario:ident, $variants:expr, $broken:expr, outage = $outage:expr $(,)?) => {
        $matrix.add(
            stringify!($scenario),
            $scenario,
            $variants,
            $broken,
            |variant| Some(label(Some(variant).map($outage))),
        )
    };
}

pub(crate) fn all() -> Vec<Case> {
    let mut matrix = Matrix {
        cases: Vec::new(),
        brokers: 2,
    };
    add_protocol_tests(&mut matrix);
    add_consumer_scenarios(&mut matrix);
    matrix.brokers = 3;
    add_share_scenarios(&mut matrix);
    add_transaction_scenarios(&mut matrix);
    add_replication_scenario(&mut matrix);
    matrix.cases
}

fn add_protocol_tests(matrix: &mut Matrix) {
    for comparison in protocol::COMPARISONS {
        matrix.cases.push(Case {
            name: format!("protocol::events::{}", comparison.name),
            client: Client::Ours,
            brokers: matrix.brokers,
            outage: None,
            test: Box::new(move |run| protocol::events(run, comparison)),
        });
    }
}

fn add_consumer_scenarios(matrix: &mut Matrix) {
    let (protocols, bounces, shutdowns) = ([Classic, Consumer], [Rolling, All], [Clean, Hard]);
    add!(
        matrix,
        broker_rolling_bounce,
        protocols,
        [("rejoins-on-failover", Classic, "an unexpected rebalance")],
        outage = |_| (),
    );
    add!(
        matrix,
        consumer_bounce,
        // Each kill costs a session timeout, so the members are only killed together.
        triples(protocols, bounces, shutdowns)
            .into_iter()
            .filter(|variant| !matches!(variant, (_, Rolling, Hard))),
        [
            (
                "does-not-commit",
                (Classic, Rolling, Clean),
                "records were repeated"
            ),
            (
                "skips-records",
                (Consumer, All, Hard),
                "it skipped from offset"
            ),
        ],
    );
    add!(
        matrix,
        static_consumer_bounce_with_eager_assignment,
        pairs([Static, Dynamic], bounces),
        [(
            "drops-instance-id",
            (Static, Rolling),
            "restarts of static members caused"
        )],
    );
    add!(
        matrix,
        static_consumer_persisted_after_rejoin,
        pairs(protocols, bounces),
        [(
            "stops-on-failover",
            (Consumer, All),
            "it shut down without a signal"
        )],
        outage = |_| (),
    );
    add!(
        matrix,
        fencing_static_consumer,
        triples(protocols, [Stage::Stable, Stage::All], [1, 2]),
        protocols.map(|protocol| {
            (
                "drops-instance-id",
                (protocol, Stage::Stable, 1),
                "4 members for 3 instance ids",
            )
        }),
    );
    // Java's KIP-848 member may automatically commit records that its poll has yet to return, so a
    // kill can lose them.
    let failures = triples(protocols, [Manual, Automatic], shutdowns);
    add!(
        matrix,
        consumer_failure,
        failures
            .iter()
            .copied()
            .filter(|variant| *variant != (Consumer, Automatic, Hard)),
        [
            (
                "commits-ahead",
                (Classic, Manual, Clean),
                "beyond the position"
            ),
            (
                "does-not-commit",
                (Consumer, Automatic, Clean),
                "records were repeated"
            ),
        ],
    );
    add!(
        matrix,
        broker_failure,
        failures,
        [
            (
                "rejoins-on-failover",
                (Classic, Manual, Clean),
                "an unexpected rebalance"
            ),
            (
                "replays-on-failover",
                (Consumer, Automatic, Hard),
                "it went back from offset"
            ),
        ],
        outage = |(_, _, shutdown)| shutdown,
    );
    add!(
        matrix,
        group_consumption,
        protocols,
        [
            ("skips-records", Classic, "it skipped from offset"),
            ("does-not-commit", Consumer, "records were repeated"),
        ],
    );
    add!(
        matrix,
        valid_assignment,
        [
            (Classic, "RangeAssignor"),
            (Classic, "RoundRobinAssignor"),
            (Classic, "StickyAssignor"),
            (Classic, "CooperativeStickyAssignor"),
            (Consumer, "range"),
            (Consumer, "uniform"),
        ],
        [
            (
                "keeps-revoked",
                (Classic, "CooperativeStickyAssignor"),
                "had two owners"
            ),
            ("keeps-revoked", (Consumer, "uniform"), "had two owners"),
        ],
    );
}

fn add_share_scenarios(matrix: &mut Matrix) {
    const LOST: &str = "records were lost";
    let shutdowns = [Clean, Hard];
    add!(
        matrix,
        share_single_topic_partition,
        [()],
        [(
            "does-not-acknowledge",
            (),
            "the brokers confirmed 0 acknowledgements"
        )],
    );
    add!(
        matrix,
        share_multiple_partitions,
        [()],
        [("skips-records", (), LOST)]
    );
    add!(
        matrix,
        share_broker_rolling_bounce,
        shutdowns,
        [("skips-on-failover", Clean, LOST)],
        outage = identity,
    );
    add!(
        matrix,
        share_broker_failure,
        pairs(shutdowns, [1, 2]),
        [("skips-on-failover", (Hard, 1), LOST)],
        outage = |(shutdown, _)| shutdown,
    );
    add!(
        matrix,
        share_consumer_bounce,
        pairs([Rolling, All], shutdowns),
        [("accepts-early", (Rolling, Clean), LOST)],
    );
    add!(
        matrix,
        share_consumer_failure,
        pairs(shutdowns, [1, 2]),
        [("accepts-early", (Hard, 1), LOST)],
    );
}

fn add_transaction_scenarios(matrix: &mut Matrix) {
    let variants = triples([Clean, Hard], [Metadata, GroupId], [Ordered, Unordered]);
    add!(
        matrix,
        transactions_with_copier_bounce,
        variants.clone(),
        [
            (
                "skips-records",
                (Hard, Metadata, Unordered),
                "records were lost"
            ),
            (
                "commits-instead-of-aborting",
                (Clean, GroupId, Unordered),
                "a record was repeated"
            ),
            (
                "reverses-records",
                (Clean, Metadata, Ordered),
                "out of order"
            ),
        ],
    );
    add!(
        matrix,
        transactions_with_broker_bounce,
        variants,
        [],
        outage = |(shutdown, ..)| shutdown,
    );
}

fn add_replication_scenario(matrix: &mut Matrix) {
    let targets = [Target::Leader, Target::Controller];
    let failures = [Failure::Shutdown, Failure::Bounce];
    let mut variants = Vec::new();
    for (target, failure, shutdown) in triples(targets, failures, [Clean, Hard]) {
        variants.push((target, failure, shutdown, Writes::Idempotent));
        variants.push((target, failure, shutdown, Writes::Plain));
    }
    let broken = |writes| (Target::Leader, Failure::Shutdown, Clean, writes);
    add!(
        matrix,
        replication_with_broker_failure,
        variants,
        [
            (
                "acknowledges-unsent",
                broken(Writes::Plain),
                "an acknowledged record was lost"
            ),
            (
                "sends-twice",
                broken(Writes::Idempotent),
                "a record was repeated"
            ),
        ],
        outage = |(target, failure, shutdown, _)| (target, failure, shutdown),
    );
}

impl Matrix {
    fn add<V: Copy + Debug + Send + Sync + 'static>(
        &mut self,
        name: &str,
        scenario: fn(&Run, V) -> Result<()>,
        variants: impl IntoIterator<Item = V>,
        broken: impl IntoIterator<Item = Broken<V>>,
        outage: fn(V) -> Option<String>,
    ) {
        let path = |variant| {
            let path = format!("{name}::{}", label(variant));
            path.trim_end_matches(':').to_owned()
        };
        let outage = |variant| outage(variant).map(|outage| format!("{name} {outage}"));
        for variant in variants {
            for client in [Client::Ours, Client::Java] {
                self.cases.push(Case {
                    name: format!("{}::{}", label(client), path(variant)),
                    client,
                    brokers: self.brokers,
                    outage: outage(variant),
                    test: Box::new(move |run| scenario(run, variant)),
                });
            }
        }
        for (fault, variant, expected) in broken {
            self.cases.push(Case {
                name: format!("broken::{}::{fault}", path(variant)),
                client: Client::Broken(fault),
                brokers: self.brokers,
                outage: outage(variant),
                test: Box::new(move |run| ensure_fails(scenario(run, variant), expected)),
            });
        }
    }
}

fn ensure_fails(result: Result<()>, expected: &str) -> Result<()> {
    let Err(error) = result else {
        bail!("the scenario passed");
    };
    let error = format!("{error:#}");
    ensure!(
        error.contains(expected),
        "expected {expected:?}, but: {error}"
    );
    Ok(())
}

/// Turns `(Classic, Rolling)` into `classic_rolling`.
fn label(value: impl Debug) -> String {
    let text = format!("{value:?}").to_lowercase();
    text.replace(['(', ')', '"'], "").replace(", ", "_")
}

fn pairs<A: Copy, B: Copy>(first: [A; 2], second: [B; 2]) -> Vec<(A, B)> {
    first.map(|a| second.map(|b| (a, b))).concat()
}

fn triples<A: Copy, B: Copy, C: Copy>(
    first: [A; 2],
    second: [B; 2],
    third: [C; 2],
) -> Vec<(A, B, C)> {
    let pairs = pairs(first, second).into_iter();
    pairs.flat_map(|(a, b)| third.map(|c| (a, b, c))).collect()
}
