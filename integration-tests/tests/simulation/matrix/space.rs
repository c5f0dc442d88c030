//! Covers the pairs of values of any set of axes with few rows.
//!
//! The choice is greedy: a scenario begins with a pair that is still missing, and each further axis
//! takes the value that adds the most missing pairs. An axis that can add none keeps its default. A
//! scenario has at most two troubles, because more would hide each other.

use std::ops::Range;

use super::scenario::{Axis, Rule};

/// The index of an axis, and of one of its values.
pub(super) type Choice = (usize, usize);

/// A scenario whose axes are not all chosen yet.
type Draft = Vec<Option<usize>>;

/// The index of a value for each axis, and a seed.
pub(super) type Seeded = (Vec<usize>, u64);
type Axes = &'static [Axis];

/// The first axis.
pub(super) const API: usize = 0;
const MOST_AXES: usize = 33;

/// No axis has more values.
const WIDTH: usize = 20;

/// A set of pairs of values.
pub(super) struct Pairs(Vec<bool>);

impl Pairs {
    pub(super) fn of(axes: Axes, contains: impl Fn(Choice, Choice) -> bool) -> Self {
        let mut pairs = Self(vec![false; (MOST_AXES * WIDTH).pow(2)]);
        for (one, other) in all_pairs(axes).filter(|(one, other)| contains(*one, *other)) {
            pairs.set(one, other, true);
        }
        pairs
    }

    const fn index(one: Choice, other: Choice) -> usize {
        (one.0 * WIDTH + one.1) * MOST_AXES * WIDTH + other.0 * WIDTH + other.1
    }

    pub(super) fn has(&self, one: Choice, other: Choice) -> bool {
        self.0[Self::index(one, other)]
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

fn choices(axes: Axes, axis: usize) -> impl Iterator<Item = Choice> + Clone {
    assert!(axis < MOST_AXES && axes[axis].values.len() <= WIDTH);
    (0..axes[axis].values.len()).map(move |value| (axis, value))
}

pub(super) fn all_pairs(axes: Axes) -> impl Iterator<Item = (Choice, Choice)> {
    let from = move |axis| (axis..axes.len()).flat_map(move |axis| choices(axes, axis));
    from(0).flat_map(move |one| from(one.0 + 1).map(move |other| (one, other)))
}

pub(super) fn is_between(rule: &Rule, one: Choice, other: Choice) -> bool {
    let has = |(axis, value): Choice| {
        (rule.sides.iter()).any(|side| side.axis == axis && side.contains(value))
    };
    has(one) && has(other)
}

pub(super) struct Space {
    axes: Axes,
    /// The names of the axes of which a row has at most two.
    pub(super) troubles: &'static [&'static str],
    forbidden: Pairs,
    /// The axes that other axes can leave without a value.
    pub(super) restricted: Vec<usize>,
}

impl Space {
    pub(super) fn new(axes: Axes, rules: &[Rule], is_excluded: fn(Choice, Choice) -> bool) -> Self {
        let forbidden = Pairs::of(axes, |one, other| {
            is_excluded(one, other) || rules.iter().any(|rule| is_between(rule, one, other))
        });
        Self {
            axes,
            forbidden,
            restricted: Vec::new(),
            troubles: &[],
        }
    }

    pub(super) fn pairs(&self, is_wanted: impl Fn(Choice, Choice) -> bool) -> Vec<Seeded> {
        self.cover(&self.empty(), is_wanted)
    }

    /// Every triple of a wanted pair and one of these axes.
    pub(super) fn triples(
        &self,
        axes: Range<usize>,
        is_wanted: impl Fn(Choice, Choice) -> bool,
    ) -> Vec<Seeded> {
        let bases = axes
            .flat_map(|axis| choices(self.axes, axis))
            .filter_map(|choice| self.with(&self.empty(), &[choice]));
        bases
            .flat_map(|base| self.cover(&base, &is_wanted))
            .collect()
    }

    /// An axis other than the API keeps its default in a third of the rows, besides drawing it.
    pub(super) fn random(&self, seed: u64) -> Seeded {
        let mut random = fastrand::Rng::with_seed(seed);
        let row = self.complete(self.empty(), |_, (axis, value)| {
            match axis != API && value == 0 && random.u8(..3) == 0 {
                true => usize::MAX,
                false => random.usize(..usize::MAX),
            }
        });
        (row, seed)
    }

    fn empty(&self) -> Draft {
        vec![None; self.axes.len()]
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
        self.can_complete(&mut self.with_forced(&draft)?)
            .then_some(draft)
    }

    /// Fills in the axes that have one value left, and fails if one has none. The search would
    /// notice that only after trying all combinations of the earlier axes.
    fn with_forced(&self, draft: &Draft) -> Option<Draft> {
        let mut draft = draft.clone();
        for axis in (0..draft.len()).rev() {
            if draft[axis].is_none() {
                let mut left = choices(self.axes, axis)
                    .filter(|choice| self.forbidden.count(&draft, *choice) == 0);
                let first = left.next()?;
                draft[axis] = left.next().is_none().then_some(first.1);
            }
        }
        Some(draft)
    }

    fn can_complete(&self, draft: &mut Draft) -> bool {
        // A dead end must show before all other axes have been tried.
        let mut axes = self.restricted.iter().copied().chain(0..draft.len());
        let Some(axis) = axes.find(|axis| draft[*axis].is_none()) else {
            return true;
        };
        for choice in choices(self.axes, axis) {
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

    /// Gives each open axis the possible value with the highest score, and the first of those that
    /// tie.
    fn complete(
        &self,
        mut draft: Draft,
        mut score: impl FnMut(&Draft, Choice) -> usize,
    ) -> Vec<usize> {
        let mut open: Vec<_> = (0..self.axes.len())
            .filter(|axis| draft[*axis].is_none())
            .collect();
        open.sort_by_key(|axis| std::cmp::Reverse(self.axes[*axis].values.len()));
        for axis in open {
            let mut ranked: Vec<_> = choices(self.axes, axis).collect();
            ranked.sort_by_cached_key(|choice| std::cmp::Reverse(score(&draft, *choice)));
            draft = (ranked
                .iter()
                .find_map(|choice| self.with(&draft, &[*choice])))
            .unwrap();
        }
        draft.into_iter().flatten().collect()
    }

    /// Scenarios that extend `base`, and contain every wanted pair that can.
    fn cover(&self, base: &Draft, is_wanted: impl Fn(Choice, Choice) -> bool) -> Vec<Seeded> {
        let (mut scenarios, mut missing) = (Vec::new(), Pairs::of(self.axes, is_wanted));
        let mut pairs: Vec<_> = all_pairs(self.axes).collect();
        // The pairs of the longest axes set the number of scenarios, and the others fit in beside
        // them.
        fastrand::Rng::with_seed(base[API].unwrap_or(WIDTH) as u64).shuffle(&mut pairs);
        pairs.sort_by_key(|(one, other)| {
            std::cmp::Reverse(self.axes[one.0].values.len() * self.axes[other.0].values.len())
        });
        for (one, other) in pairs {
            if missing.has(one, other)
                && let Some(draft) = self.with(base, &[one, other])
            {
                let score = |draft: &Draft, choice| match self.is_third_trouble(draft, choice) {
                    true => 0,
                    false => 1 + missing.count(draft, choice),
                };
                let row = self.complete(draft, score);
                for (one, other) in pairs_of(&row) {
                    missing.set(one, other, false);
                }
                scenarios.push((row, scenarios.len() as u64));
            }
        }
        scenarios
    }

    fn is_third_trouble(&self, draft: &Draft, (axis, value): Choice) -> bool {
        let is_trouble =
            |axis: usize, value| value > Some(0) && self.troubles.contains(&self.axes[axis].name);
        let others = (draft.iter().enumerate()).filter(|(axis, value)| is_trouble(*axis, **value));
        is_trouble(axis, Some(value)) && others.count() >= 2
    }
}

pub(super) fn pairs_of(row: &[usize]) -> impl Iterator<Item = (Choice, Choice)> {
    let from = |axis| row.iter().copied().enumerate().skip(axis);
    from(0).flat_map(move |one| from(one.0 + 1).map(move |other| (one, other)))
}
