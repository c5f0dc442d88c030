//! An idle consumer sends two Fetch requests per second to each node, and does little else.

use std::time::Duration;

use tokio::time::sleep;

use super::warm_up;
use crate::support::traffic::fetches;
use crate::support::{broker_of, reader_of, run};

const NODES: usize = 3;
const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn an_idle_consumer_sends_two_fetches_per_second_and_node() {
    for polls in [false, true] {
        run(async {
            let broker = broker_of(NODES as i32, 12);
            let mut consumer = reader_of(&broker, 12, &[]).await;
            warm_up(&broker, &mut consumer, &[0, 1, 2]).await;
            sleep(Duration::from_secs(2)).await;
            let before = consumer.metrics().await.unwrap();
            broker.clear_requests();
            if polls {
                let records = consumer.poll(MINUTE).await.unwrap();
                assert!(records.is_empty());
            } else {
                sleep(MINUTE).await;
            }
            // `fetch.max.wait.ms` is 500.
            let requests = fetches(&broker).len();
            assert!(requests <= NODES * 121, "{requests} requests");
            let others = broker.requests().len() - requests;
            assert!(others <= 4, "{others} other requests");
            // Each request costs five actor messages: Reserve, Granted, StartJob, FetchDone and
            // LaneIdle. The watchdog adds eight checks.
            let messages = consumer.metrics().await.unwrap().messages - before.messages;
            let allowed = 5 * requests as u64 + 30;
            assert!(messages <= allowed, "{messages} messages");
        });
    }
}
