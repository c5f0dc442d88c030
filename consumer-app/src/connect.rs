//! Transports for broker connections.
//!
//! The client works over any [`Stream`]: TCP, TLS, a simulated network or an in-memory pipe. To
//! replace TCP, pass a [`Connect`] to
//! [`ConsumerBuilder::connector`](crate::ConsumerBuilder::connector).

#[cfg(feature = "tls-core")]
pub use kafka_wire::connect::tls;
// The glob keeps the released paths of the client's own parts, such as `Adaptive` and `Refusal`.
#[doc(hidden)]
pub use kafka_wire::connect::*;
pub use kafka_wire::connect::{
    AsyncReadWrite, Connect, ConnectFuture, Resolve, ResolveFuture, Stream, TcpConnect, TcpOptions,
};
pub use kafka_wire::{Address, ApiVersionsMap, Peer};
