//! The member with a task per partition stream.

use std::time::Duration;

use anyhow::Result;
use consumer_app::{Consumer, PartitionStream};
use futures_util::StreamExt;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::{CLOSE, fault, print};

pub(crate) async fn run(consumer: Consumer, shutdown: impl Future) -> Result<()> {
    let handle = consumer.handle();
    let close = async {
        shutdown.await;
        if let Err(error) = handle.close(CLOSE).await {
            fault(&format!("close: {error}"));
        }
    };
    let mut tasks = JoinSet::new();
    let split = async {
        let mut partitions = consumer.into_partition_streams(CLOSE / 2);
        while let Some(partition) = partitions.next().await {
            match partition {
                Ok(partition) => drop(tasks.spawn(read(partition))),
                Err(error) => fault(&format!("poll: {error}")),
            }
        }
    };
    tokio::join!(close, split);
    tasks.join_all().await.into_iter().collect()
}

/// The delay lets revocations find items in progress.
async fn read(mut partition: PartitionStream) -> Result<()> {
    while let Some(records) = partition.next().await {
        sleep(Duration::from_millis(fastrand::u64(..100))).await;
        print(&records)?;
    }
    Ok(())
}
