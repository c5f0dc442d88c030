//! Models of published controllers, reduced to their rules for the limit. Times are in seconds.

use std::ops::Range;
use std::time::{Duration, Instant};

pub(in crate::tests) trait Controller {
    fn limit(&self) -> usize;

    /// `is_dropped` means a rejection or a timeout.
    fn ended(&mut self, _call: Range<Instant>, _running: usize, _is_dropped: bool) {}
}

pub(super) struct Fixed(pub(super) usize);

impl Controller for Fixed {
    fn limit(&self) -> usize {
        self.0
    }
}

/// A controller, and the unloaded call time that it has learned.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// Netflix: scales the limit by the long-term mean time over the present one.
    Gradient2 { mean: f64, windows: f64 },
    /// Netflix: estimates the queue from the shortest time, which it renews now and then.
    Vegas { shortest: f64, windows: f64 },
    /// Scales the limit by the median at 3 slots, measured each minute, over the present one.
    Envoy { unloaded: Option<(f64, Instant)> },
    /// Adds 1 unless the time has risen, and takes a tenth after a drop or a significant rise.
    Vector { mean: f64, variance: f64 },
}

pub(super) const RULES: [Rule; 4] = [
    Rule::Gradient2 {
        mean: 0.0,
        windows: 0.0,
    },
    Rule::Vegas {
        shortest: f64::MAX,
        windows: 0.0,
    },
    Rule::Envoy { unloaded: None },
    Rule::Vector {
        mean: 0.0,
        variance: 0.0,
    },
];

/// Applies a rule once per call time, to the successful calls of that window.
pub(super) struct Published {
    rule: Rule,
    limit: f64,
    maximum: f64,
    began: Option<Instant>,
    times: Vec<f64>,
    busiest: usize,
    has_drop: bool,
}

impl Published {
    pub(super) fn new(rule: Rule, maximum: usize) -> Self {
        Self {
            rule,
            limit: 4.0,
            maximum: maximum as f64,
            began: None,
            times: Vec::new(),
            busiest: 0,
            has_drop: false,
        }
    }

    const fn is_calibrating(&self) -> bool {
        matches!(self.rule, Rule::Envoy { unloaded: None })
    }

    fn next_limit(&mut self, now: Instant) -> f64 {
        self.times.sort_by(f64::total_cmp);
        let median = self.times[self.times.len() / 2];
        let time = self.times.iter().sum::<f64>() / self.times.len() as f64;
        let (limit, used) = (self.limit, self.busiest as f64 / self.limit.floor());
        match &mut self.rule {
            Rule::Gradient2 { mean, windows } => {
                *windows += 1.0;
                *mean += (time - *mean) / if *windows <= 10.0 { *windows } else { 300.0 };
                let gradient = (*mean / time).clamp(0.5, 1.0);
                *mean *= if *mean > 2.0 * time { 0.9 } else { 1.0 };
                if used < 0.5 {
                    limit
                } else {
                    0.8 * limit + 0.2 * (limit * gradient + 4.0)
                }
            }
            Rule::Vegas { shortest, windows } => {
                (*shortest, *windows) = if *windows < 22.5 * limit {
                    (shortest.min(time), *windows + 1.0)
                } else {
                    (time, 0.0)
                };
                let step = limit.log10().floor().max(1.0);
                match (limit * (1.0 - *shortest / time)).ceil() / step {
                    _ if self.has_drop => limit - step,
                    _ if used < 0.5 => limit,
                    queue if queue <= 1.0 => limit + 6.0 * step,
                    queue if queue < 3.0 => limit + step,
                    queue if queue > 6.0 => limit - step,
                    _ => limit,
                }
            }
            Rule::Envoy { unloaded } => {
                let (shortest, _) = *unloaded.get_or_insert((median, now));
                unloaded.take_if(|(_, at)| now > *at + Duration::from_secs(60));
                let scaled = limit * (1.25 * shortest / median).clamp(0.5, 2.0);
                (scaled + scaled.sqrt()).floor().max(3.0)
            }
            Rule::Vector { mean, variance } => {
                *mean = if *mean == 0.0 { time } else { *mean };
                let (rise, threshold) = (time - *mean, 2.5 * variance.sqrt());
                (*mean, *variance) = (*mean + 0.4 * rise, 0.6 * (*variance + 0.4 * rise * rise));
                // The margin absorbs rounding errors when all calls take the same time.
                if self.has_drop || rise > threshold + 1e-6 {
                    (0.9 * limit).floor()
                } else {
                    // The rule requires all slots to be in use, but the scheduler may keep up to an eighth of them spare.
                    limit + f64::from(used >= 0.875 && rise <= 1e-6)
                }
            }
        }
    }
}

impl Controller for Published {
    fn limit(&self) -> usize {
        if self.is_calibrating() {
            3
        } else {
            self.limit as usize
        }
    }

    fn ended(&mut self, call: Range<Instant>, running: usize, is_dropped: bool) {
        let began = *self.began.get_or_insert(call.start);
        self.busiest = self.busiest.max(running);
        self.has_drop |= is_dropped;
        if is_dropped || (self.is_calibrating() && call.start < began) {
            return;
        }
        self.times.push((call.end - call.start).as_secs_f64());
        let mean = self.times.iter().sum::<f64>() / self.times.len() as f64;
        if (call.end - began).as_secs_f64() >= mean
            && (!self.is_calibrating() || self.times.len() >= 50)
        {
            self.limit = self.next_limit(call.end).clamp(1.0, self.maximum);
            (self.began, self.busiest, self.has_drop) = (Some(call.end), 0, false);
            self.times.clear();
        }
    }
}
