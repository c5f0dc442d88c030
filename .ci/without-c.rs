//! A service without Cargo features, which `.ci/lean` builds without a C compiler. It prints a
//! topic's first partition.
//!
//! Usage: `service BOOTSTRAP_SERVERS TOPIC RECORDS`

use std::time::Duration;

use consumer_app::{Consumer, TopicPartition};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, servers, topic, count] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("expected BOOTSTRAP_SERVERS TOPIC RECORDS".into());
    };
    let partition = TopicPartition::new(topic.as_str(), 0);
    let mut consumer = Consumer::builder()
        .bootstrap_servers(servers)
        .build()
        .await?;
    consumer.assign_at([(partition.clone(), 0)]).await?;
    while consumer.position(&partition) < Some(count.parse()?) {
        for record in &consumer.poll(Duration::from_secs(1)).await? {
            println!("{} {:?}", record.offset(), record.value());
        }
    }
    Ok(consumer.close(Duration::from_secs(10)).await?)
}
