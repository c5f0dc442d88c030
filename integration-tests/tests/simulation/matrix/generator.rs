//! Chooses few scenarios that together contain every pair of values, or every triple that includes
//! the API.

use std::ops::Range;
use std::sync::LazyLock;

use super::axes::{
    AXES, Api, LastResort, Load, Scenario, Subscription, TROUBLES, Topic, expensive, rules,
};
use super::scenario::{Values, not, of};
use super::space::{API, Choice, Pairs, Seeded, Space, all_pairs, is_between, pairs_of};

fn has_expensive(one: Choice, other: Choice) -> bool {
    static EXPENSIVE: LazyLock<[Values; 2]> = LazyLock::new(expensive);
    [one, other].iter().any(|(axis, value)| {
        EXPENSIVE
            .iter()
            .any(|values| values.axis == *axis && values.contains(*value))
    })
}

/// Routes whose handlers are not those of `run`. They get scenarios of their own, so that the
/// others cover the plain entry points.
fn has_route_kind(one: Choice, other: Choice) -> bool {
    static PAIR: LazyLock<[Values; 3]> = LazyLock::new(|| {
        [
            not([Api::Run]),
            not([Subscription::Names, Subscription::Pattern]),
            of([LastResort::RetryRoute]),
        ]
    });
    let [api, routes, retries] = PAIR.map(|values| {
        [one, other]
            .iter()
            .any(|(axis, value)| values.axis == *axis && values.contains(*value))
    });
    api && (routes || retries)
}

/// The number of axes before each later group of them. A group gets scenarios of its own, so that
/// adding one changes no other scenario.
const MAIN_AXES: usize = 23;
const EARLIER_AXES: usize = 26;
const AXES_BEFORE_ACTORS: usize = 30;
const AXES_BEFORE_GIVING_UP: usize = 31;
const AXES_BEFORE_WHOLE_BATCHES: usize = 32;

/// The groups after the earlier axes.
const LATER_GROUPS: [Range<usize>; 4] = [
    EARLIER_AXES..AXES_BEFORE_ACTORS,
    AXES_BEFORE_ACTORS..AXES_BEFORE_GIVING_UP,
    AXES_BEFORE_GIVING_UP..AXES_BEFORE_WHOLE_BATCHES,
    AXES_BEFORE_WHOLE_BATCHES..AXES.len(),
];

fn has_axis_from(first: usize) -> impl Fn(Choice, Choice) -> bool + Copy {
    move |one, other| {
        [one, other]
            .iter()
            .any(|(axis, value)| *axis >= first && *value > 0)
    }
}

fn space(is_excluded: fn(Choice, Choice) -> bool) -> Space {
    space_of(AXES.len(), is_excluded)
}

/// Gives the rows the defaults of the axes that they lack.
fn padded(mut rows: Vec<Seeded>) -> Vec<Seeded> {
    rows.iter_mut()
        .for_each(|(row, _)| row.resize(AXES.len(), 0));
    rows
}

fn space_of(axes: usize, is_excluded: fn(Choice, Choice) -> bool) -> Space {
    let mut space = Space::new(&AXES[..axes], &rules(), is_excluded);
    space.restricted = vec![of([Topic::None]).axis, of([Load::Light]).axis, API];
    space.troubles = &TROUBLES;
    space
}

pub(super) fn pairs() -> Vec<Scenario> {
    let mut rows = space_of(MAIN_AXES, |one, other| {
        has_expensive(one, other) || has_route_kind(one, other)
    })
    .pairs(|_, _| true);
    rows.extend(space_of(MAIN_AXES, has_expensive).pairs(has_route_kind));
    rows.extend(space_of(EARLIER_AXES, has_expensive).pairs(has_axis_from(MAIN_AXES)));
    let mut rows = padded(rows);
    // Some pairs need a kind of route as their third value, such as a pattern route with an output
    // topic that is missing.
    for axes in [
        EARLIER_AXES,
        AXES_BEFORE_ACTORS,
        AXES_BEFORE_GIVING_UP,
        AXES_BEFORE_WHOLE_BATCHES,
        AXES.len(),
    ] {
        let rest = space_of(axes, has_expensive).pairs(|one, other| {
            !rows
                .iter()
                .any(|(row, _)| (row[one.0], row[other.0]) == (one.1, other.1))
        });
        rows.extend(padded(rest));
    }
    Scenario::all(rows)
}

pub(super) fn expensive_pairs() -> Vec<Scenario> {
    let mut rows = padded(space_of(EARLIER_AXES, |_, _| false).pairs(has_expensive));
    for group in LATER_GROUPS {
        let is_wanted =
            |one, other| has_expensive(one, other) && has_axis_from(group.start)(one, other);
        rows.extend(padded(space_of(group.end, |_, _| false).pairs(is_wanted)));
    }
    Scenario::all(rows)
}

pub(super) fn triples() -> Vec<Scenario> {
    let mut rows = padded(space_of(EARLIER_AXES, has_expensive).triples(API..API + 1, |_, _| true));
    for group in LATER_GROUPS {
        let space = space_of(group.end, has_expensive);
        rows.extend(padded(
            space.triples(API..API + 1, has_axis_from(group.start)),
        ));
    }
    Scenario::all(rows)
}

/// A scenario for each seed.
pub(super) fn random(seeds: Range<u64>) -> Vec<Scenario> {
    let space = space(has_expensive);
    Scenario::all(seeds.map(|seed| space.random(seed)))
}

/// Each refused pair, with the defaults of the other axes, and the reason that the start must give.
pub(super) fn refused() -> Vec<(Scenario, &'static str)> {
    let mut scenarios = Vec::new();
    for rule in rules() {
        let Some(reason) = rule.refusal else { continue };
        for (one, other) in all_pairs(AXES).filter(|(one, other)| is_between(&rule, *one, *other)) {
            let mut row = vec![0; AXES.len()];
            (row[one.0], row[other.0]) = (one.1, other.1);
            scenarios.push((Scenario::from_row(&row, 0), reason));
        }
    }
    scenarios
}

#[test]
fn the_scenarios_contain_every_pair_that_a_random_one_has_and_break_no_rule() {
    let (rules, rows): (_, Vec<_>) = (rules(), pairs().iter().map(Scenario::row).collect());
    assert!(
        rows.iter()
            .all(|row| !rules.iter().any(|rule| rule.forbids(row)))
    );
    let covered = Pairs::of(AXES, |one, other| {
        rows.iter()
            .any(|row| (row[one.0], row[other.0]) == (one.1, other.1))
    });
    for scenario in random(0..2_000) {
        let row = scenario.row();
        let missing = pairs_of(&row).find(|(one, other)| !covered.has(*one, *other));
        assert_eq!(missing, None, "{scenario}");
    }
}
