//! A read-only web page, health routes and Prometheus metrics for one consumer, processor or
//! producer. Requires the feature `inspector`.
//!
//! | route | response |
//! |---|---|
//! | `/` | the page |
//! | `/snapshot` | the [`Snapshot`](crate::health::Snapshot), or a producer's metrics, as JSON |
//! | `/health/live`, `/health/ready` | 200 or 503, with the [`Health`](crate::health::Health) as JSON |
//! | `/metrics` | all metrics in the Prometheus text format |
//!
//! The inspector does no work between requests. It has no authentication, and shows topic names,
//! offsets and broker addresses, but no credentials or record contents, unless you [show the
//! handlers' errors](Inspector::show_handler_errors).

mod page;
mod producer;
mod prometheus;
mod routes;
mod server;
mod subject;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;

use axum::Router;

pub use self::server::InspectorServer;
use self::subject::Subject;
use crate::health::ErrorText;
use crate::processor::ProcessorHandle;
use crate::{ConsumerHandle, Producer};

/// Serves the state of a consumer, a [processor](Self::for_processor) or a
/// [producer](Self::for_producer) over HTTP.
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
    clients: Clients,
    errors: ErrorText,
}

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "an inspector has one such value")]
enum Clients {
    /// A consumer or a processor, and a producer that appears only in `/metrics`.
    Consuming(Subject, Option<Producer>),
    Producing(Producer),
}

impl Inspector {
    /// `127.0.0.1:9480`.
    pub const DEFAULT_ADDRESS: SocketAddr =
        SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 9480));

    /// An inspector of `consumer`. It does not keep the consumer open.
    pub const fn new(consumer: ConsumerHandle) -> Self {
        Self {
            clients: Clients::Consuming(Subject::Consumer(consumer), None),
            errors: ErrorText::Hidden,
        }
    }

    /// An inspector of a processor and its consumer. It is live but not ready until the processor
    /// starts, and down after a failed start or the stop.
    ///
    /// ```no_run
    /// use consumer_app::inspector::Inspector;
    /// # use consumer_app::processor::{BoxError, Delivery};
    /// # async fn charge(_: Delivery) -> Result<(), BoxError> { Ok(()) }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// let processor = builder.processor(["orders"]).shutdown_on_signals();
    /// let _server = Inspector::for_processor(processor.handle()).start()?;
    /// processor.run(charge).await?;
    /// # Ok(()) }
    /// ```
    pub const fn for_processor(processor: ProcessorHandle) -> Self {
        Self {
            clients: Clients::Consuming(Subject::Processor(processor), None),
            errors: ErrorText::Hidden,
        }
    }

    /// An inspector of a service that only produces. The probes follow [`Producer::health`], and
    /// the page shows [`Producer::metrics`].
    ///
    /// The inspector keeps its clone of the producer, so dropping the others does not close that.
    ///
    /// ```no_run
    /// use consumer_app::inspector::Inspector;
    ///
    /// # fn example(producer: consumer_app::Producer) -> std::io::Result<()> {
    /// let _server = Inspector::for_producer(producer.clone()).start()?;
    /// # Ok(()) }
    /// ```
    pub const fn for_producer(producer: Producer) -> Self {
        Self {
            clients: Clients::Producing(producer),
            errors: ErrorText::Hidden,
        }
    }

    /// Adds the last error of each record that holds back a commit to the page and to `/snapshot`.
    /// **A handler's error may quote the record**, so restrict access to those routes as you would
    /// to the topic. Probes and metrics never include it.
    ///
    /// ```
    /// # use consumer_app::inspector::Inspector;
    /// # fn example(processor: consumer_app::processor::Processor) -> axum::Router {
    /// Inspector::for_processor(processor.handle()).show_handler_errors().router()
    /// # }
    /// ```
    #[must_use]
    pub const fn show_handler_errors(mut self) -> Self {
        self.errors = ErrorText::Shown;
        self
    }

    /// Adds the metrics of `producer` and its [health](Producer::health) to `/metrics`. The probes
    /// and the page of a consumer or a processor do not cover it. An inspector has one producer, so
    /// this replaces any earlier one.
    ///
    /// ```
    /// # use consumer_app::inspector::Inspector;
    /// # fn example(processor: consumer_app::processor::Processor, producer: consumer_app::Producer) -> axum::Router {
    /// Inspector::for_processor(processor.handle()).producer_metrics(producer.clone()).router()
    /// # }
    /// ```
    #[must_use]
    pub fn producer_metrics(mut self, producer: Producer) -> Self {
        match &mut self.clients {
            Clients::Consuming(_, earlier) => *earlier = Some(producer),
            Clients::Producing(earlier) => *earlier = producer,
        }
        self
    }

    /// The routes, to nest under any path of an axum 0.8 service. Access control is up to that
    /// service.
    ///
    /// With `nest_service`, the page is at both `/kafka` and `/kafka/`. axum's `nest` matches only
    /// the path as it was written.
    ///
    /// ```
    /// # use consumer_app::inspector::Inspector;
    /// # fn example(consumer: consumer_app::ConsumerHandle) -> axum::Router {
    /// axum::Router::new().nest_service("/kafka", Inspector::new(consumer).router())
    /// # }
    /// ```
    pub fn router<S: Clone + Send + Sync + 'static>(self) -> Router<S> {
        routes::router().with_state(Arc::new(self))
    }

    /// [`start_on`](Self::start_on) the [default address](Self::DEFAULT_ADDRESS).
    ///
    /// # Errors
    /// As [`start_on`](Self::start_on).
    pub fn start(self) -> io::Result<InspectorServer> {
        self.start_on(Self::DEFAULT_ADDRESS)
    }

    /// Serves the routes on a dedicated thread, so that they respond even while the application's
    /// runtime is blocked.
    ///
    /// On a loopback address, the `Host` header must be `localhost` or an IP address, which
    /// prevents DNS rebinding.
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
