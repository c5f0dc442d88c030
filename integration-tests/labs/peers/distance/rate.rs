//! The steady rate of a run whose records arrive in bursts.

use std::f64::consts::TAU;

/// The part of a run in which fetch sizes grow, buffers fill and Java compiles.
const WARM_UP: f64 = 1.0 / 3.0;

/// The growth per second after the warm-up, from pairs of seconds and a running total; `None` if
/// they span no time.
///
/// A plain average over three bursts would change by a third if an edge of the interval moved past
/// one. So the weights fall to zero at both edges (a Hann window), which keeps that error within
/// 3 % from two bursts on.
pub(super) fn steady(samples: &[(f64, u64)]) -> Option<f64> {
    let (first, last) = (samples.first()?.0, samples.last()?.0);
    let begin = first + WARM_UP * (last - first);
    let length = last - begin;
    let steps = samples.iter().zip(&samples[1..]);
    let weighted = steps.map(|((_, before), (time, total))| {
        let phase = (time - begin).max(0.0) / length;
        (1.0 - (TAU * phase).cos()) * total.saturating_sub(*before) as f64
    });
    (length > 0.0).then(|| weighted.sum::<f64>() / length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_does_not_depend_on_the_number_of_bursts() {
        for bursts in 3..50 {
            let samples = (0..=bursts).map(|burst| (7.0 + 0.3 * burst as f64, 300 * burst));
            let rate = steady(&Vec::from_iter(samples)).unwrap();
            assert!((970.0..1030.0).contains(&rate), "{bursts}: {rate}");
        }
    }

    #[test]
    fn a_pause_counts_only_after_the_warm_up() {
        let with_pause_at = |pause: u64| {
            let total = |time: u64| 100 * (time - time.saturating_sub(pause).min(20));
            let samples = (0..=90).map(|time| (time as f64, total(time)));
            steady(&Vec::from_iter(samples)).unwrap()
        };
        assert_eq!(with_pause_at(5).round(), 100.0);
        assert!(with_pause_at(50) < 70.0);
    }

    #[test]
    fn fewer_than_two_samples_have_no_rate() {
        assert_eq!([steady(&[]), steady(&[(1.0, 5)])], [None; 2]);
    }
}
