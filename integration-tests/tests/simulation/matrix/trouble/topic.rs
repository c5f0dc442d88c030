//! Trouble with an input, output or dead-letter topic.

use std::ops::Range;

use crate::matrix::axes::{Broker, Fetches, Topic};
use crate::matrix::director::{Stage, TROUBLE};
use crate::matrix::history::{EXTRA, History, Input, Trouble};
use crate::matrix::world::{GROUP, LETTERS, SECOND, TROUBLED_OUTPUTS, World};

const fn trouble(history: &mut History) -> &mut Trouble {
    &mut history.topic_trouble
}

pub(in crate::matrix) async fn run(stage: &Stage) {
    let (world, broker) = (&stage.world, &stage.world.broker);
    let value = world.scenario.topic;
    let topic = match value {
        Topic::None => return,
        _ if value.blocks_outputs() => TROUBLED_OUTPUTS,
        _ if value.blocks_letters() => LETTERS,
        _ => EXTRA,
    };
    stage.begin(trouble);
    if world.scenario.fails_unwritable_outputs() {
        stage.read_logs().await;
        condemn_unwritten(world);
    }
    // The handler notes when it returns an output or an error that needs the topic. Every member
    // needs the inputs.
    let lasts = || async {
        if topic == EXTRA && value != Topic::RejectedOutputs {
            stage.strike(trouble);
        }
        stage.last(trouble).await;
    };
    match value {
        Topic::None => {}
        Topic::InputMissing | Topic::OutputMissing | Topic::LettersMissing => {
            stage.read_logs().await;
            delete(world, topic);
            lasts().await;
            until_replicas_fit(world).await;
            world.create_topic(topic);
        }
        Topic::InputDenied | Topic::OutputDenied | Topic::LettersDenied => {
            broker.deny_topic(topic);
            lasts().await;
            broker.allow_topic(topic);
        }
        Topic::InputLeaderless | Topic::OutputLeaderless | Topic::LettersLeaderless => {
            broker.remove_leader(topic, 0).unwrap();
            lasts().await;
            // Another trouble may have killed the node for a moment.
            while broker.move_leader(topic, 0, 1).is_err() {
                tokio::time::sleep(SECOND).await;
            }
        }
        Topic::RejectedOutputs => lasts().await,
        Topic::DeletedRecords => {
            stage.triggered().await;
            // Under `latest`, an earlier deletion would leave the handler's trouble no record to
            // meet.
            world
                .until(TROUBLE, SECOND / 10, || {
                    world
                        .history()
                        .records_of(Input::Troubled)
                        .any(|record| record.calls > 0)
                        || stage.members.are_gone()
                })
                .await;
            let (topic, partition) = (Input::Troubled.topic(), Input::Troubled.partition());
            let start = broker.offsets(topic, partition).unwrap().high_watermark * 3 / 4;
            broker.delete_records(topic, partition, start).unwrap();
            forget(world, Input::Troubled, 0..start);
            stage.strike(trouble);
        }
        Topic::Mirrored => fail_over(stage).await,
        Topic::Recreated => {
            stage.triggered().await;
            until_replicas_fit(world).await;
            delete(world, EXTRA);
            world.create_topic(EXTRA);
            world.write_few(Input::Extra);
            stage.strike(trouble);
        }
    }
    stage.end(trouble);
}

/// A topic with a replica on each broker cannot be created while one restarts.
async fn until_replicas_fit(world: &World) {
    if (world.scenario.fetches, world.scenario.broker)
        == (Fetches::FromFollowers, Broker::Failovers)
    {
        let is_up = |node| world.broker.connect(node).is_ok();
        let are_up = || world.broker.node_ids().into_iter().all(is_up);
        world.until(10 * SECOND, SECOND / 20, are_up).await;
    }
}

/// Stops the members, removes the batches after the committed one, and restarts them. The producers
/// follow, as the guide advises.
async fn fail_over(stage: &Stage) {
    let (world, members, input) = (&stage.world, &stage.members, Input::Troubled);
    stage.triggered().await;
    tokio::time::sleep(4 * SECOND).await;
    world.history().without_producers = Some(input);
    members.are_held.set(true);
    members
        .processes()
        .iter()
        .for_each(|process| process.signal());
    let is_idle = || {
        members.processes().is_empty()
            && !world
                .broker
                .transactions()
                .iter()
                .any(|found| found.state.is_open())
    };
    world.until(2 * TROUBLE, SECOND, is_idle).await;
    stage.read_logs().await;
    let committed = world
        .broker
        .committed(GROUP, input.topic(), input.partition())
        .map_or(0, |found| found.offset);
    let cut = world
        .history()
        .records_of(input)
        .find(|record| record.begins_batch && record.offset > committed + 6)
        .map(|record| record.offset);
    if let Some(cut) = cut {
        world
            .broker
            .truncate(input.topic(), input.partition(), cut)
            .unwrap();
        forget(world, input, cut..i64::MAX);
    }
    stage.strike(trouble);
    members.are_held.set(false);
    let moved = world.now();
    // Five seconds are enough for a commit.
    let has_resumed = || {
        let history = world.history();
        let views = history
            .samples_in(moved..world.now())
            .iter()
            .flat_map(|sample| &sample.views);
        views
            .filter_map(|view| view.of(input)?.high_watermark)
            .count()
            >= 5
    };
    world.until(2 * TROUBLE, SECOND, has_resumed).await;
    world.history().without_producers = None;
}

/// The outputs that the handler has already returned meet the trouble too, unless they have been
/// written.
fn condemn_unwritten(world: &World) {
    for record in &mut world.history().records {
        if record.input == Input::Troubled && record.calls > 0 && record.finish.is_none() {
            record.is_bad = true;
            record.failures += 1;
        }
    }
}

fn delete(world: &World, topic: &str) {
    world.broker.delete_topic(topic).unwrap();
    if topic == EXTRA {
        forget(world, Input::Extra, 0..i64::MAX);
    }
}

fn forget(world: &World, input: Input, offsets: Range<i64>) {
    world.note(format_args!(
        "the records of {input:?} at {offsets:?} are deleted"
    ));
    for record in &mut world.history().records {
        if record.input == input && offsets.contains(&record.offset) {
            record.deleted.get_or_insert(world.now());
        }
    }
}
