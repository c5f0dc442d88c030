//! A broker leaves, and a broker of another cluster with the same topic takes its address. Every
//! address is also a bootstrap server.

use consumer_app::ShareConsumer;
use test_broker::{Fault, RequestSummary, ResponseError};
use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// How the client learns which cluster an address leads to.
#[derive(Debug, Clone, Copy)]
enum Brokers {
    /// The broker checks the ApiVersions request.
    Current,
    /// The client compares the id of a Metadata response.
    Older,
    /// As for `Older`, after the login.
    WithSasl,
}

struct Clusters {
    own: TestBroker,
    other: TestBroker,
    router: Arc<Router>,
    brokers: Brokers,
}

impl Clusters {
    /// Node 1 leads `t`, and coordinates the group `g`.
    fn start(brokers: Brokers) -> Self {
        let [own, other] = [1, 2].map(|seed| {
            let settings = TestBroker::builder().seed(seed).topic("t", 1);
            let settings = settings.nodes(3).replication_factor(3);
            let settings = match brokers {
                Brokers::Current => settings,
                Brokers::Older => settings.api_versions(ApiKey::ApiVersions, 0..=4),
                Brokers::WithSasl => settings.sasl(["PLAIN"]),
            };
            let cluster = settings.start_in_memory().unwrap();
            cluster.set_user("user", "password");
            cluster.move_leader("t", 0, 1).unwrap();
            cluster.move_coordinator("g", 1).unwrap();
            cluster
        });
        Self {
            router: Router::new(&own),
            own,
            other,
            brokers,
        }
    }

    fn builder(&self) -> ConsumerBuilder {
        let builder = Consumer::builder()
            .bootstrap_servers(&self.own.bootstrap_servers())
            .connector(Arc::<Router>::clone(&self.router));
        match self.brokers {
            Brokers::Current | Brokers::Older => builder,
            Brokers::WithSasl => builder
                .set("security.protocol", "SASL_PLAINTEXT")
                .set("sasl.mechanism", "PLAIN")
                .set("sasl.username", "user")
                .set("sasl.password", "password"),
        }
    }

    fn consumer(&self) -> ConsumerBuilder {
        self.builder().set("auto.offset.reset", "earliest")
    }

    async fn reuse_address(&self, node: i32) {
        self.router.lead(node as usize, &self.other, node);
        self.own.kill_node(node).await.unwrap();
    }

    /// Keeps node 1 in the metadata, as a controller does until it has fenced the broker.
    async fn reuse_advertised_address(&self) {
        self.reuse_address(1).await;
        self.own.restart_node(1).await.unwrap();
        self.own.move_leader("t", 0, 1).unwrap();
        self.own.move_coordinator("g", 1).unwrap();
    }

    async fn fence_after(&self, time: Duration) {
        sleep(time).await;
        self.own.kill_node(1).await.unwrap();
    }

    #[track_caller]
    fn assert_other_was_only_checked(&self) {
        let requests = self.other.requests();
        assert!(!requests.is_empty(), "{:?}", self.brokers);
        for request in requests {
            let is_check = match &request.summary {
                RequestSummary::Metadata { topics, .. } => {
                    topics.as_ref().is_some_and(Vec::is_empty)
                }
                _ => matches!(
                    request.api_key,
                    ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
                ),
            };
            assert!(is_check, "{:?}: {request:?}", self.brokers);
        }
    }
}

fn with_each_kind_of_broker(test: impl AsyncFn(Clusters)) {
    for brokers in [Brokers::Current, Brokers::Older, Brokers::WithSasl] {
        run(async { test(Clusters::start(brokers)).await });
    }
}

#[test]
fn an_idle_producer_writes_only_to_its_own_cluster() {
    with_each_kind_of_broker(async |clusters| {
        let producer = clusters.builder().spawn_producer_local().unwrap();
        producer.send(Output::to("t")).await.unwrap();
        clusters.reuse_address(1).await;
        sleep(20 * SECOND).await;
        for _ in 0..10 {
            producer.send(Output::to("t")).await.unwrap();
        }
        assert_eq!(clusters.own.records("t").unwrap().len(), 11);
        clusters.assert_other_was_only_checked();
    });
}

#[test]
fn a_group_member_reads_and_commits_only_in_its_own_cluster() {
    with_each_kind_of_broker(async |clusters| {
        produce(&clusters.own, 0, 1);
        produce(&clusters.other, 0, 9);
        let mut consumer = clusters.consumer().group_id("g").spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [0]);
        clusters.reuse_advertised_address().await;
        produce(&clusters.own, 0, 2);
        let (offsets, ()) = tokio::join!(read(&mut consumer, 2), clusters.fence_after(9 * SECOND));
        assert_eq!(offsets, [1, 2]);
        consumer.close(30 * SECOND).await.unwrap();
        clusters.assert_other_was_only_checked();
    });
}

#[test]
fn a_share_consumer_acquires_only_records_of_its_own_cluster() {
    async fn next_offset(consumer: &mut ShareConsumer) -> i64 {
        let records = consumer.poll(60 * SECOND).await.unwrap();
        let offset = records.iter().next().expect("a record").offset();
        consumer.commit().await.unwrap().into_result().unwrap();
        offset
    }
    with_each_kind_of_broker(async |clusters| {
        let builder = clusters.builder().group_id("g");
        let mut consumer = builder.spawn_share_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert!(consumer.poll(20 * SECOND).await.unwrap().is_empty());
        produce(&clusters.own, 0, 1);
        assert_eq!(next_offset(&mut consumer).await, 0);
        clusters.reuse_advertised_address().await;
        produce(&clusters.own, 0, 1);
        let (offset, ()) =
            tokio::join!(next_offset(&mut consumer), clusters.fence_after(9 * SECOND));
        assert_eq!(offset, 1);
        clusters.assert_other_was_only_checked();
    });
}

#[test]
fn an_admin_deletes_only_in_its_own_cluster() {
    with_each_kind_of_broker(async |clusters| {
        let admin = clusters.builder().spawn_admin_local().unwrap();
        admin.cluster().await.unwrap();
        clusters.reuse_advertised_address().await;
        let (deleted, ()) = tokio::join!(admin.delete_topic("t"), clusters.fence_after(9 * SECOND));
        assert!(deleted.unwrap());
        assert!(clusters.own.topic_id("t").is_err());
        clusters.assert_other_was_only_checked();
    });
}

/// The search for a coordinator tries the bootstrap servers too, although the brokers respond.
#[test]
fn a_bootstrap_server_cannot_introduce_its_cluster_while_a_known_broker_responds() {
    with_each_kind_of_broker(async |clusters| {
        produce(&clusters.own, 0, 1);
        let servers = clusters.own.bootstrap_servers();
        let first = servers.split(',').next().unwrap();
        let builder = clusters.consumer().bootstrap_servers(first).group_id("g");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [0]);
        let loading = Fault::error(ResponseError::CoordinatorNotAvailable);
        clusters
            .own
            .inject(loading.on(ApiKey::FindCoordinator).times(10));
        clusters.reuse_address(1).await;
        for _ in 0..6 {
            assert!(poll(&mut consumer).await.is_empty());
        }
        consumer.close(30 * SECOND).await.unwrap();
        clusters.assert_other_was_only_checked();
    });
}

#[test]
fn a_bootstrap_server_cannot_introduce_its_cluster_while_a_later_one_has_the_old_id() {
    with_each_kind_of_broker(async |clusters| {
        for node in [2, 3] {
            clusters.own.kill_node(node).await.unwrap();
        }
        let producer = clusters.builder().spawn_producer_local().unwrap();
        producer.send(Output::to("t")).await.unwrap();
        // The only broker that the producer knows leaves.
        clusters.own.restart_node(3).await.unwrap();
        clusters.own.move_leader("t", 0, 3).unwrap();
        clusters.reuse_address(1).await;
        producer.send(Output::to("t")).await.unwrap();
        assert_eq!(clusters.own.records("t").unwrap().len(), 2);
        clusters.assert_other_was_only_checked();
    });
}

#[test]
fn one_reused_address_cannot_introduce_its_cluster_while_all_brokers_restart() {
    for listed in 1..=3 {
        with_each_kind_of_broker(async |clusters| {
            let servers = clusters.own.bootstrap_servers();
            let servers = Vec::from_iter(servers.split(',').take(listed)).join(",");
            let builder = clusters.builder().bootstrap_servers(&servers);
            let producer = builder.spawn_producer_local().unwrap();
            producer.send(Output::to("t")).await.unwrap();
            clusters.reuse_address(1).await;
            for node in [2, 3] {
                clusters.own.kill_node(node).await.unwrap();
            }
            let (sent, ()) = tokio::join!(producer.send(Output::to("t")), async {
                sleep(20 * SECOND).await;
                for node in [2, 3] {
                    clusters.own.restart_node(node).await.unwrap();
                }
            });
            sent.unwrap();
            assert_eq!(clusters.own.records("t").unwrap().len(), 2);
            clusters.assert_other_was_only_checked();
        });
    }
}

#[test]
fn all_clients_follow_the_bootstrap_address_to_a_standby_when_their_brokers_are_silent() {
    with_each_kind_of_broker(async |clusters| {
        let standby = &clusters.other;
        produce(&clusters.own, 0, 1);
        produce(standby, 0, 1);
        // The third address is only the bootstrap server, and the standby has addresses of its own.
        let servers = clusters.own.bootstrap_servers();
        let bootstrap = servers.rsplit(',').next().unwrap();
        let (host, port) = bootstrap.rsplit_once(':').unwrap();
        standby.advertise(1, host, port.parse().unwrap()).unwrap();
        for node in [2, 3] {
            standby.kill_node(node).await.unwrap();
        }
        clusters.own.kill_node(3).await.unwrap();
        clusters.router.lead(3, &clusters.own, 1);
        let builder = || clusters.builder().bootstrap_servers(bootstrap);
        let producer = builder().spawn_producer_local().unwrap();
        let admin = builder().spawn_admin_local().unwrap();
        let consumer = clusters.consumer().bootstrap_servers(bootstrap);
        let mut consumer = consumer.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        producer.send(Output::to("t")).await.unwrap();
        read(&mut consumer, 2).await;
        let before = admin.cluster().await.unwrap().id;

        // Without connections, no record can be in doubt.
        for node in [1, 2] {
            clusters.own.kill_node(node).await.unwrap();
            clusters.own.restart_node(node).await.unwrap();
            clusters.own.freeze_node(node).unwrap();
        }
        clusters.router.lead(3, standby, 1);
        sleep(SECOND).await;
        let (sent, after) = tokio::join!(producer.send(Output::to("t")), admin.cluster());
        assert_eq!(sent.unwrap().offset, Some(1));
        assert_ne!(after.unwrap().id, before);
        assert_eq!(read(&mut consumer, 2).await, [0, 1]);
    });
}
