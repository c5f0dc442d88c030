//! Static members (KIP-345): a restart causes no rebalance, and a duplicate instance id causes an
//! error.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use consumer_app::{Consumer, TopicPartition};
use integration_tests::kafka::Cluster;

use super::member::{LIMIT, PROTOCOLS, builder, poll_until};

async fn start(kafka: &Cluster, group: &str, protocol: &str, instance: &str) -> Result<Consumer> {
    let settings = [
        ("group.protocol", protocol),
        ("group.instance.id", instance),
    ];
    let consumer = builder(kafka, group, &settings).build().await?;
    consumer.subscribe(["t"]).await?;
    Ok(consumer)
}

/// Polls both members until each owns half of the partitions.
async fn divide(one: &mut Consumer, two: &mut Consumer) -> Result<()> {
    let half = |consumer: &Consumer| consumer.assignment().len() == 3;
    let begin = Instant::now();
    while !(half(one) && half(two)) {
        ensure!(
            begin.elapsed() < LIMIT,
            "{:?} {:?}",
            one.assignment(),
            two.assignment()
        );
        one.poll(Duration::from_millis(50)).await?;
        two.poll(Duration::from_millis(50)).await?;
    }
    Ok(())
}

fn owned(consumer: &Consumer) -> BTreeSet<TopicPartition> {
    consumer.assignment().into_iter().collect()
}

#[tokio::test]
async fn restarting_a_static_member_causes_no_rebalance() -> Result<()> {
    let kafka = crate::cluster()
        .property("group.initial.rebalance.delay.ms", "0")
        .start()?;
    kafka.create_topic("t", 6, 1, &[])?;
    for protocol in PROTOCOLS {
        let group = format!("static-{protocol}");
        let mut one = start(&kafka, &group, protocol, "one").await?;
        // The member that restarts must join only once, because kfake rebalances if any byte of its
        // subscription differs.
        poll_until(&mut one, |_, _| (), |one| one.assignment().len() == 6).await?;
        let mut two = start(&kafka, &group, protocol, "two").await?;
        divide(&mut one, &mut two).await?;
        let before = (owned(&one), owned(&two));
        // `group_metadata` returns the state as of the last poll.
        one.poll(Duration::ZERO).await?;
        let generation = one.group_metadata().await?.generation_id;
        two.close(Duration::from_secs(5)).await?;
        one.poll(Duration::from_secs(2)).await?;
        let mut two = start(&kafka, &group, protocol, "two").await?;
        divide(&mut one, &mut two).await?;
        // This poll is long enough for any rebalance to reach the member.
        one.poll(Duration::from_secs(6)).await?;
        let after = (owned(&one), owned(&two));
        ensure!(after == before, "{protocol}: {before:?} {after:?}");
        let now = one.group_metadata().await?.generation_id;
        println!("{protocol}: generation {generation} before, {now} after");
        ensure!(now == generation);
        one.close(Duration::from_secs(5)).await?;
        two.close(Duration::from_secs(5)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_duplicate_instance_id_is_reported_to_one_of_the_members() -> Result<()> {
    let kafka = crate::cluster()
        .property("group.initial.rebalance.delay.ms", "0")
        .start()?;
    kafka.create_topic("t", 6, 1, &[])?;
    for protocol in PROTOCOLS {
        let group = format!("double-{protocol}");
        let has_all = |consumer: &Consumer| consumer.assignment().len() == 6;
        let mut older = start(&kafka, &group, protocol, "one").await?;
        poll_until(&mut older, |_, _| (), has_all).await?;
        let mut newer = start(&kafka, &group, protocol, "one").await?;
        let begin = Instant::now();
        // The classic protocol fences the older member, whereas KIP-848 rejects the newer one.
        let (fenced, error) = loop {
            ensure!(
                begin.elapsed() < LIMIT,
                "{protocol}: neither member received an error"
            );
            if let Err(error) = newer.poll(Duration::from_millis(50)).await {
                break ("newer", error.to_string());
            }
            if let Err(error) = older.poll(Duration::from_millis(50)).await {
                break ("older", error.to_string());
            }
        };
        println!("{protocol}: the {fenced} one: {error}");
        ensure!(error.contains("group.instance.id"), "{error}");
        let expected = if protocol == "classic" {
            "older"
        } else {
            "newer"
        };
        ensure!(fenced == expected);
        let other = if fenced == "older" {
            &mut newer
        } else {
            &mut older
        };
        poll_until(other, |_, _| (), has_all).await?;
        older.close(Duration::from_secs(5)).await?;
        newer.close(Duration::from_secs(5)).await?;
    }
    Ok(())
}
