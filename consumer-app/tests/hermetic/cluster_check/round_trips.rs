//! What the check costs a new connection.

use super::*;
use crate::support::older_broker;

/// The requests with which a producer opens a connection to its leader.
async fn setup_requests(newest_api_versions: i16, is_checked: bool) -> Vec<ApiKey> {
    let cluster = older_broker(1, ApiKey::ApiVersions, 0..=newest_api_versions);
    let builder = builder(&cluster).set(CHECK, &is_checked.to_string());
    let producer = builder.spawn_producer_local().unwrap();
    producer.send(Output::to("t")).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.kill_node(1).await.unwrap();
    cluster.restart_node(1).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.clear_requests();
    producer.send(Output::to("t")).await.unwrap();
    let requests = cluster
        .requests()
        .into_iter()
        .map(|request| request.api_key);
    requests.take_while(|api| *api != ApiKey::Produce).collect()
}

#[test]
fn a_new_connection_takes_one_more_request_before_kafka_4_4_and_none_since() {
    for (newest, added) in [
        (3, Some(ApiKey::Metadata)),
        (4, Some(ApiKey::Metadata)),
        (5, None),
    ] {
        let mut expected = run(setup_requests(newest, false));
        expected.extend(added);
        assert_eq!(run(setup_requests(newest, true)), expected, "v{newest}");
    }
}
