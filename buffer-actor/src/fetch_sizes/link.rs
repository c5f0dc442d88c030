//! Sizes the requests to a broker by the rate at which its responses arrive. It has no clock and does no I/O.
//!
//! No record is delivered before its whole response has arrived, and a share group's locks run meanwhile.

use std::time::Duration;

/// A round trip of 100 ms leaves the link idle for 2 % of this time.
const RESPONSE_TIME: Duration = Duration::from_secs(5);

/// A response proves the rate for at most this multiple of its size, because a small one fits into the network's buffers.
const MAX_GROWTH: u64 = 16;

/// A producer's default batch size.
const SMALLEST: u64 = 16 << 10;

/// The most bytes to request from one broker.
#[derive(Debug, Clone, Copy)]
pub struct LinkLimit(u64);

impl LinkLimit {
    /// A limit of `bytes`, until a response has shown the rate.
    pub const fn new(bytes: u64) -> Self {
        Self(bytes)
    }

    /// The limit.
    pub const fn bytes(self) -> u64 {
        self.0
    }

    /// Notes that the last of `bytes` arrived `elapsed` after the first. Later responses should take at most `allowed`.
    #[inline]
    pub fn observe(&mut self, bytes: u64, elapsed: Duration, allowed: Duration) {
        let (target, proven) = (RESPONSE_TIME.min(allowed), bytes.saturating_mul(MAX_GROWTH));
        let fitting = match elapsed {
            Duration::ZERO => proven,
            _ => proven.min((bytes as f64 * target.div_duration_f64(elapsed)) as u64),
        };
        // A short time is mostly latency and retransmissions, so it cannot lower the limit.
        self.0 = fitting.max(if elapsed < target / 2 {
            self.0
        } else {
            SMALLEST
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_rate_in_both_directions() {
        let mut limit = LinkLimit::new(4_000_000);
        for (bytes, millis, expected) in [
            (100, 300, 4_000_000),
            (4_000_000, 40_000, 500_000),
            (500_000, 1_000, 2_500_000),
            (2_500_000, 0, 40_000_000),
            (1_000, 20_000, SMALLEST),
        ] {
            limit.observe(bytes, Duration::from_millis(millis), Duration::MAX);
            assert_eq!(limit.bytes(), expected, "{bytes} bytes in {millis} ms");
        }
    }
}
