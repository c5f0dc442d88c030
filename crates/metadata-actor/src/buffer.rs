//! Implements the buffer actor's handler for cluster snapshots. The handler is here because
//! `buffer-actor` cannot depend on this crate, which defines the message.

use actix::{Context, Handler};
use buffer_actor::BufferActor;

use crate::messages::SnapshotChanged;

impl Handler<SnapshotChanged> for BufferActor {
    type Result = ();

    fn handle(&mut self, SnapshotChanged(cluster): SnapshotChanged, _: &mut Context<Self>) {
        self.identify_topics(cluster);
    }
}
