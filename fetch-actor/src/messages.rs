//! The messages that the facade sends to the planner. The messages that the buffer and the session
//! actors send to the planner are defined in `buffer-actor` and `session-actor`.

use actix::Message;
pub use metadata_actor::messages::LeaderUnknown;
use tokio::sync::oneshot;

/// The facade sends this to make the planner close all lanes and their fetch sessions. The planner
/// itself keeps running until it is stopped.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct CloseAll {
    /// The planner drops this sender when every lane has closed.
    pub done: oneshot::Sender<()>,
}
