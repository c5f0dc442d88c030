//! Estimates the round trip to a broker from its response times.

use std::time::Duration;

/// The round trip to a broker. A response time may include a wait in the broker, so each estimate
/// is a minimum.
#[derive(Debug, Clone, Copy, Default)]
pub struct RoundTrip {
    latest: [Duration; 2],
    shortest: Option<Duration>,
}

impl RoundTrip {
    /// Records the time from a request to its response.
    #[inline]
    pub fn observe(&mut self, time: Duration) {
        self.latest = [self.latest[1], time];
        self.shortest = Some(self.shortest.map_or(time, |shortest| shortest.min(time)));
    }

    /// The shorter of the latest two times, because one may have been a long poll. It is zero until
    /// there are two.
    #[inline]
    pub fn recent(&self) -> Duration {
        self.latest[0].min(self.latest[1])
    }

    /// The shortest of all times, which a broker that has become slow does not raise. It is zero
    /// until there is one.
    pub fn shortest(&self) -> Duration {
        self.shortest.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_response_raises_no_estimate_and_two_raise_the_recent_one() {
        let mut round_trip = RoundTrip::default();
        for (time, recent, shortest) in [(20, 0, 20), (500, 20, 20), (300, 300, 20), (9, 9, 9)] {
            round_trip.observe(Duration::from_millis(time));
            assert_eq!(round_trip.recent().as_millis(), recent);
            assert_eq!(round_trip.shortest().as_millis(), shortest);
        }
    }
}
