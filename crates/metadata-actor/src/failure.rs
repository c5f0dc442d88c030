//! The cause of a failed offset lookup, and how long requests may keep failing before `poll`
//! returns an error.

use std::time::Duration;

use kafka_types::ErrorCode;
use kafka_wire::WireError;

/// Why the last offset lookup for a partition failed.
#[derive(Debug, Clone)]
pub(super) enum OffsetLookupFailure {
    /// The response has an error code.
    Code(ErrorCode),
    /// The request got no usable response, for example because of a disconnect or a timeout.
    Wire(WireError),
}

impl OffsetLookupFailure {
    pub(super) const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Code(code) => Some(*code),
            Self::Wire(_) => None,
        }
    }
}

/// Returns how long a failure may last before it is reported: 90 % of `default.api.timeout.ms`. The
/// error must reach the application within that timeout, and the other 10 % allow for the delay in
/// detecting the failure.
pub fn report_interval(api_timeout: Duration) -> Duration {
    /// The shortest interval between two reports of a failure. It prevents a flood of errors when
    /// `default.api.timeout.ms` is close to zero.
    const MIN_INTERVAL: Duration = Duration::from_millis(100);
    (api_timeout - api_timeout / 10).max(MIN_INTERVAL)
}
