//! Every call that needs a broker ends within `default.api.timeout.ms`, with a retriable error.

mod metadata;

use std::pin::Pin;
use std::time::Duration;

use consumer_app::{Error, OffsetSpec, Result};
use tokio::time::Instant;

use crate::support::{broker_with, produce, read, reader_of, run, tp};

/// A call to the consumer whose successful value is discarded.
type Call<'a> = Pin<Box<dyn Future<Output = Result<()>> + 'a>>;

const LIMIT: Duration = Duration::from_secs(7);

#[test]
fn every_call_keeps_its_deadline_when_the_brokers_do_not_respond() {
    run(async {
        let broker = broker_with(&[3, 0]);
        let settings = [
            ("group.id", "g"),
            ("enable.auto.commit", "false"),
            ("default.api.timeout.ms", &*LIMIT.as_millis().to_string()),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        read(&mut consumer, 3).await;
        // This loads the topic's metadata while the broker still responds.
        consumer.partitions_for("t").await.unwrap();
        broker.freeze_node(1).unwrap();
        let partition = tp(0);
        let handle = consumer.handle();
        let calls: Vec<(&str, Call<'_>)> = vec![
            (
                "list_topics",
                Box::pin(async { handle.list_topics().await.map(drop) }),
            ),
            (
                "partitions_for",
                Box::pin(async { handle.partitions_for("other").await.map(drop) }),
            ),
            (
                "beginning_offsets",
                Box::pin(async { handle.beginning_offsets([&partition]).await.map(drop) }),
            ),
            (
                "end_offsets",
                Box::pin(async { handle.end_offsets([&partition]).await.map(drop) }),
            ),
            (
                "offsets_for_times",
                Box::pin(async {
                    handle
                        .offsets_for_times([(partition.clone(), 1)])
                        .await
                        .map(drop)
                }),
            ),
            (
                "list_offsets",
                Box::pin(async {
                    let specs = [(partition.clone(), OffsetSpec::MaxTimestamp)];
                    handle.list_offsets(specs).await.map(drop)
                }),
            ),
            (
                "seek_to_end",
                Box::pin(async { handle.seek_to_end(&partition).await.map(drop) }),
            ),
            (
                "committed",
                Box::pin(async { handle.committed([&partition]).await.map(drop) }),
            ),
            (
                "commit",
                Box::pin(async { handle.commit_offsets([(partition.clone(), 3)]).await }),
            ),
        ];
        for (name, call) in calls {
            let begun = Instant::now();
            let error = call.await.expect_err(name);
            assert!(
                begun.elapsed() <= LIMIT + Duration::from_millis(1),
                "{name}: {:?}",
                begun.elapsed()
            );
            assert!(error.is_retriable(), "{name}: {error}");
            assert!(
                !matches!(error, Error::Closed | Error::Failed),
                "{name}: {error}"
            );
        }
        // The consumer still works after all these timeouts.
        broker.unfreeze_node(1).unwrap();
        produce(&broker, 0, 1);
        assert_eq!(
            handle.end_offsets([&partition]).await.unwrap()[&partition],
            4
        );
    });
}
