//! The public methods that choose a handler, and the settings that belong to them.

pub(crate) mod actor;
#[cfg(feature = "metrics")]
pub(crate) mod export;
pub(crate) mod flow;
pub(crate) mod handlers;
pub(crate) mod route;
pub(crate) mod signals;
pub(crate) mod sink;
pub(crate) mod stream;
pub(crate) mod transform;
