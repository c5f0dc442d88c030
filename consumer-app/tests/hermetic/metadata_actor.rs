//! The metadata actor in isolation, against the test broker.

use std::sync::Arc;

use consumer_app::testing::messages::{SnapshotChanged, WatchTopics};
use consumer_app::testing::{ApiKey, Harness, TestBroker, builder, run};
use kafka_types::{ClusterSnapshot, ErrorCode, NodeId};

/// The snapshot that both the coordinator and the fetch actor receive.
async fn watched(broker: &TestBroker, watch: WatchTopics) -> Arc<ClusterSnapshot> {
    let builder = builder(broker).set("allow.auto.create.topics", "false");
    let metadata = Harness::metadata(builder.group_id("g"));
    metadata.send(watch).await;
    loop {
        let SnapshotChanged(cluster) = metadata.sent.next().await;
        assert_eq!(metadata.copies.next::<SnapshotChanged>().await.0, cluster);
        if !cluster.topics.is_empty() {
            return cluster;
        }
    }
}

fn broker() -> test_broker::Builder {
    TestBroker::builder()
        .nodes(2)
        .rack(1, "a")
        .replication_factor(2)
        .topic("t", 3)
        .topic("u", 1)
}

#[test]
fn a_snapshot_has_racks_replicas_and_the_missing_topics() {
    run(async {
        let broker = broker().start_in_memory().unwrap();
        let watch = WatchTopics {
            names: ["t".into(), "x".into()].into(),
            ..WatchTopics::default()
        };
        let cluster = watched(&broker, watch).await;
        assert_eq!(cluster.topics.len(), 1);
        assert_eq!(cluster.topics["t"].partitions.len(), 3);
        assert_eq!(cluster.topics["t"].replicas.of(2).len(), 2);
        assert_eq!(cluster.racks, [(NodeId(1), "a".into())].into());
        let missing = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        assert_eq!(cluster.missing, [("x".into(), missing)].into());
    });
}

#[test]
fn a_topic_id_is_resolved_even_if_metadata_lacks_lookup_by_id() {
    run(async {
        // Metadata supports topic ids from version 12 on (KIP-516).
        for newest in [12, 11] {
            let broker = broker().api_versions(ApiKey::Metadata, 0..=newest);
            let broker = broker.start_in_memory().unwrap();
            let id = broker.topic_id("u").unwrap();
            let watch = WatchTopics {
                ids: [id].into(),
                ..WatchTopics::default()
            };
            let cluster = watched(&broker, watch).await;
            assert_eq!(cluster.topics.len(), 1, "{newest}");
            let found = cluster.topic_with_id(id).unwrap();
            assert_eq!(&*found.topic.name, "u");
        }
    });
}

#[test]
fn all_topics_are_listed() {
    run(async {
        let broker = broker().start_in_memory().unwrap();
        let watch = WatchTopics {
            all: true,
            ..WatchTopics::default()
        };
        let cluster = watched(&broker, watch).await;
        let names: Vec<_> = cluster.topics.keys().map(|name| &**name).collect();
        assert_eq!(names, ["t", "u"]);
    });
}
