//! The messages that the facade sends to the planner. Those from the buffer and the sessions are defined in their own crates.

use actix::Message;
pub use metadata_actor::messages::LeaderUnknown;
use tokio::sync::oneshot;

/// The facade sends this to make the planner close all lanes and their fetch sessions. The planner itself keeps running
/// until it is stopped.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct CloseAll {
    /// The planner drops this sender when every lane has closed.
    pub done: oneshot::Sender<()>,
}
