//! Lets the buffer receive snapshots. Its crate is below this one, and cannot name the message.

use actix::{Context, Handler};
use buffer_actor::BufferActor;

use crate::messages::SnapshotChanged;

impl Handler<SnapshotChanged> for BufferActor {
    type Result = ();

    fn handle(&mut self, SnapshotChanged(cluster): SnapshotChanged, _: &mut Context<Self>) {
        self.identify_topics(cluster);
    }
}
