//! A read-only web page, health routes and Prometheus metrics for one consumer. Requires the feature `inspector`.
//!
//! | route | response |
//! |---|---|
//! | `/` | the page |
//! | `/snapshot` | the [`Snapshot`](crate::health::Snapshot) as JSON |
//! | `/health/live`, `/health/ready` | 200 or 503, with the [`Health`](crate::health::Health) as JSON |
//! | `/metrics` | all metrics in the Prometheus text format |
//!
//! The inspector does no work between requests. It has no authentication, and shows topic names, offsets and broker addresses,
//! but no credentials or record contents.

mod page;
mod prometheus;
mod routes;
mod server;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use axum::Router;

pub use self::server::InspectorServer;
use crate::ConsumerHandle;

/// Serves the state of a consumer over HTTP.
///
/// ```no_run
/// use consumer_app::inspector::Inspector;
///
/// # fn example(consumer: consumer_app::Consumer) -> std::io::Result<()> {
/// let server = Inspector::new(consumer.handle()).start()?;
/// println!("http://{}", server.local_addr());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Inspector {
    consumer: ConsumerHandle,
}

impl Inspector {
    /// `127.0.0.1:9480`.
    pub const DEFAULT_ADDRESS: SocketAddr =
        SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 9480));

    /// An inspector of `consumer`. It does not keep the consumer open.
    pub const fn new(consumer: ConsumerHandle) -> Self {
        Self { consumer }
    }

    /// The routes, to nest under any path of an axum 0.8 service. Access control is up to that service.
    pub fn router<S: Clone + Send + Sync + 'static>(self) -> Router<S> {
        routes::router().with_state(self.consumer)
    }

    /// [`start_on`](Self::start_on) the [default address](Self::DEFAULT_ADDRESS).
    ///
    /// # Errors
    /// As [`start_on`](Self::start_on).
    pub fn start(self) -> io::Result<InspectorServer> {
        self.start_on(Self::DEFAULT_ADDRESS)
    }

    /// Serves the routes on a dedicated thread, so that they respond even while the application's runtime is blocked.
    ///
    /// On a loopback address, the `Host` header must be `localhost` or an IP address, which prevents DNS rebinding.
    ///
    /// # Errors
    /// The address cannot be bound, or the thread cannot be started.
    pub fn start_on(self, address: SocketAddr) -> io::Result<InspectorServer> {
        InspectorServer::start(self.router(), address).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("cannot start the inspector on {address}: {error}"),
            )
        })
    }
}
