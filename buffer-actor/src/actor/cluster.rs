//! The buffer's handlers for messages about the cluster: looked-up positions, leader changes,
//! partition errors, recreated topics and a change of the cluster.

use std::sync::Arc;

use actix::{Context, Handler};
use actor_kit::Cursor;
use kafka_types::ClusterSnapshot;

use super::BufferActor;
use crate::messages::{
    ClusterChanged, CommittedFound, EpochsEnd, LeadersChanged, PositionEpochs, PositionsFound,
    ReportError, TopicIdChanged, WakeReader,
};
use crate::model::CommittedOffset;
use crate::recreation::{Restart, Trust};

impl BufferActor {
    /// Copies each partition's topic id from the metadata in `cluster` to its shared state. If an
    /// id has changed, the buffer must handle [`TopicIdChanged`] first, so that the new id is never
    /// paired with a position in the old topic.
    pub fn identify_topics(&mut self, cluster: Arc<ClusterSnapshot>) {
        let mut topics = Cursor::new(&cluster.topics);
        for (_, state) in self.states.iter().flatten() {
            let known = state.topic_id();
            state.identify(&mut topics);
            if state.topic_id() != known {
                self.shared.count_jump();
            }
        }
        self.cluster = cluster;
    }
}

impl Handler<LeadersChanged> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: LeadersChanged, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |machine, _, effects| {
            machine.leaders_changed(message.0, effects);
        });
    }
}

impl Handler<ClusterChanged> for BufferActor {
    type Result = ();

    fn handle(&mut self, _: ClusterChanged, ctx: &mut Context<Self>) {
        let states = self.states.iter().flatten();
        let positions: Vec<_> = states
            .map(|(_, state)| (Arc::clone(state), state.offsets().given))
            .collect();
        let restart = match self.neighbours.look_up_committed {
            Some(_) => Restart::AtCommit,
            None => Restart::AtLogStart,
        };
        Self::handle(self, ctx, |machine, now, effects| {
            machine.cluster_changed(now, restart, effects);
        });
        for (state, position) in positions {
            state.remember_predecessor(position);
            state.begin_new_topic();
            self.shared.count_jump();
        }
        // A replicator may have copied any offset, so one that equals an earlier commit is valid.
        self.shared.forget_stale_commits();
    }
}

impl Handler<TopicIdChanged> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: TopicIdChanged, ctx: &mut Context<Self>) {
        let TopicIdChanged { partitions, change } = message;
        let states = partitions.iter().filter_map(|id| self.state(*id));
        let positions: Vec<_> = states
            .map(|state| (Arc::clone(state), state.offsets().given))
            .collect();
        let shared = self.shared.clone();
        let binding = shared.commit_binding();
        let (recreation, looked_up) = Self::handle(self, ctx, |machine, now, effects| {
            machine.topic_id_changed(now, &partitions, change, binding, effects)
        });
        for (id, trust) in looked_up {
            if let Some(state) = self.state(id)
                && trust != Trust::AsFirstLookup
            {
                if recreation.was_read() {
                    shared.distrust_released_commit(state.name());
                }
                state.begin_second_lookup(trust);
            }
        }
        for (state, position) in positions {
            state.remember_predecessor(position);
            shared.topic_id_changed(&state);
            shared.count_jump();
        }
    }
}

impl Handler<PositionEpochs> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: PositionEpochs, _: &mut Context<Self>) {
        for (id, epoch, leader_epoch) in message.0 {
            self.machine.position_epoch(id, epoch, leader_epoch);
        }
    }
}

impl Handler<PositionsFound> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: PositionsFound, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |machine, _, effects| {
            machine.position_found(message.0, effects);
        });
    }
}

impl Handler<EpochsEnd> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: EpochsEnd, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |machine, now, effects| {
            machine.validated(now, message.0, effects);
        });
    }
}

impl Handler<CommittedFound> for BufferActor {
    type Result = ();

    fn handle(&mut self, mut message: CommittedFound, ctx: &mut Context<Self>) {
        let mut chosen = Vec::new();
        for (id, epoch, found) in &mut message.0 {
            if let Some(state) = self.state(*id) {
                let is_stale = |found: CommittedOffset| {
                    self.shared.is_stale_commit(state.name(), found.offset)
                };
                if found.is_some_and(is_stale) {
                    *found = Some(CommittedOffset::MISSING);
                }
                state.note_commit_lookup();
                *found = state.end_second_lookup(*epoch, *found);
                if let Some(found) = found.filter(|found| found.offset >= 0) {
                    state.inherit_commit(found.offset);
                } else {
                    *found = self.chosen_starts.of(state, *found);
                    chosen.extend(
                        found
                            .filter(|start| start.offset >= 0)
                            .map(|start| (*id, *epoch, start)),
                    );
                }
            }
        }
        Self::handle(self, ctx, |machine, now, effects| {
            // A partition with a chosen start no longer waits for a committed offset.
            for (id, epoch, start) in chosen {
                machine.start_at(id, epoch, start, effects);
            }
            machine.committed_found(now, message.0, effects);
        });
    }
}

impl Handler<ReportError> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: ReportError, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |machine, now, effects| {
            machine.report_error(now, &message.partition, message.error, effects);
        });
    }
}

impl Handler<WakeReader> for BufferActor {
    type Result = ();

    fn handle(&mut self, _: WakeReader, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |machine, _, effects| {
            machine.wake_reader(effects)
        });
    }
}
