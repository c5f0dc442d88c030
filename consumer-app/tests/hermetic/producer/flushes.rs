//! Flushes of tasks that share one handle.

use consumer_app::producer::FlushError;

use super::*;

#[test]
fn each_flush_that_waits_for_a_failing_record_reports_it() {
    run(async {
        let broker = broker(1);
        broker.remove_leader("t", 0).unwrap();
        let producer = start(&broker, &[("delivery.timeout.ms", "5000")]);
        enqueue(&producer, numbered(0));
        for result in join_all([producer.flush(), producer.flush()]).await {
            assert_eq!(result.unwrap_err().not_written, 1);
        }
        producer.flush().await.unwrap();
    });
}

/// Flushes a clone of its own, as the guide advises.
async fn publish(producer: &Producer, topic: &str, wait: Duration) -> Result<(), FlushError> {
    let producer = producer.clone();
    enqueue(&producer, Output::to(topic));
    sleep(wait).await;
    producer.flush().await
}

#[test]
fn a_clone_reports_its_lost_record_although_another_task_flushes_first() {
    run(async {
        let broker = broker(1);
        broker.create_topic("payments", 1).unwrap();
        broker.deny_topic("payments");
        let producer = start(&broker, &[]);
        let (payments, _) = tokio::join!(
            publish(&producer, "payments", 2 * SECOND),
            publish(&producer, "t", SECOND)
        );
        assert_eq!(payments.unwrap_err().not_written, 1);
        publish(&producer, "t", SECOND).await.unwrap();
    });
}
