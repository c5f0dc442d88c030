//! Checks whether a member's metrics stay flat over the run.

use integration_tests::lab::Target;

use super::sample::Sample;

/// Extracts one metric from a sample.
type Metric = fn(&Sample) -> u64;

/// A limit on a metric. The growth rules ignore the first third of the run, in which caches and
/// pools fill.
enum Rule {
    /// The least-squares line through the last two thirds rises by at most this much per hour.
    Slope(f64),
    /// The maximum of the last third exceeds that of the middle third by at most this much.
    Maximum(u64),
    /// The minimum of the last third exceeds that of the middle third by at most this much. Minima
    /// are unaffected by work in progress. A sample without partitions does not count, because it
    /// lacks their state.
    Minimum(u64),
    /// No sample exceeds this value.
    Limit(u64),
}

/// The allowed memory growth, in KiB per hour. The allocator's retained pages fluctuate, so it
/// cannot be zero.
const MEMORY: f64 = 16.0 * 1024.0;
/// The members' `buffer.memory`, in KiB.
const BUFFER_MEMORY: u64 = 8 * 1024;
/// The heap allowed besides buffers, in KiB. Buffers in use and those kept for reuse together stay
/// within `buffer.memory`.
const BESIDE_BUFFERS: u64 = 2 * 1024;

const RULES: &[(&str, Metric, Rule)] = &[
    (
        "resident memory, KiB",
        |sample| sample.rss,
        Rule::Slope(MEMORY),
    ),
    ("heap, KiB", |sample| sample.heap, Rule::Slope(MEMORY)),
    (
        "heap, KiB",
        |sample| sample.heap,
        Rule::Limit(BUFFER_MEMORY + BESIDE_BUFFERS),
    ),
    (
        "allocated pieces",
        |sample| sample.allocations,
        Rule::Minimum(200),
    ),
    ("descriptors", |sample| sample.descriptors, Rule::Maximum(4)),
    ("threads", |sample| sample.threads, Rule::Maximum(1)),
    ("tasks", |sample| sample.tasks, Rule::Maximum(4)),
    (
        "echo of the actors, us",
        |sample| sample.echo,
        Rule::Minimum(1_000),
    ),
    (
        "buffered, KiB",
        |sample| sample.buffered,
        Rule::Limit(BUFFER_MEMORY),
    ),
    ("lag, records", |sample| sample.lag, Rule::Minimum(2_000)),
];

/// Applies all rules to one member's samples, which must be in chronological order.
pub(crate) fn judge(samples: &[Sample]) -> Vec<Target> {
    let third = samples.len() / 3;
    if third == 0 {
        return vec![Target {
            is_met: false,
            description: format!("{} readings are too few", samples.len()),
        }];
    }
    let (rest, last) = samples.split_at(samples.len() - third);
    let middle = &rest[rest.len() - third..];
    let mut targets: Vec<Target> = RULES
        .iter()
        .map(|(name, metric, rule)| {
            let least = |of: &[Sample]| {
                let assigned = of.iter().filter(|sample| sample.partitions > 0);
                assigned.map(metric).min().unwrap_or(0)
            };
            let most = |of: &[Sample]| of.iter().map(metric).max().unwrap_or(0);
            let (is_met, what) = match *rule {
                Rule::Slope(bound) => {
                    let slope = 3_600.0 * slope(&samples[samples.len() - 2 * third..], *metric);
                    (
                        slope <= bound,
                        format!("rises by {slope:.0} per hour, at most {bound:.0}"),
                    )
                }
                Rule::Maximum(more) => (
                    most(last) <= most(middle) + more,
                    format!(
                        "at most {} after {}, {more} more is allowed",
                        most(last),
                        most(middle)
                    ),
                ),
                Rule::Minimum(more) => (
                    least(last) <= least(middle) + more,
                    format!(
                        "at least {} after {}, {more} more is allowed",
                        least(last),
                        least(middle)
                    ),
                ),
                Rule::Limit(limit) => (
                    most(samples) <= limit,
                    format!("at most {}, {limit} is allowed", most(samples)),
                ),
            };
            Target {
                is_met,
                description: format!("{name}: {what}"),
            }
        })
        .collect();
    let count = |of: &[Sample], metric: Metric| match of {
        [first, .., last] => metric(last).saturating_sub(metric(first)),
        _ => 0,
    };
    let (records, rebalances) = (
        count(last, |sample| sample.records),
        count(last, |sample| sample.rebalances),
    );
    targets.push(Target {
        // A stalled member also has flat metrics, so progress is checked too.
        is_met: records > 0,
        description: format!("{records} records and {rebalances} rebalances in the last third"),
    });
    targets
}

/// The slope of the least-squares line, per second.
fn slope(samples: &[Sample], metric: Metric) -> f64 {
    let count = samples.len() as f64;
    let mean = |of: &dyn Fn(&Sample) -> f64| samples.iter().map(of).sum::<f64>() / count;
    let value = |sample: &Sample| metric(sample) as f64;
    let (at, of) = (mean(&|sample| sample.at), mean(&value));
    let covariance = mean(&|sample| (sample.at - at) * (value(sample) - of));
    let variance = mean(&|sample| (sample.at - at).powi(2));
    if variance > 0.0 {
        covariance / variance
    } else {
        0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges half an hour of noisy samples after `change` has modified them, and returns the
    /// failed rules.
    fn soak(change: impl Fn(usize, &mut Sample)) -> Vec<String> {
        let samples: Vec<Sample> = (0..180)
            .map(|index| {
                let noise = [0, 7, 3, 9, 1][index % 5];
                let mut sample = Sample {
                    at: 10.0 * index as f64,
                    rss: 20_000 + 300 * noise,
                    heap: 8_000 + 200 * noise,
                    allocations: 4_000 + 100 * noise,
                    descriptors: 20 + noise / 3,
                    threads: 3,
                    tasks: 12 + noise,
                    echo: 90 + 200 * noise,
                    buffered: 700 * noise,
                    lag: 1_000 * noise,
                    partitions: 6,
                    records: 30_000 * index as u64,
                    rebalances: index as u64 / 5,
                };
                change(index, &mut sample);
                sample
            })
            .collect();
        let targets = judge(&samples).into_iter();
        let rising = targets.filter(|target| !target.is_met);
        rising.map(|target| target.description).collect()
    }

    #[test]
    fn noise_and_warm_up_count_as_flat() {
        assert_eq!(soak(|_, _| ()), Vec::<String>::new());
        // Growth in the first third is warm-up, not a leak.
        let warm = soak(|index, sample| sample.rss += 500 * index.min(50) as u64);
        assert_eq!(warm, Vec::<String>::new());
    }

    #[test]
    fn a_sample_between_two_assignments_is_no_baseline() {
        let rebalance = soak(|index, sample| {
            if index == 90 {
                (sample.partitions, sample.allocations) = (0, 3_000);
            }
        });
        assert_eq!(rebalance, Vec::<String>::new());
    }

    #[test]
    fn growth_in_each_metric_is_detected() {
        type Change = fn(usize, &mut Sample);
        let leaks: [(&str, Change); 9] = [
            ("resident memory", |index, sample| {
                sample.rss += 60 * index as u64
            }),
            ("heap", |index, sample| sample.heap += 60 * index as u64),
            ("pieces", |index, sample| {
                sample.allocations += 5 * index as u64
            }),
            ("descriptors", |index, sample| {
                sample.descriptors += index as u64 / 10
            }),
            ("threads", |index, sample| {
                sample.threads += index as u64 / 30
            }),
            ("tasks", |index, sample| sample.tasks += index as u64 / 10),
            ("echo", |index, sample| sample.echo += 50 * index as u64),
            ("buffered", |index, sample| {
                sample.buffered += 60 * index as u64
            }),
            ("lag", |index, sample| sample.lag += 100 * index as u64),
        ];
        for (name, leak) in leaks {
            let found = soak(leak);
            assert!(
                !found.is_empty() && found.iter().all(|what| what.contains(name)),
                "{name}: {found:?}"
            );
        }
        let stuck = soak(|index, sample| sample.records = 30_000 * index.min(60) as u64);
        assert_eq!(stuck.len(), 1, "{stuck:?}");
    }
}
