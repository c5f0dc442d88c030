//! The six scenarios of `share_consumer_test.py`, under their original names. Each runs on three
//! brokers.
//!
//! | scenario | variants | must also hold | broken client |
//! |---|---|---|---|
//! | `share_single_topic_partition`, `share_multiple_partitions` | | each record is acknowledged once, and each member takes part | does not acknowledge; skips records |
//! | `share_broker_rolling_bounce`, `share_broker_failure` | stopped or killed; one or two failures | no loss | skips records after a failover |
//! | `share_consumer_bounce`, `share_consumer_failure` | stopped or killed; rolling or all; one or two failures | no loss | accepts before it processes |

use anyhow::{Result, ensure};
use integration_tests::kafka::Production;

use crate::clients::{Client, Tool};
use crate::consumers::MEMBERS;
use crate::members::{Members, State};
use crate::run::{Bounce, Run, SHORT_SESSION_MS, Shutdown, bounces};
use crate::share_ledger::ShareLedger;

const PARTITIONS: usize = 3;

/// Three members share one partition, and acknowledge each record once.
pub(crate) fn share_single_topic_partition(run: &Run, (): ()) -> Result<()> {
    run.kafka().create_topic(&run.name, 1, 1, &[])?;
    acknowledge_all(run, 1)
}

/// Three members share three partitions, and acknowledge each record once.
pub(crate) fn share_multiple_partitions(run: &Run, (): ()) -> Result<()> {
    run.create_topic(PARTITIONS)?;
    acknowledge_all(run, PARTITIONS)
}

fn acknowledge_all(run: &Run, partitions: usize) -> Result<()> {
    let producer = run.start_producer();
    let mut group = ShareGroup::launch(run)?;
    group.wait("5000 produced records", |_| Ok(producer.records() >= 5000))?;
    let produced = finish(producer)?;
    group.drain(run, partitions, |ledger| {
        ledger.total_acknowledged() >= produced
    })?;
    let ledger = &group.ledger;
    let (consumed, acknowledged) = (ledger.total_consumed(), ledger.total_acknowledged());
    ensure!(
        consumed >= produced,
        "records were lost: {consumed} of {produced} were consumed"
    );
    ensure!(
        acknowledged == produced,
        "the brokers confirmed {acknowledged} acknowledgements for {produced} records"
    );
    ensure!(
        !ledger.acknowledged.contains(&0),
        "a member has acknowledged nothing: {:?}",
        ledger.acknowledged
    );
    Ok(())
}

/// A restart of each broker loses no record.
pub(crate) fn share_broker_rolling_bounce(run: &Run, shutdown: Shutdown) -> Result<()> {
    consume_all(run, |group| {
        for node in run.brokers.nodes() {
            run.restart_broker(node, shutdown)?;
        }
        group.await_deliveries(1000)
    })
}

/// The loss of the group coordinator, and of its successor, loses no record.
pub(crate) fn share_broker_failure(
    run: &Run,
    (shutdown, failures): (Shutdown, usize),
) -> Result<()> {
    consume_all(run, |group| {
        for _ in 0..failures {
            run.stop_coordinator(shutdown)?;
            run.brokers.await_in_sync(&run.name)?;
        }
        group.await_deliveries(1000)
    })
}

/// Restarts of the members lose no record, and each restarted member consumes.
pub(crate) fn share_consumer_bounce(
    run: &Run,
    (bounce, shutdown): (Bounce, Shutdown),
) -> Result<()> {
    consume_all(run, |group| {
        for _ in 0..bounces()? {
            if bounce == Bounce::All {
                (0..MEMBERS).try_for_each(|index| group.stop(index, shutdown))?;
            }
            for index in 0..MEMBERS {
                if bounce == Bounce::Rolling {
                    group.stop(index, shutdown)?;
                }
                group.start(index)?;
                group.await_delivery_to(index)?;
            }
        }
        Ok(())
    })
}

/// When one or two members end, the others consume all records.
pub(crate) fn share_consumer_failure(
    run: &Run,
    (shutdown, failures): (Shutdown, usize),
) -> Result<()> {
    consume_all(run, |group| {
        (0..failures).try_for_each(|index| group.stop(index, shutdown))?;
        group.await_deliveries(1000)
    })
}

/// Runs `disrupt` while the group consumes, and checks that every record is delivered at least
/// once.
fn consume_all(run: &Run, disrupt: impl FnOnce(&mut ShareGroup) -> Result<()>) -> Result<()> {
    run.create_topic(PARTITIONS)?;
    let producer = run.start_producer_with_backlog()?;
    let mut group = ShareGroup::launch(run)?;
    disrupt(&mut group)?;
    let produced = finish(producer)?;
    group.drain(run, PARTITIONS, |ledger| {
        ledger.unique_consumed() >= produced
    })?;
    let consumed = group.ledger.unique_consumed();
    ensure!(
        consumed >= produced,
        "records were lost: {consumed} of {produced} were consumed"
    );
    Ok(())
}

/// Stops the producer, and returns the number of its records.
fn finish(producer: Production) -> Result<u64> {
    Ok(producer
        .end()?
        .values()
        .map(|written| written.all.records)
        .sum())
}

type ShareGroup = Members<ShareLedger>;

impl ShareGroup {
    /// Starts the members, and waits until each has consumed records.
    fn launch(run: &Run) -> Result<Self> {
        let mut configs = vec![("share.session.timeout.ms", Some(SHORT_SESSION_MS))];
        if run.client == Client::Broken("does-not-acknowledge") {
            // The scenario ends when the broker has given up on the records.
            configs.push(("share.record.lock.duration.ms", Some("1000")));
            configs.push(("share.delivery.count.limit", Some("2")));
        }
        run.kafka().alter_group_configs(&run.name, &configs)?;
        let options = [
            "--acknowledgement-mode",
            "auto",
            "--offset-reset-strategy",
            "earliest",
        ];
        let mut group = Self::new(ShareLedger::default());
        for index in 0..MEMBERS {
            group.add(
                run,
                Tool::ShareConsumer,
                &format!("member-{index}"),
                &options,
                "",
            )?;
        }
        group.start_all()?;
        group.wait("records at every member", |group| {
            Ok(group.count(State::Running) == MEMBERS && !group.ledger.consumed.contains(&0))
        })?;
        Ok(group)
    }

    /// Waits until `count` more records are consumed.
    fn await_deliveries(&mut self, count: u64) -> Result<()> {
        self.refresh()?;
        let target = self.ledger.total_consumed() + count;
        self.wait(format_args!("{count} more records"), |group| {
            Ok(group.ledger.total_consumed() >= target)
        })
    }

    /// Waits until a member that has just been started consumes a record.
    fn await_delivery_to(&mut self, index: usize) -> Result<()> {
        let before = self.ledger.consumed[index];
        self.wait(format_args!("a record at member {index}"), |group| {
            Ok(group.ledger.consumed[index] > before)
        })
    }

    /// Waits until `is_complete` holds or the brokers have nothing left to deliver, and stops the
    /// members. The second condition turns a lost record into a wrong count instead of a timeout.
    fn drain(
        &mut self,
        run: &Run,
        partitions: usize,
        is_complete: impl Fn(&ShareLedger) -> bool,
    ) -> Result<()> {
        self.wait("the remaining records", |group| {
            if is_complete(&group.ledger) {
                return Ok(true);
            }
            // A failed lookup only means that the wait continues.
            let lags = run.kafka().share_lag(&run.name).unwrap_or_default();
            Ok(lags.into_values().eq(vec![Some(0); partitions]))
        })?;
        self.stop_all()
    }
}
