//! Tests with many cases, such as every error code or 300 seeds. `cargo test` runs a sample of
//! them, and `cargo test -- --ignored exhaustive` runs them all.

use std::cell::Cell;

/// Declares the tests `NAME::sample` and `NAME::exhaustive` for the function `NAME`, which takes a
/// [`&Sweep`](Sweep). `sweep!(long, NAME)` omits the sample, for a sweep whose single case is
/// already [long](crate::long_test).
#[doc(hidden)]
#[macro_export]
macro_rules! sweep {
    (long, $name:ident) => {
        $crate::long_test!($name, &$crate::Sweep::exhaustive());
    };
    ($name:ident) => {
        mod $name {
            #[test]
            fn sample() {
                super::$name(&$crate::Sweep::sample());
            }

            #[test]
            #[ignore = "all cases; see CONTRIBUTING.md"]
            fn exhaustive() {
                super::$name(&$crate::Sweep::exhaustive());
            }
        }
    };
}

/// Declares the test `NAME::long_test` for a function whose scenario takes about a second or more,
/// and cannot be made smaller.
#[doc(hidden)]
#[macro_export]
macro_rules! long_test {
    ($name:ident $(, $argument:expr)?) => {
        mod $name {
            #[test]
            #[ignore = ".ci/run runs it"]
            fn long_test() {
                super::$name($($argument)?);
            }
        }
    };
}

/// Selects the cases of a test.
#[derive(Debug)]
pub struct Sweep(Extent);

#[derive(Debug)]
enum Extent {
    /// With the number of selections so far.
    Sample(Cell<usize>),
    Exhaustive,
}

impl Sweep {
    /// Selects some cases, and the same ones in every run.
    pub const fn sample() -> Self {
        Self(Extent::Sample(Cell::new(0)))
    }

    /// Selects all cases.
    pub const fn exhaustive() -> Self {
        Self(Extent::Exhaustive)
    }

    /// Returns all `cases`, or for a sample one in every `step`, and at least one.
    ///
    /// Each call begins one case later than the previous one. A sampled inner loop therefore has
    /// other values in each round of the outer loop.
    pub fn one_in<T>(&self, step: usize, cases: impl IntoIterator<Item = T>) -> Vec<T> {
        let cases = Vec::from_iter(cases);
        assert!(!cases.is_empty(), "a sweep needs a case");
        let Extent::Sample(calls) = &self.0 else {
            return cases;
        };
        let first = calls.replace(calls.get() + 1) % step.min(cases.len());
        cases.into_iter().skip(first).step_by(step).collect()
    }

    /// Returns all `cases`, or for a sample one of them, as [`one_in`](Self::one_in) selects it.
    pub fn one_of<T>(&self, cases: impl IntoIterator<Item = T>) -> Vec<T> {
        self.one_in(usize::MAX, cases)
    }

    /// Chooses a size, such as a number of partitions or of rounds.
    pub fn size<T>(&self, sample: T, exhaustive: T) -> T {
        match self.0 {
            Extent::Sample(_) => sample,
            Extent::Exhaustive => exhaustive,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successive_samples_select_each_case_in_turn() {
        let sweep = Sweep::sample();
        let samples = [(); 4].map(|()| sweep.one_in(3, 0..6));
        assert_eq!(samples, [[0, 3], [1, 4], [2, 5], [0, 3]]);
        assert_eq!([(); 3].map(|()| sweep.one_of(0..2)), [[0], [1], [0]]);
        assert_eq!(sweep.size(1, 2), 1);
    }

    #[test]
    fn a_full_sweep_omits_nothing() {
        let sweep = Sweep::exhaustive();
        assert_eq!(sweep.one_in(3, 0..4), [0, 1, 2, 3]);
        assert_eq!(sweep.one_of(0..2), [0, 1]);
        assert_eq!(sweep.size(1, 2), 2);
    }
}
