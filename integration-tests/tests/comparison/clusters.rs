//! The clusters that are compared.

use std::sync::LazyLock;
use std::time::Duration;

use anyhow::Result;
use integration_tests::kafka::{Cluster, OlderRelease};
use test_broker::{SessionCacheConfig, ShareAssignor, TestBroker};

/// The node that accepts transactional batches without verifying them with a coordinator.
pub(crate) const TRANSACTIONS: i32 = 2;
/// Slots of the session cache of [`SMALL`]: two in each of the eight shards.
pub(crate) const SLOTS: usize = 16;
/// `connections.max.idle.ms` of [`SMALL`].
pub(crate) const MAX_IDLE: Duration = Duration::from_secs(2);

/// The racks of the two nodes. With `RACK_AWARE`, a leader directs consumers to the follower in
/// their rack (KIP-392).
const RACKS: [(i32, &str); 2] = [(1, "a"), (2, "b")];
const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Settings that make Kafka's coordinators assign at once, as the test broker does, and that forbid
/// mixing the group protocols. The offsets topic has an odd partition count: with an even one,
/// every group might have a different coordinator than in the test broker, which has 50 partitions.
const GROUPS: [(&str, &str); 7] = [
    ("offsets.topic.num.partitions", "5"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.consumer.assignor.offload.enable", "false"),
    ("group.consumer.migration.policy", "disabled"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.assignor.offload.enable", "false"),
    ("group.coordinator.append.linger.ms", "0"),
];

/// Kafka looks for transactions that have timed out at this interval, which is 10 s by default.
const TIMEOUT_CHECK: (&str, &str) = (
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    "200",
);

/// A cluster of two nodes. It starts on first use and ends with the process; each subject uses its
/// own topics.
pub(crate) static KAFKA: LazyLock<Cluster> = LazyLock::new(|| {
    let mut kafka = Cluster::builder().nodes(2).short_share_timeouts();
    for (node, rack) in RACKS {
        kafka = kafka.node_property(node, "broker.rack", rack);
    }
    for (key, value) in GROUPS {
        kafka = kafka.property(key, value);
    }
    kafka
        .property("replica.selector.class", RACK_AWARE)
        .property(TIMEOUT_CHECK.0, TIMEOUT_CHECK.1)
        .property("auto.create.topics.enable", "true")
        .node_property(
            TRANSACTIONS,
            "transaction.partition.verification.enable",
            "false",
        )
        .start()
        .unwrap_or_else(|error| panic!("{error}"))
});

/// A single node with few session slots and a short idle timeout. An automatically created topic
/// can only be placed on that node, so its metadata is predictable. Only one subject may open
/// sessions on it.
static SMALL: LazyLock<Cluster> = LazyLock::new(|| {
    Cluster::builder()
        .property("auto.create.topics.enable", "true")
        .property(
            "max.incremental.fetch.session.cache.slots",
            &SLOTS.to_string(),
        )
        .property("connections.max.idle.ms", &MAX_IDLE.as_millis().to_string())
        .start()
        .unwrap_or_else(|error| panic!("{error}"))
});

/// One node for a single subject, which compacts its logs and kills it.
static DISRUPTED: LazyLock<Cluster> = LazyLock::new(|| {
    let kafka = Cluster::builder().property("log.cleaner.backoff.ms", "200");
    kafka.start().unwrap_or_else(|error| panic!("{error}"))
});

/// One node with an authorizer, for a single subject. It allows whatever has no ACL.
static AUTHORIZED: LazyLock<Cluster> = LazyLock::new(|| {
    let mut kafka = Cluster::builder().short_share_timeouts();
    for (key, value) in GROUPS {
        kafka = kafka.property(key, value);
    }
    kafka
        .property(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .property("allow.everyone.if.no.acl.found", "true")
        .property("auto.create.topics.enable", "true")
        .start()
        .unwrap_or_else(|error| panic!("{error}"))
});

/// One node of the last release without `transaction.version`.
static OLDER: LazyLock<Cluster> = LazyLock::new(|| {
    let kafka = Cluster::builder().older(OlderRelease::V3_9);
    let kafka = kafka.property(TIMEOUT_CHECK.0, TIMEOUT_CHECK.1);
    kafka.start().unwrap_or_else(|error| panic!("{error}"))
});

/// The clusters that a subject runs on. Subjects share Kafka's clusters, but each has its own test
/// broker.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Clusters {
    Two,
    Small,
    Disrupted,
    Authorized,
    Older,
}

impl Clusters {
    pub(crate) async fn start(self) -> Result<(&'static Cluster, TestBroker)> {
        Ok(match self {
            Self::Two => {
                let mut broker = TestBroker::builder().nodes(2);
                for (node, rack) in RACKS {
                    broker = broker.rack(node, rack);
                }
                let broker = broker.rack_aware_replica_selector(true);
                let broker = broker.share_assignor(ShareAssignor::Simple);
                (&KAFKA, broker.start().await?)
            }
            Self::Disrupted => (&DISRUPTED, TestBroker::builder().start().await?),
            Self::Authorized => (&AUTHORIZED, TestBroker::builder().start().await?),
            Self::Older => (
                &OLDER,
                TestBroker::builder().transaction_version(0).start().await?,
            ),
            Self::Small => {
                let mut sessions = SessionCacheConfig::default();
                sessions.slots = SLOTS;
                let broker = TestBroker::builder()
                    .session_cache(sessions)
                    .connections_max_idle(MAX_IDLE);
                (&SMALL, broker.start().await?)
            }
        })
    }
}
