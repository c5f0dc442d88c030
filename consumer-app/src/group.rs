//! Group membership on the application's side: the rebalance listener and its events.

mod listener;
mod preparation;
mod rebalanced;
mod rebalances;
mod stored;

pub(crate) use self::listener::{Callback, Callbacks};
pub use self::listener::{RebalanceContext, RebalanceListener};
pub use self::rebalanced::Rebalanced;
pub(crate) use self::rebalances::Rebalances;
