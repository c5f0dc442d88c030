//! Group membership on the application's side: the rebalance listener and its events.

mod listener;
mod preparation;
mod rebalances;

pub(crate) use self::listener::{Callback, Callbacks};
pub use self::listener::{RebalanceContext, RebalanceListener};
pub(crate) use self::rebalances::Rebalances;
