//! Compares the service's effects with the clients' requests, and checks that its resource use
//! stays flat.

use std::collections::{BTreeMap, BTreeSet};

use integration_tests::lab::{Target, median_by};

use super::clients::{Order, Requests, Sent};
use super::instance::Usage;
use crate::soak::brokers::ROUND_TRIP;

/// The allowed growth of the memory, in KiB. The allocator keeps the pages of the largest backlog
/// so far.
const MEMORY: u64 = 2 * 1024;
/// The allowed growth of the descriptors. The number of connections depends on where the leaders
/// are.
const DESCRIPTORS: u64 = 4;

/// What `psql` and the Java consumer read at the end.
pub(super) struct Effects {
    pub(super) rows: Vec<Order>,
    pub(super) invoices: Vec<Order>,
    pub(super) dead_letters: Vec<Order>,
}

/// An unacknowledged order may have both a row and an invoice, or neither.
pub(super) fn judge_orders(requests: &Requests, effects: &Effects) -> Vec<Target> {
    let Requests { good, conflicting } = requests;
    let mut rows: BTreeMap<&Order, usize> = BTreeMap::new();
    for row in &effects.rows {
        *rows.entry(row).or_default() += 1;
    }
    let mut invoices = BTreeSet::new();
    let repeated = Vec::from_iter(effects.invoices.iter().filter(|one| !invoices.insert(*one)));
    let letters = BTreeSet::from_iter(&effects.dead_letters);
    let (orders, conflicts) = (
        acknowledged(good).count(),
        acknowledged(conflicting).count(),
    );
    let fastest = good.values().flatten().min().copied().unwrap_or_default();
    vec![
        Target {
            // A service that acknowledges nothing would meet the rules below.
            is_met: 2 * orders > good.len() && conflicts > 0,
            description: format!(
                "{orders} of {} good orders and {conflicts} conflicting ones were acknowledged; \
                 there are {} rows, {} invoices and {} dead letters",
                good.len(),
                effects.rows.len(),
                effects.invoices.len(),
                effects.dead_letters.len()
            ),
        },
        Target {
            is_met: fastest >= ROUND_TRIP,
            description: format!(
                "the fastest acknowledgement took {fastest:.1?}, at a round trip of {ROUND_TRIP:?}"
            ),
        },
        none(
            "acknowledged orders without exactly one row",
            acknowledged(good).filter(|order| rows.get(order) != Some(&1)),
        ),
        none(
            "rows that are no good order",
            effects.rows.iter().filter(|row| !good.contains_key(row)),
        ),
        none(
            "acknowledged orders or rows without an invoice",
            acknowledged(good)
                .chain(&effects.rows)
                .filter(|order| !invoices.contains(order)),
        ),
        none("repeated invoices", repeated.into_iter()),
        none(
            "invoices without a row",
            effects
                .invoices
                .iter()
                .filter(|invoice| !rows.contains_key(invoice)),
        ),
        none(
            "good or unknown orders among the dead letters",
            effects
                .dead_letters
                .iter()
                .filter(|letter| !conflicting.contains_key(letter)),
        ),
        none(
            "conflicting orders without a dead letter",
            acknowledged(conflicting).filter(|order| !letters.contains(order)),
        ),
    ]
}

fn acknowledged(sent: &Sent) -> impl Iterator<Item = &Order> {
    sent.iter()
        .filter_map(|(order, time)| time.and(Some(order)))
}

/// Requires that there are no such orders.
fn none<'a>(what: &str, orders: impl Iterator<Item = &'a Order>) -> Target {
    let orders = BTreeSet::from_iter(orders);
    Target {
        is_met: orders.is_empty(),
        description: match orders.first() {
            None => format!("0 {what}"),
            Some(first) => format!("{} {what}, such as {first:?}", orders.len()),
        },
    }
}

/// Compares the medians of the last two thirds, so that neither the warm-up nor one outage decides.
pub(super) fn judge_usage(samples: &[Usage]) -> Vec<Target> {
    let (rest, last) = samples.split_at(samples.len() - samples.len() / 3);
    let middle = &rest[rest.len() - last.len()..];
    let [first, .., end] = last else {
        return vec![Target {
            is_met: false,
            description: format!("{} samples are too few", samples.len()),
        }];
    };
    let flat = |name: &str, metric: fn(&Usage) -> u64, more: u64| {
        let [before, after] =
            [middle, last].map(|part| median_by(part.iter().map(metric), Ord::cmp));
        Target {
            is_met: after <= before + more,
            description: format!(
                "{name}: a median of {after} after {before}, {more} more is allowed"
            ),
        }
    };
    let orders = end.succeeded.saturating_sub(first.succeeded);
    vec![
        flat("memory, KiB", |usage| usage.memory, MEMORY),
        flat("descriptors", |usage| usage.descriptors, DESCRIPTORS),
        // A stalled instance is flat too.
        Target {
            is_met: orders > 0,
            description: format!("{orders} orders in the last third"),
        },
        Target {
            is_met: end.retries > 0,
            description: format!("{} retries of failed handler calls", end.retries),
        },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(id: &str, cents: i64) -> Order {
        Order {
            id: id.into(),
            customer: "alice".into(),
            cents,
        }
    }

    fn missed(targets: Vec<Target>) -> String {
        let missed = targets.into_iter().filter(|target| !target.is_met);
        missed.map(|target| target.description).collect()
    }

    /// Judges a correct run after `change` has modified it. The order `c` is not acknowledged.
    fn orders(change: fn(&mut Requests, &mut Effects)) -> String {
        let (a, b, time) = (order("a", 1), order("b", 1), Some(ROUND_TRIP));
        let mut requests = Requests {
            good: [(a.clone(), time), (b.clone(), time), (order("c", 1), None)].into(),
            conflicting: [(order("a", 2), time)].into(),
        };
        let mut effects = Effects {
            rows: vec![a.clone(), b.clone()],
            invoices: vec![a, b],
            dead_letters: vec![order("a", 2)],
        };
        change(&mut requests, &mut effects);
        missed(judge_orders(&requests, &effects))
    }

    #[test]
    fn each_missing_or_wrong_effect_is_detected() {
        assert_eq!(orders(|_, _| ()), "");
        let detects = |rule, change| assert!(orders(change).contains(rule), "{rule}");
        detects("one row", |_, found| found.rows.truncate(1));
        detects("one row", |_, found| found.rows.push(order("a", 1)));
        detects("no good order", |_, found| found.rows[0].cents = 2);
        detects("an invoice", |_, found| found.invoices.truncate(1));
        detects("repeated", |_, found| found.invoices.push(order("a", 1)));
        detects("an invoice", |_, found| found.rows.push(order("c", 1)));
        detects("without a row", |_, found| found.invoices[0].cents = 2);
        detects("among", |_, found| found.dead_letters.push(order("c", 1)));
        detects("a dead letter", |_, found| found.dead_letters.clear());
        detects("0 of 0", |sent, _| sent.good.clear());
        detects("fastest", |sent, _| {
            sent.good.insert(order("a", 1), Some(ROUND_TRIP / 2));
        });
    }

    #[test]
    fn leaks_and_stalls_are_detected_but_a_peak_is_flat() {
        let judge = |change: fn(u64, &mut Usage)| {
            let samples = (0..720).map(|index| {
                let mut usage = Usage {
                    memory: 9_000,
                    descriptors: 40,
                    succeeded: index,
                    retries: index,
                };
                change(index, &mut usage);
                usage
            });
            missed(judge_usage(&Vec::from_iter(samples)))
        };
        assert_eq!(judge(|at, usage| usage.memory *= 1 + at / 700), "");
        assert!(judge(|at, usage| usage.memory += 10 * at).contains("memory"));
        assert!(judge(|at, usage| usage.descriptors += at / 36).contains("descriptors"));
        assert!(judge(|at, usage| usage.succeeded = at.min(400)).contains("0 orders"));
        assert!(judge(|_, usage| usage.retries = 0).contains("0 retries"));
        assert!(missed(judge_usage(&[])).contains("too few"));
    }
}
