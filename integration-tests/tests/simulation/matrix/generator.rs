//! Chooses few scenarios that together contain every pair of values, or every triple that includes the API.
//!
//! The choice is greedy: a scenario begins with a pair that is still missing, and each further axis takes the value that adds the most
//! missing pairs. An axis that can add none keeps its default. A scenario has at most two troubles, because more would hide each other.

use std::ops::Range;
use std::sync::LazyLock;

use super::axes::{AXES, Load, Scenario, TROUBLES, Topic, expensive, rules};
use super::scenario::{Rule, Values, of};

/// The index of an axis, and of one of its values.
type Choice = (usize, usize);

/// A scenario whose axes are not all chosen yet.
type Draft = Vec<Option<usize>>;

const API: usize = 0;

/// No axis has more values.
const WIDTH: usize = 16;

/// A set of pairs of values.
struct Pairs(Vec<bool>);

impl Pairs {
    fn of(contains: impl Fn(Choice, Choice) -> bool) -> Self {
        let mut pairs = Self(vec![false; (AXES.len() * WIDTH).pow(2)]);
        for (one, other) in all_pairs().filter(|(one, other)| contains(*one, *other)) {
            pairs.set(one, other, true);
        }
        pairs
    }

    const fn index(one: Choice, other: Choice) -> usize {
        (one.0 * WIDTH + one.1) * AXES.len() * WIDTH + other.0 * WIDTH + other.1
    }

    fn set(&mut self, one: Choice, other: Choice, is_member: bool) {
        self.0[Self::index(one, other)] = is_member;
        self.0[Self::index(other, one)] = is_member;
    }

    /// How many pairs `choice` forms with the values of `draft`.
    fn count(&self, draft: &Draft, choice: Choice) -> usize {
        let mut count = 0;
        for (axis, value) in draft.iter().enumerate() {
            if let Some(value) = *value {
                count += usize::from(self.0[Self::index(choice, (axis, value))]);
            }
        }
        count
    }
}

fn choices(axis: usize) -> impl Iterator<Item = Choice> + Clone {
    assert!(AXES[axis].values.len() <= WIDTH);
    (0..AXES[axis].values.len()).map(move |value| (axis, value))
}

fn all_pairs() -> impl Iterator<Item = (Choice, Choice)> {
    let from = |axis| (axis..AXES.len()).flat_map(choices);
    from(0).flat_map(move |one| from(one.0 + 1).map(move |other| (one, other)))
}

fn is_between(rule: &Rule, one: Choice, other: Choice) -> bool {
    let has = |(axis, value): Choice| {
        (rule.sides.iter()).any(|side| side.axis == axis && side.contains(value))
    };
    has(one) && has(other)
}

fn has_expensive(one: Choice, other: Choice) -> bool {
    static EXPENSIVE: LazyLock<[Values; 2]> = LazyLock::new(expensive);
    [one, other].iter().any(|(axis, value)| {
        EXPENSIVE
            .iter()
            .any(|values| values.axis == *axis && values.contains(*value))
    })
}

struct Space {
    forbidden: Pairs,
    /// The axes that other axes can leave without a value.
    restricted: [usize; 3],
}

impl Space {
    fn cheap() -> Self {
        Self::without(has_expensive)
    }

    fn without(is_excluded: fn(Choice, Choice) -> bool) -> Self {
        let rules = rules();
        let forbidden = Pairs::of(|one, other| {
            is_excluded(one, other) || rules.iter().any(|rule| is_between(rule, one, other))
        });
        let restricted = [of([Topic::None]).axis, of([Load::Light]).axis, API];
        Self {
            forbidden,
            restricted,
        }
    }

    /// Adds the choices, if the result can still be completed.
    fn with(&self, draft: &Draft, added: &[Choice]) -> Option<Draft> {
        let mut draft = draft.clone();
        for &(axis, value) in added {
            if draft[axis].is_some_and(|own| own != value)
                || self.forbidden.count(&draft, (axis, value)) > 0
            {
                return None;
            }
            draft[axis] = Some(value);
        }
        self.can_complete(&mut draft).then_some(draft)
    }

    fn can_complete(&self, draft: &mut Draft) -> bool {
        // A dead end must show before all other axes have been tried.
        let mut axes = self.restricted.into_iter().chain(0..draft.len());
        let Some(axis) = axes.find(|axis| draft[*axis].is_none()) else {
            return true;
        };
        for choice in choices(axis) {
            if self.forbidden.count(draft, choice) == 0 {
                draft[axis] = Some(choice.1);
                let is_possible = self.can_complete(draft);
                draft[axis] = None;
                if is_possible {
                    return true;
                }
            }
        }
        false
    }

    /// Gives each open axis the possible value with the highest score, and the first of those that tie.
    fn complete(
        &self,
        mut draft: Draft,
        mut score: impl FnMut(&Draft, Choice) -> usize,
    ) -> Vec<usize> {
        let mut open: Vec<_> = (0..AXES.len())
            .filter(|axis| draft[*axis].is_none())
            .collect();
        open.sort_by_key(|axis| std::cmp::Reverse(AXES[*axis].values.len()));
        for axis in open {
            let mut ranked: Vec<_> = choices(axis).collect();
            ranked.sort_by_cached_key(|choice| std::cmp::Reverse(score(&draft, *choice)));
            draft = (ranked
                .iter()
                .find_map(|choice| self.with(&draft, &[*choice])))
            .unwrap();
        }
        draft.into_iter().flatten().collect()
    }

    /// Scenarios that extend `base`, and contain every wanted pair that can.
    fn cover(&self, base: &Draft, is_wanted: fn(Choice, Choice) -> bool) -> Vec<Scenario> {
        let (mut scenarios, mut missing) = (Vec::new(), Pairs::of(is_wanted));
        let mut pairs: Vec<_> = all_pairs().collect();
        // The pairs of the longest axes set the number of scenarios, and the others fit in beside them.
        fastrand::Rng::with_seed(base[API].unwrap_or(WIDTH) as u64).shuffle(&mut pairs);
        pairs.sort_by_key(|(one, other)| {
            std::cmp::Reverse(AXES[one.0].values.len() * AXES[other.0].values.len())
        });
        for (one, other) in pairs {
            if missing.0[Pairs::index(one, other)]
                && let Some(draft) = self.with(base, &[one, other])
            {
                let score = |draft: &Draft, choice| match is_third_trouble(draft, choice) {
                    true => 0,
                    false => 1 + missing.count(draft, choice),
                };
                let row = self.complete(draft, score);
                for (one, other) in pairs_of(&row) {
                    missing.set(one, other, false);
                }
                scenarios.push(Scenario::from_row(&row, scenarios.len() as u64));
            }
        }
        scenarios
    }
}

fn is_third_trouble(draft: &Draft, (axis, value): Choice) -> bool {
    let is_trouble = |axis: usize, value| value > Some(0) && TROUBLES.contains(&AXES[axis].name);
    let others = (draft.iter().enumerate()).filter(|(axis, value)| is_trouble(*axis, **value));
    is_trouble(axis, Some(value)) && others.count() >= 2
}

fn pairs_of(row: &[usize]) -> impl Iterator<Item = (Choice, Choice)> {
    let from = |axis| row.iter().copied().enumerate().skip(axis);
    from(0).flat_map(move |one| from(one.0 + 1).map(move |other| (one, other)))
}

fn empty() -> Draft {
    vec![None; AXES.len()]
}

pub(super) fn pairs() -> Vec<Scenario> {
    Space::cheap().cover(&empty(), |_, _| true)
}

pub(super) fn expensive_pairs() -> Vec<Scenario> {
    Space::without(|_, _| false).cover(&empty(), has_expensive)
}

pub(super) fn triples() -> Vec<Scenario> {
    let space = Space::cheap();
    let bases = choices(API).map(|api| space.with(&empty(), &[api]).unwrap());
    bases
        .flat_map(|base| space.cover(&base, |_, _| true))
        .collect()
}

/// A scenario for each seed. An axis other than the API keeps its default in a third of them, besides drawing it.
pub(super) fn random(seeds: Range<u64>) -> Vec<Scenario> {
    let space = Space::cheap();
    let draw = |seed| {
        let mut random = fastrand::Rng::with_seed(seed);
        let row = space.complete(empty(), |_, (axis, value)| {
            match axis != API && value == 0 && random.u8(..3) == 0 {
                true => usize::MAX,
                false => random.usize(..usize::MAX),
            }
        });
        Scenario::from_row(&row, seed)
    };
    seeds.map(draw).collect()
}

/// Each refused pair, with the defaults of the other axes, and the reason that the start must give.
pub(super) fn refused() -> Vec<(Scenario, &'static str)> {
    let mut scenarios = Vec::new();
    for rule in rules() {
        let Some(reason) = rule.refusal else { continue };
        for (one, other) in all_pairs().filter(|(one, other)| is_between(&rule, *one, *other)) {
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
    let covered = Pairs::of(|one, other| {
        rows.iter()
            .any(|row| (row[one.0], row[other.0]) == (one.1, other.1))
    });
    for scenario in random(0..2_000) {
        let row = scenario.row();
        let missing = pairs_of(&row).find(|(one, other)| !covered.0[Pairs::index(*one, *other)]);
        assert_eq!(missing, None, "{scenario}");
    }
}
