//! The metrics as a Prometheus exporter receives them.

use consumer_app::{Consumer, MetricsExporter, TopicPartition};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};

use crate::support::{broker_with, builder, read, reader_of, run, tp};

/// Records the consumer's current metrics, and returns the lines that Prometheus would scrape.
async fn scrape(
    consumer: &Consumer,
    recorder: &PrometheusRecorder,
    exporter: &mut MetricsExporter,
) -> Vec<String> {
    let metrics = consumer.metrics().await.unwrap();
    metrics::with_local_recorder(recorder, || {
        MetricsExporter::describe();
        exporter.record(&metrics);
    });
    let text = recorder.handle().render();
    text.lines().map(str::to_owned).collect()
}

/// Prometheus computes rates from counters, so a new consumer with the same client id must continue
/// them.
#[test]
fn counters_continue_across_consumers_and_gauges_end_with_their_exporter() {
    run(async {
        let broker = broker_with(&[10]);
        let recorder = PrometheusBuilder::new().build_recorder();
        for (count, total) in [(5, 5), (3, 8)] {
            let settings = [
                ("client.id", "billing"),
                ("max.poll.records", &*count.to_string()),
            ];
            let mut consumer = reader_of(&broker, 1, &settings).await;
            read(&mut consumer, count).await;
            let mut exporter = MetricsExporter::default();
            let lines = scrape(&consumer, &recorder, &mut exporter).await;
            let line = format!(
                "kafka_consumer_fetch_manager_metrics_records_consumed_total{{client_id=\"billing\"}} {total}"
            );
            assert!(lines.contains(&line), "{lines:#?}");
            drop(exporter);
            let text = recorder.handle().render();
            let lag = text
                .lines()
                .find(|line| line.starts_with("kafka_consumer_fetch_manager_metrics_records_lag{"));
            assert!(lag.unwrap().ends_with(" NaN"), "{lag:?}");
        }
    });
}

#[test]
fn prometheus_shows_javas_names_with_tags_as_labels() {
    run(async {
        let broker = broker_with(&[10]);
        let settings = [("client.id", "billing"), ("max.poll.records", "3")];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        read(&mut consumer, 3).await;
        let recorder = PrometheusBuilder::new().build_recorder();
        let mut exporter = MetricsExporter::default();
        let lines = scrape(&consumer, &recorder, &mut exporter).await;
        let has = |line: &str| lines.iter().any(|other| other == line);
        let group = "kafka_consumer_fetch_manager_metrics";
        let all = format!("{group}_records_consumed_total{{client_id=\"billing\"}} 3");
        assert!(has(&all), "{lines:#?}");
        let tags = "client_id=\"billing\",topic=\"t\",partition=\"0\"";
        assert!(
            has(&format!("{group}_records_lag{{{tags}}} 7")),
            "{lines:#?}"
        );
        assert!(has(&format!("# TYPE {group}_records_lag gauge")));
        assert!(has(&format!(
            "# TYPE {group}_records_consumed_total counter"
        )));
        // The counter keeps rising, and the lag of an unassigned partition becomes NaN.
        read(&mut consumer, 3).await;
        consumer.assign(None::<TopicPartition>).await.unwrap();
        let lines = scrape(&consumer, &recorder, &mut exporter).await;
        let has = |line: &str| lines.iter().any(|other| other == line);
        assert!(has(&all.replace(" 3", " 6")), "{lines:#?}");
        assert!(
            has(&format!("{group}_records_lag{{{tags}}} NaN")),
            "{lines:#?}"
        );
    });
}

#[test]
fn metrics_of_an_unassigned_topic_expire_and_totals_keep_counting() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = builder(&broker).spawn_local().unwrap();
        let recorder = PrometheusBuilder::new().build_recorder();
        let mut exporter = MetricsExporter::default();
        for total in [10, 20] {
            consumer.assign([tp(0)]).await.unwrap();
            read(&mut consumer, 10).await;
            consumer.assign(None::<TopicPartition>).await.unwrap();
            let lines = scrape(&consumer, &recorder, &mut exporter).await;
            let suffix = format!("topic=\"t\"}} {total}");
            let mut totals = lines
                .iter()
                .filter(|line| line.contains("records_consumed_total"));
            assert!(totals.any(|line| line.ends_with(&suffix)), "{lines:#?}");

            tokio::time::sleep(std::time::Duration::from_secs(60)).await;
            scrape(&consumer, &recorder, &mut exporter).await;
            let metrics = consumer.metrics().await.unwrap();
            assert!(metrics.topics.is_empty(), "{:?}", metrics.topics);
            assert_eq!(metrics.records_consumed(), total);
        }
    });
}
