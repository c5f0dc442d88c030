//! What an operator does through the processor's handle and with signals.

use std::time::Duration;

use consumer_app::processor::ControlError;
use tokio::time::{sleep, timeout};

use crate::matrix::application::route_name;
use crate::matrix::axes::{Controls, Remedy};
use crate::matrix::director::{Stage, TROUBLE};
use crate::matrix::history::{Dismissal, Finish, History, Input, MAIN, Pause, Record, RecordId};
use crate::matrix::promises::STALL;
use crate::matrix::world::SECOND;

/// `skip` tries for 10 s to cancel a call, and a transaction may have to end first.
const DISMISSAL_LIMIT: Duration = Duration::from_secs(20);

pub(in crate::matrix) async fn pause(stage: &Stage) {
    stage.triggered().await;
    match stage.world.scenario.controls {
        Controls::Pause => pause_for(stage, None, 12 * SECOND).await,
        Controls::RoutePause => pause_for(stage, Some(MAIN), 16 * SECOND).await,
        Controls::BothPauses => {
            let of_processor = async {
                sleep(2 * SECOND).await;
                pause_for(stage, None, 2 * SECOND).await;
            };
            tokio::join!(biased; pause_for(stage, Some(MAIN), 18 * SECOND), of_processor);
        }
        _ => {}
    }
}

/// A process that starts meanwhile pauses itself.
async fn pause_for(stage: &Stage, topic: Option<&'static str>, time: Duration) {
    let (world, now) = (&stage.world, stage.world.now());
    let handles = || {
        let processes = stage.members.processes().into_iter();
        let handles =
            processes.filter_map(|process| Some((process.id, process.processor.get()?.clone())));
        handles.map(|(id, handle)| match topic {
            Some(topic) => (
                id,
                handle.route(&route_name(world.scenario.subscription, topic)),
            ),
            None => (id, handle),
        })
    };
    world.note(format_args!(
        "{} is paused for {time:?}",
        topic.unwrap_or("the processor")
    ));
    let refusing = handles().filter(|(_, handle)| handle.pause() == Err(ControlError::Stopped));
    let refused_by = refusing.map(|(id, _)| id).collect();
    world.history().pauses.push(Pause {
        topic,
        during: now..now + time,
        refused_by,
    });
    sleep(time).await;
    handles().for_each(|(_, handle)| drop(handle.resume()));
}

pub(in crate::matrix) async fn remedy(stage: &Stage) {
    let (world, remedy) = (&stage.world, stage.world.scenario.remedy);
    if remedy == Remedy::Wait
        || world
            .until(TROUBLE - 4 * SECOND, SECOND, || stage.members.are_gone())
            .await
    {
        return;
    }
    for process in stage.members.working() {
        let Some(handle) = process
            .processor
            .get()
            .filter(|_| remedy != Remedy::Restart)
        else {
            process.signal();
            continue;
        };
        let unfinished = handle.metrics().oldest_unfinished.into_iter();
        let mut stuck = unfinished
            .filter(|record| record.age >= STALL)
            .filter_map(|stuck| {
                let input = Input::named(stuck.partition.topic(), stuck.partition.partition())?;
                // A recreated topic has each offset again. Only a share group still reports the
                // deleted topic's records.
                let history = world.history();
                let same = history
                    .records_of(input)
                    .filter(|record| record.offset == stuck.offset);
                let rank = |record: &&Record| {
                    let is_kept = world.scenario.api.is_share() && record.deleted.is_some();
                    let has_existed = record.deleted.is_none_or(|at| at + stuck.age > world.now());
                    (
                        has_existed || is_kept,
                        record.calls > 0 && record.finish.is_none(),
                        is_kept,
                    )
                };
                let id = same.max_by_key(rank)?.id;
                Some((id, stuck))
            });
        let Some((record, stuck)) = stuck.next() else {
            continue;
        };
        world.note(format_args!(
            "{remedy:?} for {} at {}",
            stuck.partition, stuck.offset
        ));
        // The commit can come before the call returns.
        let before = world.history().records[record].finish;
        world.history().records[record]
            .finish
            .get_or_insert((world.now(), Finish::ByOperator));
        let called = world.now();
        stage.is_operator_waiting.set(true);
        let result = match remedy {
            Remedy::Skip => {
                timeout(DISMISSAL_LIMIT, handle.skip(&stuck.partition, stuck.offset)).await
            }
            _ => {
                timeout(
                    DISMISSAL_LIMIT,
                    handle.dead_letter(&stuck.partition, stuck.offset),
                )
                .await
            }
        };
        stage.is_operator_waiting.set(false);
        stage.read_logs().await;
        let history = &mut *world.history();
        let record = match lettered_namesake(history, record, called) {
            Some(namesake) if remedy == Remedy::DeadLetter => {
                if history.records[record].effects.is_empty() {
                    history.records[record].finish = before;
                }
                history.records[namesake].finish = Some((called, Finish::ByOperator));
                namesake
            }
            _ => record,
        };
        let own = &mut history.records[record];
        if result != Ok(Ok(())) && own.effects.is_empty() && own.letters.is_empty() {
            own.finish = before;
            // The letter may still be written.
            own.is_bad |= remedy == Remedy::DeadLetter;
        }
        history.dismissals.push(Dismissal {
            record,
            result: result.ok(),
        });
    }
}

/// A processor keeps retrying the records that it has received from a deleted topic, so one offset
/// can name two records. Returns the other one, if the letter was written for it alone.
fn lettered_namesake(history: &History, id: RecordId, since: Duration) -> Option<RecordId> {
    let own = &history.records[id];
    let mut same = (history.records_of(own.input)).filter(|record| record.offset == own.offset);
    let has_letter = |record: &Record| record.letters.iter().any(|at| *at >= since);
    let found = same.find(|record| has_letter(record))?;
    (!has_letter(own)).then_some(found.id)
}
