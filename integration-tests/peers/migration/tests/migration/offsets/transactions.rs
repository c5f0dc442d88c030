//! Offsets in transactions, and in topics that transactions have written.

use consumer_app::Error;
use consumer_app::producer::{Output, Producer, Transaction};
use integration_tests::kafka::{Outcome, Transactions};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, Producer as _};

use super::*;

/// A committed transaction has the offsets 0 to 9 and an aborted one 11 to 20, each followed by its
/// marker. An open one begins at 22.
fn transactional() -> Result<Topic> {
    let topic = Topic::empty()?;
    topic.kafka.produce(ProduceSpec {
        transactions: Some(Transactions {
            id: topic.name.clone(),
            records_each: 10,
            outcomes: vec![Outcome::Commit, Outcome::Abort],
            leave_open: true,
        }),
        ..topic.spec(0, 30)
    })?;
    Ok(topic)
}

impl Pair {
    /// Lets both pass the markers and aborted records at the end of [`transactional`].
    async fn reach_the_end(&mut self) {
        let end = in_time(self.old.recv()).await.map(drop);
        assert_eq!(end, Err(KafkaError::PartitionEOF(0)));
        let end = in_time(self.new.recv()).await;
        assert!(matches!(end, Err(Error::PartitionEof(_))), "{end:?}");
    }

    /// A transactional producer of each client. rdkafka's has fenced its predecessor.
    fn producers(&self) -> Result<(BaseProducer, Producer)> {
        let [old, new] = CLIENTS.map(|client| self.topic.group(client));
        let servers = self.topic.kafka.bootstrap_servers();
        let old: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", servers)
            .set("transactional.id", old)
            .create()?;
        old.init_transactions(PATIENCE)?;
        let builder = Producer::builder().config(&ConsumerConfig::librdkafka());
        let builder = builder.bootstrap_servers(servers);
        Ok((old, builder.set("transactional.id", &new).build_blocking()?))
    }

    /// Begins a transaction of each producer, with `next` as the offset of partition 0.
    async fn begin(&self, (old, new): &(BaseProducer, Producer), next: i64) -> Result<Transaction> {
        old.begin_transaction()?;
        let member = self.old.group_metadata().context("no group")?;
        let list = self.topic.list(&[(0, Offset::Offset(next))])?;
        old.send_offsets_to_transaction(&list, &member, PATIENCE)?;

        let mut transaction = new.begin().await?;
        let offsets = [(self.topic.partition(0), next.into())];
        transaction.add_offsets(self.new.group_metadata().await?, offsets.into());
        Ok(transaction)
    }

    /// Waits until the markers of the transactions are written, since both clients request stable
    /// offsets.
    async fn stable_offsets(&self) -> Result<[Commits; 2]> {
        self.old.committed(PATIENCE)?;
        self.new.committed(&self.new.assignment()).await?;
        self.topic.committed()
    }
}

async fn read_transactional(keys: Keys<'_>) -> Result<Pair> {
    let keys = [keys, &[("enable.partition.eof", "true")]].concat();
    let pair = Pair::unassigned(transactional()?, &keys)?;
    pair.old.assign(&pair.topic.list(&[(0, Offset::Stored)])?)?;
    pair.new.assign([pair.topic.partition(0)]).await?;
    Ok(pair)
}

#[tokio::test]
async fn automatic_stores_pass_markers_and_aborted_records() -> Result<()> {
    let mut pair = read_transactional(&[]).await?;
    pair.receive(0..10).await?;
    pair.reach_the_end().await;
    assert_eq!(pair.close().await?, both(&[(0, 22)]));
    Ok(())
}

#[tokio::test]
async fn a_stored_record_passes_no_marker() -> Result<()> {
    let mut pair = read_transactional(MANUAL_STORES).await?;
    pair.receive(0..9).await?;
    (pair.old).store_offset_from_message(&in_time(pair.old.recv()).await?)?;
    let message = in_time(pair.new.recv()).await?;
    pair.new.store_offset(&message)?;
    pair.reach_the_end().await;
    assert_eq!(pair.close().await?, both(&[(0, 10)]));
    Ok(())
}

#[tokio::test]
async fn the_watermarks_end_before_an_open_transaction() -> Result<()> {
    let mut pair = read_transactional(MANUAL_COMMITS).await?;
    pair.receive(0..10).await?;
    pair.reach_the_end().await;
    let (topic, partition) = (&pair.topic, pair.topic.partition(0));
    topic.kafka.delete_records(&topic.name, 0, 3)?;
    let beginning = pair.new.beginning_offsets([&partition]).await?[&partition];
    let end = pair.new.end_offsets([&partition]).await?[&partition];
    assert_eq!(
        pair.old.fetch_watermarks(&topic.name, 0, PATIENCE)?,
        (3, 22)
    );
    assert_eq!((beginning, end), (3, 22));
    Ok(())
}

#[tokio::test]
async fn only_a_committed_transaction_commits_its_offsets_and_an_abort_does_not_seek() -> Result<()>
{
    let mut pair = Pair::after(100, MANUAL_COMMITS).await?;
    let producers = pair.producers()?;
    pair.begin(&producers, 100).await?.commit().await?;
    producers.0.commit_transaction(PATIENCE)?;
    assert_eq!(pair.stable_offsets().await?, both(&[(0, 100)]));

    pair.receive(100..200).await?;
    pair.begin(&producers, 200).await?.abort().await?;
    producers.0.abort_transaction(PATIENCE)?;
    assert_eq!(pair.stable_offsets().await?, both(&[(0, 100)]));
    pair.receive(200..201).await
}

#[tokio::test]
async fn an_empty_transaction_fences_the_predecessor_like_init_transactions() -> Result<()> {
    let pair = Pair::after(100, MANUAL_COMMITS).await?;
    let predecessors = pair.producers()?;
    let transaction = pair.begin(&predecessors, 100).await?;
    let output = Output::to(&pair.topic.name).partition(1).value("result");
    transaction.enqueue_with_receipt(output).await?.await?;

    let (_old, new) = pair.producers()?;
    new.begin().await?.abort().await?;
    predecessors.0.commit_transaction(PATIENCE).unwrap_err();
    transaction.commit().await.unwrap_err();
    assert_eq!(pair.stable_offsets().await?, both(&[]));
    Ok(())
}
