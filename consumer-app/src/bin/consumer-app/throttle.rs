//! Detects that a broker throttles this client (KIP-219).

use consumer_app::{Consumer, Result};

/// Follows `fetch-throttle-time-max`.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    is_active: bool,
}

impl Throttle {
    /// Whether a recent Fetch response carried a throttle time.
    pub(super) async fn is_active(&mut self, consumer: &Consumer) -> Result<bool> {
        // A throttle time can outlast the metric's window, which is then empty.
        if let Some(longest) = consumer.metrics().await?.fetch.throttle.max {
            self.is_active = longest > 0.0;
        }
        Ok(self.is_active)
    }
}
