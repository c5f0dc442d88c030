//! Kafka's `consumer_byte_rate`.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;
use std::time::Duration;

/// `quota.window.size.seconds`.
const SAMPLE: Duration = Duration::from_secs(1);
/// `quota.window.num`.
const SAMPLES: u32 = 11;

#[derive(Debug)]
struct Sample {
    first: Duration,
    last: Duration,
    bytes: u64,
}

/// One rate for all clients, which each node measures separately.
#[derive(Debug, Default)]
pub(crate) struct Quota {
    pub(crate) bytes_per_second: Option<NonZeroU64>,
    samples: BTreeMap<i32, VecDeque<Sample>>,
}

impl Quota {
    /// Counts a response, or returns its throttle time. As in Kafka, a throttled response does not
    /// count.
    pub(crate) fn admit(&mut self, node: i32, bytes: u64, now: Duration) -> Result<(), Duration> {
        let Some(rate) = self.bytes_per_second else {
            return Ok(());
        };
        let samples = self.samples.entry(node).or_default();
        samples.retain(|sample| now < sample.last + SAMPLE * SAMPLES);
        let window = samples
            .front()
            .map_or(Duration::ZERO, |oldest| now.saturating_sub(oldest.first))
            .max(SAMPLE * (SAMPLES - 1));
        let total = bytes + samples.iter().map(|sample| sample.bytes).sum::<u64>();
        let excess =
            Duration::from_millis(total.saturating_mul(1000) / rate).saturating_sub(window);
        if excess >= Duration::from_millis(1) {
            return Err(excess);
        }
        match samples.back_mut() {
            Some(sample) if now < sample.first + SAMPLE => {
                (sample.last, sample.bytes) = (now, sample.bytes + bytes);
            }
            _ => samples.push_back(Sample {
                first: now,
                last: now,
                bytes,
            }),
        }
        Ok(())
    }
}
