//! Lock expiry and renewal (KIP-1222).

use anyhow::Result;
use tokio::time::sleep;

use super::group::{Group, SHORT_LOCK, Setting};
use crate::engine::Pair;
use crate::requests::share::{ACCEPT, RENEW, ack, acknowledge, fetch, open};

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    expiry(pair).await?;
    renewal(pair, "renewal", &[]).await?;
    renewal(pair, "no-renewal", &[Setting::NoRenewal]).await
}

async fn expiry(pair: &mut Pair) -> Result<()> {
    let settings = [Setting::ShortLocks, Setting::DeliveryLimit(2)];
    let mut group = Group::with_batches(pair, "expiry", &settings, 2).await?;
    group.run([("open", open().batch_size(10))]).await?;
    sleep(SHORT_LOCK / 2).await;
    group
        .run([
            ("renew one batch", ack(10..=19, RENEW).renews()),
            ("woken by the expiry", open().by("b").exactly(1)),
            ("renewed", ack(10..=19, ACCEPT)),
            ("expired and taken", ack(0..=0, ACCEPT)),
            ("expired", ack(1..=1, ACCEPT)),
            ("renew when expired", ack(1..=1, RENEW).renews()),
            ("last attempt", fetch()),
        ])
        .await?;
    sleep(SHORT_LOCK * 3 / 2).await;
    group
        .run([("expired on the last attempt", ack(1..=9, ACCEPT))])
        .await
}

async fn renewal(pair: &mut Pair, name: &str, settings: &[Setting]) -> Result<()> {
    let mut group = Group::with_batches(pair, name, settings, 2).await?;
    group
        .run([
            ("open", open().records(10)),
            ("with limits", fetch().ack(0..=0, RENEW).renews()),
            ("the same epoch again", acknowledge().epoch(1)),
            (
                "zero limits",
                fetch().zero_limits().ack(0..=0, RENEW).renews(),
            ),
            ("mixed", ack(1..=1, ACCEPT).ack(2..=2, RENEW).renews()),
            ("accept again", ack(1..=1, ACCEPT)),
            ("declared only", ack(3..=3, ACCEPT).renews()),
        ])
        .await
}
