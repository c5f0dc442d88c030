//! Group membership on the application's side: settings, the rebalance listener and its events.

mod config;
mod listener;
mod preparation;
mod rebalances;

pub(crate) use self::config::{Membership, group_config};
pub(crate) use self::listener::{Callback, Callbacks};
pub use self::listener::{RebalanceContext, RebalanceListener};
pub(crate) use self::rebalances::{GroupPort, Rebalances};
