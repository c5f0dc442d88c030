//! Finds transactional ids that node 1 coordinates on both brokers, and compares the state of their
//! transactions.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeTransactionsRequest, FetchRequest};
use record_batch::entries;
use tokio::time::{Instant, sleep};

use super::pair::Pair;
use super::setup::only_partition;
use super::side::{Side, WAIT_LIMIT};
use crate::requests::{Fetch, text};

/// The key type of transactional ids.
const TRANSACTION: i8 = 1;
const DESCRIBE_TRANSACTIONS: i16 = 0;
const FETCH: i16 = 17;
/// The number of consecutive ids among which node 1 coordinates at least one.
const IDS_TRIED: usize = 200;
/// Markers take a few milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A transactional id at its coordinator.
#[derive(Debug)]
struct Described {
    state: String,
    producer_id: i64,
    epoch: i16,
}

impl Pair {
    /// Returns an unused transactional id that starts with `name` and that node 1 coordinates on
    /// both brokers.
    pub(crate) async fn transactional_id(&mut self, name: &str) -> Result<String> {
        self.wait_for_producer_ids(1).await?;
        for _ in 0..IDS_TRIED {
            self.ids_named += 1;
            let id = format!("{name}-{}", self.ids_named);
            if self.real_coordinator(TRANSACTION, &id).await? == 1 {
                self.broker.move_transaction_coordinator(&id, 1)?;
                let unknown = ResponseError::TransactionalIdNotFound.code();
                self.wait_until(1, &describe(&id), DESCRIBE_TRANSACTIONS, |response| {
                    response
                        .transaction_states
                        .iter()
                        .all(|state| state.error_code == unknown)
                })
                .await?;
                return Ok(id);
            }
        }
        bail!("node 1 coordinates no transactional id {name}")
    }

    /// Waits until both brokers have written any markers and `done` accepts the state's name, and
    /// compares the states. Stores the producer id under the transactional id, and returns the
    /// epoch.
    pub(crate) async fn settle_transaction(
        &mut self,
        case: &str,
        id: &str,
        done: fn(&str) -> bool,
    ) -> Result<i16> {
        let end = Instant::now() + WAIT_LIMIT;
        let (real, ours) = loop {
            let (real, ours) = (self.real_transaction(id).await?, self.our_transaction(id)?);
            if [&real, &ours]
                .iter()
                .all(|own| !own.state.starts_with("Prepare") && done(&own.state))
            {
                break (real, ours);
            }
            ensure!(
                Instant::now() < end,
                "{case}: Kafka stays at {real:?}, the test broker at {ours:?}"
            );
            sleep(POLL_INTERVAL).await;
        };
        let fact = |side: &mut Side,
                    Described {
                        state,
                        producer_id,
                        epoch,
                    }: &Described| {
            let is_new = side.names.producer(id) != *producer_id;
            side.names.set_producer(id, *producer_id);
            format!("{state}, epoch {epoch}, new producer id: {is_new}")
        };
        let facts = (fact(&mut self.real, &real), fact(&mut self.ours, &ours));
        self.compare_fact::<DescribeTransactionsRequest>(
            case,
            DESCRIBE_TRANSACTIONS,
            facts.0,
            facts.1,
        );
        Ok(real.epoch)
    }

    async fn real_transaction(&mut self, id: &str) -> Result<Described> {
        let received = self
            .real
            .call(1, &describe(id), DESCRIBE_TRANSACTIONS)
            .await?;
        let response = received.response.map_err(anyhow::Error::msg)?;
        let found = response
            .transaction_states
            .first()
            .context("no transaction")?;
        ensure!(found.error_code == 0, "describe {id}: {found:?}");
        Ok(Described {
            state: found.transaction_state.to_string(),
            producer_id: found.producer_id.0,
            epoch: found.producer_epoch,
        })
    }

    fn our_transaction(&self, id: &str) -> Result<Described> {
        let mut all = self.broker.transactions().into_iter();
        let found = all.find(|found| found.transactional_id == id);
        let found = found.with_context(|| format!("the test broker does not know {id}"))?;
        Ok(Described {
            state: format!("{:?}", found.state),
            producer_id: found.producer_id,
            epoch: found.producer_epoch,
        })
    }

    /// Compares what `read_committed` returns from `offset` on, except for producer ids and the
    /// times of markers. Returns Kafka's last stable offset.
    pub(crate) async fn compare_committed_log(
        &mut self,
        case: &str,
        topic: &str,
        offset: i64,
    ) -> Result<i64> {
        let fetch = Fetch::of([(topic, 0, offset)]).isolation(1).wait(0);
        let (real, stable) = committed_log(&mut self.real, &fetch).await?;
        let (ours, _) = committed_log(&mut self.ours, &fetch).await?;
        self.compare_fact::<FetchRequest>(case, FETCH, real, ours);
        Ok(stable)
    }
}

fn describe(id: &str) -> DescribeTransactionsRequest {
    DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id).into()])
}

async fn committed_log(side: &mut Side, fetch: &Fetch) -> Result<(String, i64)> {
    let request = fetch.request(FETCH, &side.names);
    let response = side
        .call(1, &request, FETCH)
        .await?
        .response
        .map_err(anyhow::Error::msg)?;
    let found = only_partition(&response)?;
    let aborted = found.aborted_transactions.iter().flatten();
    let aborted: Vec<i64> = aborted.map(|aborted| aborted.first_offset).collect();
    let (error, stable, end) = (
        found.error_code,
        found.last_stable_offset,
        found.high_watermark,
    );
    let mut text = format!("error {error}, stable {stable}, end {end}, aborted {aborted:?}");
    for entry in entries(found.records.as_deref().unwrap_or_default()) {
        let header = *entry?.header();
        let (offset, epoch, sequence) = (
            header.base_offset(),
            header.producer_epoch(),
            header.base_sequence(),
        );
        text += &format!(
            "; {offset}: epoch {epoch}, sequence {sequence}, {} bytes",
            header.size()
        );
    }
    Ok((text, stable))
}
