//! Handlers and listeners that use their thread without waiting.

use std::sync::mpsc;

use consumer_app::{Consumer, OffsetReset, RebalanceContext, RebalanceListener, TopicPartition};
use futures_util::StreamExt;
use test_broker::ApiKey;
use tokio::runtime::Builder;
use tokio::sync::Notify;

use super::*;

#[derive(Clone, Copy, Debug)]
enum Entry {
    Records,
    Batches,
    Stream,
}

/// Each call blocks the only thread for 10 ms, and the 40th sends the signal from another thread.
/// Returns how many calls follow it.
#[expect(clippy::disallowed_methods, reason = "the handler must block")]
fn calls_after_the_signal(entry: Entry, concurrency: usize) -> usize {
    let servers = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let servers = servers.unwrap();
    let broker = servers.block_on(TestBroker::builder().topic("t", 1).start());
    let broker = broker.unwrap();
    (0..20).for_each(|round| append(&broker, 0, round * 500..(round + 1) * 500, 10));
    let (stop, stopped) = oneshot::channel::<()>();
    let processor = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("g")
        .auto_offset_reset(OffsetReset::Earliest)
        .processor(["t"])
        .concurrency(concurrency)
        .shutdown_on(stopped);
    let calls = Counter::default();
    let (counter, stop) = (calls.clone(), Mutex::new(Some(stop)));
    let call = move || {
        counter.count_if(true);
        if counter.get() == 40 {
            let stop = stop.lock().unwrap().take();
            std::thread::spawn(|| drop(stop)).join().unwrap();
        }
        std::thread::sleep(SECOND / 100);
        std::future::ready(Handled::Ok(()))
    };
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let task = runtime.spawn(async move {
        match entry {
            Entry::Records => processor.run(move |_| call()).await,
            Entry::Batches => processor.run_batches(2, move |_| call()).await,
            Entry::Stream => {
                let mut deliveries = processor.stream().await?;
                while let Some(delivery) = deliveries.next().await {
                    let delivery = delivery?;
                    call().await.unwrap();
                    delivery.ack();
                }
                Ok(())
            }
        }
    });
    runtime.block_on(task).unwrap().unwrap();
    calls.get() - 40
}

actor_kit::long_test!(p11_no_call_starts_after_the_shutdown_signal);
fn p11_no_call_starts_after_the_shutdown_signal() {
    for (entry, concurrency) in [
        (Entry::Records, 16),
        (Entry::Records, 500),
        (Entry::Batches, 16),
        (Entry::Stream, 16),
    ] {
        let late = calls_after_the_signal(entry, concurrency);
        assert_eq!(late, 0, "{entry:?} with {concurrency}");
    }
}

/// Blocks in `assigned` until the sender of `release` is dropped.
struct BlockingListener {
    entered: Arc<Notify>,
    release: Mutex<mpsc::Receiver<()>>,
}

impl RebalanceListener for BlockingListener {
    async fn assigned(&self, _: &RebalanceContext, _: &[TopicPartition]) {
        self.entered.notify_one();
        let _ = self.release.lock().unwrap().recv();
    }
}

#[tokio::test]
async fn heartbeats_continue_while_the_listener_blocks() {
    let broker = TestBroker::builder().topic("t", 1).start().await.unwrap();
    let (entered, (release, released)) = (Arc::new(Notify::new()), mpsc::channel());
    let observed = async {
        entered.notified().await;
        broker.clear_requests();
        while broker.requests_of(ApiKey::Heartbeat).len() < 3 {
            sleep(SECOND / 100).await;
        }
        drop(release);
    };
    let processor = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .group_id("g")
        .set("group.protocol", "classic")
        .set("heartbeat.interval.ms", "20")
        .rebalance_listener(BlockingListener {
            entered: Arc::clone(&entered),
            release: Mutex::new(released),
        })
        .processor(["t"])
        .shutdown_on(observed)
        .run(|_| async { Handled::Ok(()) });
    timeout(60 * SECOND, processor).await.unwrap().unwrap();
}
