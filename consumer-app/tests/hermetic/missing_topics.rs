//! Reading never creates a topic. A write leaves that to the broker.

use std::time::Duration;

use consumer_app::ConsumerConfig;
use consumer_app::admin::NewTopic;
use consumer_app::processor::{BoxError, Delivery};
use consumer_app::producer::Output;

use crate::support::{broker_with, builder, run};

#[test]
fn a_job_on_a_misspelt_topic_fails() {
    run(async {
        let broker = broker_with(&[10]);
        let job = builder(&broker).group_id("g").processor(["tt"]).until_end();
        let result = job.run(async |_| std::io::Result::Ok(())).await;
        let error = result.unwrap_err().to_string();
        assert!(error.contains("UNKNOWN_TOPIC_OR_PARTITION"), "{error}");
        assert!(broker.topic_id("tt").is_err());
    });
}

#[test]
fn a_consumer_that_starts_first_creates_its_topic_only_if_that_is_allowed() {
    for is_allowed in [false, true] {
        run(async {
            let broker = broker_with(&[0]);
            let mut member = builder(&broker).group_id("g");
            if is_allowed {
                member = member.set("allow.auto.create.topics", "true");
            }
            let mut consumer = member.spawn_local().unwrap();
            consumer.subscribe(["later"]).await.unwrap();
            consumer.poll(Duration::from_secs(10)).await.unwrap();
            let admin = builder(&broker).spawn_admin_local().unwrap();
            let is_created = admin.create_topic(NewTopic::new("later", 12)).await;
            assert_eq!(is_created.unwrap(), !is_allowed);
        });
    }
}

#[test]
fn an_output_creates_its_topic_in_both_dialects() {
    async fn copy(_: Delivery) -> Result<Vec<Output>, BoxError> {
        Ok(vec![Output::to("new").value("copy")])
    }
    for config in [ConsumerConfig::default(), ConsumerConfig::librdkafka()] {
        run(async {
            let broker = broker_with(&[3]);
            let member = builder(&broker).config(&config).group_id("g");
            let job = member.processor(["t"]).until_end();
            job.run_transform(copy).await.unwrap();
            assert_eq!(broker.records("new").unwrap().len(), 3);
        });
    }
}
