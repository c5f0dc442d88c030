//! Reads the broker's logs and commits, and the members' snapshots, into the history.

use std::collections::BTreeMap;
use std::time::Duration;

use consumer_app::health::ProblemKind;
use test_broker::{GroupState, ShareRecordState};
use tokio::time::timeout;

use super::axes::{Assignment, LastResort};
use super::history::{
    Effect, Finish, History, Input, PartitionSample, Passing, RecordId, Sample, View,
};
use super::members::Members;
use super::traffic::id_of;
use super::world::{GROUP, LETTERS, OUTPUTS, TROUBLED_OUTPUTS, World};

impl World {
    /// Marks a record as finished. A commit that has come too early would be right from now on, so
    /// this looks for one first.
    pub(super) fn finish(&self, id: RecordId, how: Finish) {
        let (mut history, now) = (self.history(), self.now());
        let record = &mut history.records[id];
        if record.finish.is_some() {
            return;
        }
        let committed =
            self.broker
                .committed(GROUP, record.input.topic(), record.input.partition());
        if record.deleted.is_none()
            && committed.is_some_and(|committed| committed.offset > record.offset)
        {
            record.passed.get_or_insert((now, Passing::Commit));
        }
        record.finish = Some((now, how));
    }
}

#[derive(Default)]
pub(super) struct Observer {
    /// For each partition of outputs or letters, the offset up to which it has been read.
    read: BTreeMap<(&'static str, i32), i64>,
    /// The outputs that have been seen of each call.
    outputs: BTreeMap<usize, usize>,
    sequence: usize,
}

impl Observer {
    pub(super) async fn sample(&mut self, world: &World, members: &Members) {
        let mut views = Vec::new();
        for process in members.working() {
            if let Some(consumer) = process.consumer.get()
                && let Ok(Ok(snapshot)) =
                    timeout(Duration::from_millis(10), consumer.snapshot()).await
            {
                views.push(View {
                    process: process.id,
                    snapshot,
                });
            }
        }
        // Describing the group writes the markers that are due, so it precedes the read of the
        // logs.
        let (group, at) = (world.broker.group(GROUP), world.now());
        self.read_logs(world);
        let history = &mut *world.history();
        // An error stops a processor as a signal does.
        let is_stopping = |process| {
            let mut problems = (views.iter().filter(|view| view.process == process))
                .flat_map(|view| &view.snapshot.health.problems);
            problems
                .any(|problem| matches!(problem.kind, ProblemKind::Stopping | ProblemKind::Closed))
        };
        let is_frozen = |member_id: &str| {
            let mut members = group.iter().flat_map(|group| &group.members);
            let member = members.find(|member| member.member_id == member_id);
            let process = member.and_then(|member| member.client_id.parse::<usize>().ok());
            let frozen = process.and_then(|id| history.processes[id].frozen.as_ref());
            frozen.is_some_and(|frozen| frozen.contains(&at))
        };
        let is_manual = world.scenario.assignment == Assignment::Manual;
        let partitions = Input::ALL.map(|input| {
            let (topic, index) = (input.topic(), input.partition());
            let members = group.iter().flat_map(|group| &group.members);
            let owners = members.filter(|member| {
                (member.assignment.iter())
                    .any(|own| own.partition() == index && own.topic() == topic)
            });
            let manual = history
                .processes
                .len()
                .checked_sub(1)
                .filter(|_| is_manual && input != Input::Late);
            let mut owners = owners
                .filter_map(|member| member.client_id.parse::<usize>().ok())
                .chain(manual);
            let outputs = match input {
                Input::Troubled => (TROUBLED_OUTPUTS, 0),
                _ => (OUTPUTS, input as i32),
            };
            let mut results = ([outputs, (LETTERS, 0)].into_iter())
                .filter_map(|(topic, index)| world.broker.offsets(topic, index).ok());
            let share = (world.scenario.api.is_share())
                .then(|| world.broker.share_progress(GROUP, topic, index).ok())
                .flatten();
            let locks = share.iter().flat_map(|share| &share.records);
            let frozen_locks = locks.filter(|(_, record)| record.holder().is_some_and(is_frozen));
            PartitionSample {
                has_leader: matches!(world.broker.leader(topic, index), Ok((Some(_), _))),
                frozen_locks: frozen_locks.map(|(offset, _)| *offset).collect(),
                has_last_delivery: share.is_some_and(|share| {
                    share.records.values().any(|record| match record.state {
                        ShareRecordState::Available => record.delivery_count == 4,
                        state => !state.is_finished() && record.delivery_count == 5,
                    })
                }),
                has_hidden_results: results
                    .any(|offsets| offsets.last_stable_offset < offsets.high_watermark),
                end: world
                    .broker
                    .offsets(topic, index)
                    .ok()
                    .map(|offsets| offsets.high_watermark),
                committed: world
                    .broker
                    .committed(GROUP, topic, index)
                    .map(|committed| committed.offset),
                owner: owners.find(|owner| {
                    history.processes[*owner].is_working_at(at) && !is_stopping(*owner)
                }),
            }
        });
        follow_progress(world, history, &partitions);
        // The broker learns of a rebalance that a member starts only after that member's drain.
        let is_handing_over = (views.iter().filter_map(|view| view.snapshot.group.as_ref()))
            .any(|group| group.is_rebalancing);
        history.samples.push(Sample {
            at,
            is_group_stable: is_manual
                || group.is_some_and(|group| group.state == GroupState::Stable) && !is_handing_over,
            partitions: partitions.into(),
            views,
        });
    }

    /// Reads the new outputs and letters, as a `read_committed` consumer does.
    pub(super) fn read_logs(&mut self, world: &World) {
        let outputs = (0..Input::ALL.len() as i32).map(|index| (OUTPUTS, index));
        for (topic, index) in outputs.chain([(TROUBLED_OUTPUTS, 0), (LETTERS, 0)]) {
            let Ok(offsets) = world.broker.offsets(topic, index) else {
                self.read.remove(&(topic, index));
                continue;
            };
            let from = self
                .read
                .insert((topic, index), offsets.last_stable_offset)
                .unwrap_or(0);
            if from == offsets.last_stable_offset {
                continue;
            }
            let (history, now) = (&mut *world.history(), world.now());
            for written in world.broker.partition_records(topic, index).unwrap() {
                let value = written.value().unwrap();
                let record = &mut history.records[id_of(Some(value))];
                if written.offset() < from {
                    continue;
                } else if topic == LETTERS {
                    if world.scenario.last_resort == LastResort::RetryRoute {
                        let headers = written.headers().iter().map(|header| {
                            header.key().len() + header.value().map_or(0, <[u8]>::len)
                        });
                        history.totals.produced_bytes +=
                            (value.len() + headers.sum::<usize>()) as u64;
                    }
                    record.letters.push(now);
                    record.finish.get_or_insert((now, Finish::GivenUp));
                    continue;
                }
                let (output, call) = (id_of(Some(&value[8..])), id_of(Some(&value[16..])));
                if output == 0 {
                    self.sequence += 1;
                    record.effects.push(Effect {
                        sequence: self.sequence,
                        call,
                    });
                }
                let seen = self.outputs.entry(call).or_default();
                *seen += 1;
                if *seen == record.outputs {
                    record.finish.get_or_insert((now, Finish::Handled));
                }
            }
            // A retry route may have yet to read its letters.
            if topic == LETTERS && world.scenario.last_resort == LastResort::RetryRoute {
                continue;
            }
            // Each read decodes the whole log, so what has been read is removed.
            (world
                .broker
                .delete_records(topic, index, offsets.last_stable_offset))
            .unwrap();
        }
    }
}

/// Notes the unfinished records that the group's progress has passed.
fn follow_progress(world: &World, history: &mut History, partitions: &[PartitionSample]) {
    let (scenario, now) = (world.scenario, world.now());
    let shares = Input::ALL.map(|input| {
        let progress = scenario.api.is_share().then(|| {
            world
                .broker
                .share_progress(GROUP, input.topic(), input.partition())
        });
        progress.and_then(Result::ok)
    });
    for record in history
        .records
        .iter_mut()
        .filter(|record| record.is_open_at(now))
    {
        let state = (shares[record.input as usize].as_ref())
            .and_then(|progress| Some(progress.records.get(&record.offset)?.state));
        let passing = match state {
            Some(ShareRecordState::Exhausted) => Passing::DeliveryLimit,
            Some(state) if state.is_finished() => Passing::Commit,
            _ if partitions[record.input as usize].committed > Some(record.offset) => {
                Passing::Commit
            }
            _ => continue,
        };
        if partitions[record.input as usize].has_hidden_results && record.calls > 0 {
            continue;
        }
        // A skip has no effect but the commit.
        if passing == Passing::Commit
            && scenario.last_resort == LastResort::Skip
            && record.failures > 0
        {
            record.finish = Some((now, Finish::GivenUp));
        } else {
            record.passed.get_or_insert((now, passing));
        }
    }
}
