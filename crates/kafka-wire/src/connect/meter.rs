//! Reports a connection's traffic for the metrics.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;

use crate::ApiVersionsMap;

/// Observes one connection, and is dropped when that closes. Sizes are those of whole frames,
/// without the overhead of TLS. Responses are reported in the order of their requests.
pub trait Meter: Debug + Send + Sync + RefUnwindSafe {
    /// The connection has completed ApiVersions and any authentication.
    fn established(&self, versions: &ApiVersionsMap);

    /// A request is about to be written.
    fn request(&self, bytes: usize);

    /// A response has begun to arrive.
    fn response(&self, bytes: usize);
}
