//! Sizes the requests to a broker by the rate at which its responses arrive. It has no clock and
//! does no I/O.
//!
//! No record is delivered before its whole response has arrived, and a share group's locks run
//! meanwhile.
//!
//! If the link is much slower than a request assumed, the lane abandons the response, which costs
//! its connection and its fetch session. It keeps reading if the broker would only send the same
//! large batch again.

use std::time::Duration;

/// A round trip of 100 ms leaves the link idle for 2 % of this time.
const RESPONSE_TIME: Duration = Duration::from_secs(5);

/// A response is abandoned if its rest would take longer. The limit then falls to a third or less,
/// so this cannot repeat forever.
const MAX_REST: Duration = RESPONSE_TIME.saturating_mul(3);

/// A response proves the rate for at most this multiple of its size, because a small one fits into
/// the network's buffers.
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

    /// Notes that the last of `bytes` arrived `elapsed` after the first. Later responses should
    /// take at most `allowed`.
    #[inline]
    pub fn observe(&mut self, bytes: u64, elapsed: Duration, allowed: Duration) {
        let target = RESPONSE_TIME.min(allowed);
        let proven = bytes.saturating_mul(MAX_GROWTH);
        let fitting = match elapsed {
            Duration::ZERO => proven,
            _ => proven.min((bytes as f64 * target.div_duration_f64(elapsed)) as u64),
        };
        // A short time is mostly latency and retransmissions, so it cannot lower the limit.
        let least = if elapsed < target / 2 {
            self.0
        } else {
            SMALLEST
        };
        self.0 = fitting.max(least);
    }
}

/// Watches a response arrive. If the link has slowed down since the request was sized, a smaller
/// request delivers records sooner.
#[derive(Debug, Clone, Copy, Default)]
pub struct Transfer {
    /// The bytes that the link's limit allowed the request. Further ones belong to a batch that any
    /// request would return.
    requested: u64,
    /// The bytes that a smaller request might return too.
    smallest: u64,
    /// The received bytes and the time since the first of them, at the latest check.
    checked: (u64, Duration),
    /// If the response was abandoned, the bytes and the time between the last two checks.
    pub(super) slow_part: Option<(u64, Duration)>,
}

impl Transfer {
    pub(super) fn new(requested: u64, smallest: u64) -> Self {
        Self {
            requested,
            smallest: smallest.max(SMALLEST),
            ..Self::default()
        }
    }

    /// Notes that `received` of `size` bytes have arrived in `elapsed`, and returns whether to
    /// abandon the response.
    pub fn abandons(&mut self, received: u64, size: u64, elapsed: Duration) -> bool {
        let bytes = received.saturating_sub(self.checked.0);
        let time = elapsed.saturating_sub(self.checked.1);
        if time < RESPONSE_TIME / 2 {
            return false;
        }
        self.checked = (received, elapsed);
        let rest = size.min(self.requested).saturating_sub(received);
        let timely = (bytes as f64 * MAX_REST.div_duration_f64(time)) as u64;
        self.slow_part = (rest > timely.max(self.smallest)).then_some((bytes, time));
        self.slow_part.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_abandoned_only_if_a_smaller_one_would_arrive_much_sooner() {
        for (requested, smallest, received, expected) in [
            (9_000_000, 1_000_000, [500_000, 1_000_000], Some(0)),
            (9_000_000, 1_000_000, [5_000_000, 5_500_000], Some(1)),
            (9_000_000, 1_000_000, [3_000_000, 6_000_000], None),
            (9_000_000, 9_000_000, [500_000, 1_000_000], None),
            (500_000, 1_000_000, [1_000, 2_000], None),
        ] {
            let mut transfer = Transfer::new(requested, smallest);
            let abandoned = (1..).zip(received).position(|(check, bytes)| {
                transfer.abandons(bytes, 9_000_000, RESPONSE_TIME * check)
            });
            assert_eq!(abandoned, expected, "{requested}, {smallest}, {received:?}");
        }
    }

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
