//! The application without a processor: a poll loop, a `recv` loop, a task per partition stream,
//! and a share consumer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use consumer_app::share::AcknowledgeType;
use consumer_app::{
    Consumer, ConsumerBuilder, Error, Message, PartitionStream, Result, TopicPartition,
};
use futures_util::{FutureExt, StreamExt};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};

use super::ownership::Listener;
use super::{pattern, topics};
use crate::matrix::axes::{Api, Assignment, Caller, Commits, Damage, Subscription};
use crate::matrix::history::{Input, RecordId};
use crate::matrix::members::Process;
use crate::matrix::traffic::id_of;
use crate::matrix::world::{
    DRAIN_TIMEOUT, POLL_TIMEOUT, POLLS_PER_SELDOM_COMMIT, RETRY_DELAY, SECOND,
};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(20);

async fn subscribed(process: &Process, builder: ConsumerBuilder) -> Result<Consumer> {
    let consumer = builder.spawn_local()?;
    process.consumer.get_or_init(|| consumer.handle());
    match process.world.scenario.subscription {
        _ if process.world.scenario.assignment == Assignment::Manual => {
            let inputs = Input::ALL.into_iter().filter(|it| *it != Input::Late);
            let all =
                Vec::from_iter(inputs.map(|it| TopicPartition::new(it.topic(), it.partition())));
            process.assigned(&all);
            consumer.assign(all).await?;
        }
        Subscription::Pattern => consumer.subscribe_pattern(&pattern(process)).await?,
        _ => consumer.subscribe(topics(process)).await?,
    }
    Ok(consumer)
}

/// Returns whether the records are stored. A shutdown abandons a call that takes longer than a
/// processor's drain.
async fn store(process: &Arc<Process>, records: Vec<RecordId>) -> bool {
    tokio::select! {
        biased;
        result = process.call(records).store() => result.is_ok(),
        () = async { Arc::clone(process).signalled().await; sleep(DRAIN_TIMEOUT).await } => false,
    }
}

/// The result of a poll, or `None` after the signal.
async fn unless_signalled<T>(process: &Arc<Process>, poll: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = Arc::clone(process).signalled() => None,
        polled = poll => Some(polled),
    }
}

pub(super) async fn poll(process: &Arc<Process>, builder: ConsumerBuilder) -> Result<()> {
    let (caller, commits) = (
        process.world.scenario.caller,
        process.world.scenario.commits,
    );
    let builder = builder
        .set(
            "enable.auto.commit",
            &process.world.scenario.commits_start().to_string(),
        )
        .set("auto.commit.interval.ms", "1000")
        .rebalance_listener(Listener::of(process));
    let mut consumer = subscribed(process, builder).await?;
    let (mut result, mut polls) = (Ok(()), 0_u32);
    while let Some(polled) = unless_signalled(process, consumer.poll(POLL_TIMEOUT)).await {
        let records = match polled {
            Ok(records) => records,
            // This application waits for the broker's log and ACLs to be repaired.
            Err(Error::Partition(_)) if process.world.scenario.damage == Damage::Reads => continue,
            // The batch was damaged only in transit, so another fetch succeeds.
            Err(Error::CorruptBatch {
                partition,
                position,
                ..
            }) => {
                drop(consumer.seek(&partition, position).await);
                continue;
            }
            Err(error) if error.needs_operator() => {
                result = Err(error);
                break;
            }
            Err(error) => {
                process.failed(&error);
                continue;
            }
        };
        (records.iter()).for_each(|it| process.delivered(it.topic_partition(), it.offset()));
        polls += 1;
        let is_due = records.is_empty() || polls % POLLS_PER_SELDOM_COMMIT == 0;
        let mut failed = Vec::new();
        for part in records.by_partition() {
            let Some(first) = part.iter().next().map(|record| record.offset()) else {
                continue;
            };
            if !store(
                process,
                part.iter().map(|record| id_of(record.value())).collect(),
            )
            .await
            {
                // Each fails only for a partition that the member has lost, and can no longer
                // commit.
                drop(consumer.pause([part.topic_partition()]).await);
                drop(consumer.seek(part.topic_partition(), first).await);
                process.moves_to(part.topic_partition(), first);
                failed.push(part.topic_partition().clone());
            } else if caller == Caller::CommitsEachRecord {
                part.iter()
                    .for_each(|record| drop(consumer.commit_record(&record)));
            }
        }
        // The next commit makes up for one that fails or is abandoned.
        match caller {
            _ if commits == Commits::Automatic => {}
            _ if commits == Commits::Seldom && !is_due => {}
            Caller::Awaits => drop(unless_signalled(process, consumer.commit()).await),
            Caller::CommitsEachRecord => drop(consumer.commit()),
        }
        if !failed.is_empty() {
            sleep(RETRY_DELAY).await;
        }
        for partition in failed {
            drop(consumer.resume([&partition]).await);
        }
    }
    result.and(close(process, consumer).await)
}

/// A manual assignment has no revocation, at which the listener would commit.
async fn close(process: &Process, mut consumer: Consumer) -> Result<()> {
    if process.world.scenario.assignment == Assignment::Manual {
        drop(timeout(4 * SECOND, consumer.commit()).await);
        return despite_missing_commit(consumer.close(4 * SECOND).await);
    }
    despite_missing_commit(consumer.close(8 * SECOND).await).inspect(|()| process.closed())
}

/// A fault can prevent the commit of a close. The promises judge the repeats that follow.
fn despite_missing_commit(closed: Result<()>) -> Result<()> {
    use consumer_app::{Error, GroupError};
    match closed {
        Err(Error::Group(error)) if matches!(*error, GroupError::ClosedWithoutCommit { .. }) => {
            Ok(())
        }
        closed => closed,
    }
}

/// Waits for one message, and adds those that are ready. The actors share this thread, so no
/// rebalance can begin after the first.
async fn gather(consumer: &mut Consumer, messages: &mut Vec<Message>, most: usize) -> Result<()> {
    let Ok(first) = timeout(RETRY_DELAY, consumer.recv()).await else {
        return Ok(());
    };
    messages.push(first?);
    while messages.len() < most
        && let Some(next) = consumer.recv().now_or_never()
    {
        messages.push(next?);
    }
    Ok(())
}

/// Stores the position, which must therefore not have passed a record that `recv` has yet to
/// return.
fn store_position(consumer: &Consumer, partition: &TopicPartition) {
    if let Some(position) = consumer.position(partition) {
        // This fails once the partition has another owner.
        drop(consumer.store_next_offset(partition, position));
    }
}

pub(super) async fn recv(process: &Arc<Process>, builder: ConsumerBuilder) -> Result<()> {
    // The loop holds messages across calls, so a call must not mark them as processed.
    let builder = builder
        .enable_auto_offset_store(false)
        .set(
            "enable.auto.commit",
            &process.world.scenario.commits_start().to_string(),
        )
        .rebalance_listener(Listener::of(process));
    let mut consumer = subscribed(process, builder).await?;
    let (caller, most) = (
        process.world.scenario.caller,
        process.world.scenario.messages_per_call(),
    );
    let (mut result, mut messages) = (Ok(()), Vec::new());
    let (mut retries, mut committed) = (VecDeque::new(), Instant::now());
    while result.is_ok()
        && let Some(gathered) =
            unless_signalled(process, gather(&mut consumer, &mut messages, most)).await
    {
        if gathered.as_ref().is_err_and(Error::needs_operator) {
            result = gathered;
        }
        messages.sort_by(|one, other| one.topic_partition().cmp(other.topic_partition()));
        for run in messages.chunk_by(|one, next| one.topic_partition() == next.topic_partition()) {
            let partition = run[0].topic_partition();
            if !store(process, run.iter().map(|it| id_of(it.value())).collect()).await {
                // Each fails only for a partition that the member has lost, and can no longer
                // commit.
                drop(consumer.pause([partition]).await);
                drop(consumer.seek(partition, run[0].offset()).await);
                retries.push_back((Instant::now() + RETRY_DELAY, partition.clone()));
                continue;
            }
            if caller == Caller::CommitsEachRecord {
                run.iter().for_each(|it| drop(consumer.commit_record(it)));
            }
            store_position(&consumer, partition);
        }
        if messages.is_empty() {
            // Positions also pass transaction markers.
            (consumer.assignment().iter()).for_each(|it| store_position(&consumer, it));
        }
        // A backlog would wait for a round trip after every few messages.
        if committed.elapsed() >= RETRY_DELAY {
            match caller {
                Caller::Awaits => drop(unless_signalled(process, consumer.commit()).await),
                Caller::CommitsEachRecord => drop(consumer.commit()),
            }
            committed = Instant::now();
        }
        messages.clear();
        while let Some((_, partition)) = retries.pop_front_if(|(at, _)| *at <= Instant::now()) {
            drop(consumer.resume([&partition]).await);
        }
    }
    result.and(close(process, consumer).await)
}

pub(super) async fn streams(process: &Arc<Process>, builder: ConsumerBuilder) -> Result<()> {
    let stores = process.world.scenario.api == Api::StoringStreams;
    let consumer = subscribed(process, builder.enable_auto_offset_store(!stores)).await?;
    let (handle, signal) = (consumer.handle(), Arc::clone(process).signalled());
    let closing = spawn_local(async move {
        signal.await;
        handle.close(CLOSE_TIMEOUT).await
    });
    let (handle, mut failure) = (consumer.handle(), None);
    let mut partitions = consumer.into_partition_streams(DRAIN_TIMEOUT);
    while let Some(partition) = partitions.next().await {
        match partition {
            Ok(partition) => drop(spawn_local(serve(Arc::clone(process), partition, stores))),
            Err(error) if error.needs_operator() && failure.is_none() => {
                failure = Some(error);
                let handle = handle.clone();
                spawn_local(async move { handle.close(CLOSE_TIMEOUT).await });
            }
            Err(_) => sleep(RETRY_DELAY / 10).await,
        }
    }
    match failure {
        Some(error) => Err(error),
        None => despite_missing_commit(closing.await.unwrap()),
    }
}

/// After a failure the task drops its stream, whose replacement repeats the item.
async fn serve(process: Arc<Process>, mut partition: PartitionStream, stores: bool) {
    while let Some(records) = partition.next().await {
        if !store(
            &process,
            records.iter().map(|record| id_of(record.value())).collect(),
        )
        .await
        {
            return;
        }
        if let Some(last) = records.iter().last().filter(|_| stores) {
            // This fails once the partition has another owner.
            drop(partition.store_next_offset(last.offset() + 1));
        }
    }
}

pub(super) async fn share_poll(process: &Arc<Process>, builder: ConsumerBuilder) -> Result<()> {
    let builder = builder
        .set("share.acknowledgement.mode", "explicit")
        .renew_share_locks();
    let mut consumer = builder.spawn_share_local()?;
    process.consumer.get_or_init(|| consumer.handle());
    consumer.subscribe(topics(process)).await?;
    let mut result = Ok(());
    while let Some(polled) =
        unless_signalled(process, consumer.poll_at_most(20, POLL_TIMEOUT)).await
    {
        let records = match polled {
            Ok(records) => records,
            Err(error) if error.needs_operator() => {
                result = Err(error);
                break;
            }
            Err(_) => continue,
        };
        // The close releases the rest.
        for record in records.iter().take_while(|_| process.is_working()) {
            let kind = match store(process, vec![id_of(record.value())]).await {
                true => AcknowledgeType::Accept,
                false => AcknowledgeType::Release,
            };
            // This fails if the lock was lost, and the broker then delivers the record again.
            drop(consumer.acknowledge(&record, kind));
        }
    }
    let closed = consumer.close(8 * SECOND).await;
    result.and(closed)
}
