//! Exactly-once effects: payments and offsets are written in one SQLite transaction, and a restart
//! resumes from the database.
//!
//! The job assigns all partitions to itself. If a second instance runs, the primary key of
//! `payments` rejects its duplicates.

mod demo;

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use consumer_app::{Consumer, Records};
use rusqlite::{Connection, OptionalExtension};

const SCHEMA: &str = "
    CREATE TABLE payments (topic TEXT, part INT, kafka_offset INT, amount INT, PRIMARY KEY (topic, part, kafka_offset));
    CREATE TABLE offsets (topic TEXT, part INT, next_offset INT, leader_epoch INT, PRIMARY KEY (topic, part));";

async fn run(servers: &str, database: &Path) -> Result<()> {
    let mut db = Connection::open(database)?;
    let mut consumer = Consumer::builder()
        .bootstrap_servers(servers)
        .set("auto.offset.reset", "none") // fail if a stored offset is no longer valid
        .enable_partition_eof(true)
        .set("max.poll.records", "10") // records per transaction
        .build()
        .await?;
    let result = consume(&mut consumer, &mut db).await;
    let closed = consumer.close(Duration::from_secs(10)).await;
    result?;
    Ok(closed?)
}

async fn consume(consumer: &mut Consumer, db: &mut Connection) -> Result<()> {
    let partitions = consumer.partitions_for("payments").await?;
    consumer.assign(partitions.clone()).await?;
    for partition in &partitions {
        let query = "SELECT next_offset, leader_epoch FROM offsets WHERE topic = ? AND part = ?";
        let key = (partition.topic(), partition.partition());
        let stored = db.query_row(query, key, |row| Ok((row.get(0)?, row.get(1)?)));
        match stored.optional()? {
            Some((offset, Some(epoch))) => {
                consumer.seek_with_epoch(partition, offset, epoch).await?
            }
            Some((offset, None)) => consumer.seek(partition, offset).await?,
            None => _ = consumer.seek_to_beginning(partition).await?,
        }
    }
    let mut unfinished: HashSet<_> = partitions.into_iter().collect();
    while !unfinished.is_empty() {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        // Never poll again after a failed transaction: the position is already past its records.
        tokio::task::block_in_place(|| save(db, &records))?;
        for eof in records.partition_eofs() {
            unfinished.remove(&eof.partition);
        }
    }
    Ok(())
}

fn save(db: &mut Connection, records: &Records) -> Result<()> {
    let transaction = db.transaction()?;
    for record in records {
        let amount: i64 = record.value_str()?.context("null payment")?.parse()?;
        let row = (record.topic(), record.partition(), record.offset(), amount);
        transaction.execute("INSERT INTO payments VALUES (?, ?, ?, ?)", row)?;
    }
    for (tp, next) in records.next_offsets() {
        let row = (tp.topic(), tp.partition(), next.offset, next.leader_epoch);
        transaction.execute("REPLACE INTO offsets VALUES (?, ?, ?, ?)", row)?;
    }
    Ok(transaction.commit()?)
}

#[tokio::main]
async fn main() -> Result<()> {
    let broker = demo::broker().await?;
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("ledger.db");
    let db = Connection::open(&path)?;
    db.execute_batch(SCHEMA)?;
    let query = "SELECT sum(amount) FROM payments";
    let total = || db.query_row(query, (), |row| row.get::<_, i64>(0));

    // The first run fails between writing a batch and writing its offsets.
    db.execute_batch(
        "CREATE TRIGGER outage BEFORE INSERT ON offsets WHEN NEW.next_offset > 25
         BEGIN SELECT RAISE(ABORT, 'simulated failure'); END",
    )?;
    let error = run(&broker.bootstrap_servers(), &path).await.unwrap_err();
    println!("stopped at a total of {}: {error}", total()?);
    assert!((1..demo::TOTAL).contains(&total()?));

    db.execute_batch("DROP TRIGGER outage")?;
    run(&broker.bootstrap_servers(), &path).await?;
    println!("restarted and reached {}", total()?);
    assert_eq!(total()?, demo::TOTAL);
    assert_eq!(demo::committed(&broker), 0);
    Ok(())
}
