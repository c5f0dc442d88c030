//! A processor resumes from its commit metadata, and exchanges its partition with a Java consumer.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::Result;
use consumer_app::processor::{Delivery, Order};
use integration_tests::kafka::ProduceSpec;
use integration_tests::{Client, Member};
use tokio::time::{sleep, timeout};

use super::member::{LIMIT, PROTOCOLS, builder};
use super::shared::KAFKA;

#[tokio::test]
async fn java_takes_over_at_the_first_unfinished_record_and_hands_back() -> Result<()> {
    for protocol in PROTOCOLS {
        let (name, settings) = (
            format!("takeover-{protocol}"),
            [("group.protocol", protocol)],
        );
        KAFKA.create_topic(&name, 1, 1, &[])?;
        KAFKA.produce(ProduceSpec::new(&name, 1_000))?;
        assert_eq!(
            process(&name, &settings, &[10, 700], 998).await?.len(),
            1_000
        );
        assert_eq!(process(&name, &settings, &[10], 1).await?, [10, 700]);

        let folder = tempfile::tempdir()?;
        let mut java = Member::start(
            &KAFKA,
            &name,
            Client::Java,
            &settings,
            folder.path(),
            "java",
        )?;
        let (mut offsets, start) = (Vec::new(), Instant::now());
        while offsets.last() != Some(&999) && start.elapsed() < LIMIT {
            sleep(Duration::from_millis(100)).await;
            offsets.extend(java.records()?.into_iter().map(|(_, offset)| offset));
        }
        assert_eq!(offsets, Vec::from_iter(10..1_000));
        java.terminate()?;
        java.left()?;

        KAFKA.produce(ProduceSpec::new(&name, 2))?;
        assert_eq!(process(&name, &settings, &[], 2).await?, [1_000, 1_001]);
    }
    Ok(())
}

/// Runs a processor that never finishes the `stuck` offsets, until `count` others have succeeded.
/// Returns the delivered offsets.
async fn process(
    name: &str,
    settings: &[(&str, &str)],
    stuck: &'static [i64],
    count: u64,
) -> Result<Vec<i64>> {
    let processor = builder(&KAFKA, name, settings)
        .processor([name])
        .order(Order::Unordered)
        .drain_timeout(Duration::ZERO);
    let (handle, (sender, delivered)) = (processor.handle(), std::sync::mpsc::channel());
    let done = async {
        while handle.metrics().succeeded < count {
            sleep(Duration::from_millis(50)).await;
        }
    };
    let handler = move |record: Delivery| {
        sender.send(record.offset()).unwrap();
        async move {
            if stuck.contains(&record.offset()) {
                std::future::pending::<()>().await;
            }
            Ok::<_, Infallible>(())
        }
    };
    timeout(LIMIT, processor.shutdown_on(done).run(handler)).await??;
    Ok(delivered.try_iter().collect())
}
