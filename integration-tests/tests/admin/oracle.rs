//! Makes each admin call with this client and with Java's, and compares the results in the format
//! of the Java helper.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use consumer_app::admin::{Admin, ConfigSource, DeleteBefore, NewTopic};
use consumer_app::{Consumer, ConsumerBuilder, Error, OffsetAndMetadata, TopicPartition};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec};
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(60);

type Settings<'a> = &'a [(&'a str, &'a str)];

pub(crate) struct Clients<'a> {
    kafka: &'a Cluster,
    admin: Admin,
}

fn object<K: ToString>(entries: impl Iterator<Item = (K, Value)>) -> Value {
    Map::from_iter(entries.map(|(key, value)| (key.to_string(), value))).into()
}

fn done_or(is_done: bool, error: &str) -> Value {
    match is_done {
        true => json!({}),
        false => json!({"error": error}),
    }
}

impl<'a> Clients<'a> {
    pub(crate) fn new(kafka: &'a Cluster) -> Result<Self> {
        let builder = Consumer::builder().bootstrap_servers(kafka.bootstrap_servers());
        let admin = builder.build_admin()?;
        Ok(Self { kafka, admin })
    }

    pub(crate) fn builder(&self) -> ConsumerBuilder {
        Consumer::builder().bootstrap_servers(self.kafka.bootstrap_servers())
    }

    /// Makes our counterpart of Java's call.
    pub(crate) async fn ours(
        &self,
        call: &str,
        name: &str,
        settings: Settings<'_>,
    ) -> Result<Value, Error> {
        let admin = &self.admin;
        Ok(match call {
            "createTopics" => {
                let partitions = settings.iter().find(|(key, _)| *key == "partitions");
                let topic = NewTopic::new(name, partitions.map_or(-1, |it| it.1.parse().unwrap()));
                let topic = settings
                    .iter()
                    .fold(topic, |topic, (key, value)| match *key {
                        "partitions" => topic,
                        "replicas" => topic.replication_factor(value.parse().unwrap()),
                        _ => topic.set(key, value),
                    });
                done_or(admin.create_topic(topic).await?, "TOPIC_ALREADY_EXISTS")
            }
            "deleteTopics" => done_or(
                admin.delete_topic(name).await?,
                "UNKNOWN_TOPIC_OR_PARTITION",
            ),
            "listTopics" => object(admin.list_topics().await?.into_iter().map(|(name, topic)| {
                let partitions = topic
                    .partitions
                    .values()
                    .map(|it| json!([it.leader, it.replicas]));
                (name, json!([topic.internal, Vec::from_iter(partitions)]))
            })),
            "createPartitions" => {
                let total = settings[0].1.parse().unwrap();
                done_or(
                    admin.create_partitions(name, total).await?,
                    "INVALID_PARTITIONS",
                )
            }
            "deleteRecords" => {
                let offsets = settings.iter().map(|(partition, offset)| {
                    let before = match offset.parse().unwrap() {
                        -1 => DeleteBefore::End,
                        offset => DeleteBefore::Offset(offset),
                    };
                    (partition.parse().unwrap(), before)
                });
                json!(admin.delete_records(name, offsets).await?)
            }
            "deleteConsumerGroups" => {
                admin.delete_group(name).await?;
                json!({})
            }
            "describeConfigs" => object(admin.topic_config(name).await?.into_iter().map(
                |(key, entry)| {
                    let source = match entry.source {
                        ConfigSource::Topic => "DYNAMIC_TOPIC_CONFIG",
                        ConfigSource::Broker => "DYNAMIC_BROKER_CONFIG",
                        ConfigSource::Cluster => "DYNAMIC_DEFAULT_BROKER_CONFIG",
                        ConfigSource::BrokerFile => "STATIC_BROKER_CONFIG",
                        ConfigSource::Default => "DEFAULT_CONFIG",
                        _ => "UNKNOWN",
                    };
                    (key, json!([entry.value, source, entry.is_sensitive]))
                },
            )),
            "incrementalAlterConfigs" => {
                admin
                    .set_topic_config(name, settings.iter().copied())
                    .await?;
                json!({})
            }
            "listGroups" => object(admin.list_groups().await?.into_iter().map(|(id, group)| {
                let (state, protocol) = (
                    format!("{:?}", group.state),
                    format!("{:?}", group.protocol),
                );
                (id, json!([state, protocol, group.protocol_type]))
            })),
            "describeConsumerGroups" | "describeShareGroups" => {
                let group = admin.describe_group(name).await?;
                let members = group.members.into_iter().map(|member| {
                    let partitions =
                        Vec::from_iter(member.partitions.iter().map(ToString::to_string));
                    (
                        member.id,
                        json!([
                            member.instance_id,
                            member.client_id,
                            member.host,
                            partitions
                        ]),
                    )
                });
                let (state, protocol) = (
                    format!("{:?}", group.state),
                    format!("{:?}", group.protocol),
                );
                let mut described =
                    json!({"state": state, "protocol": protocol, "members": object(members)});
                // Java's description of a share group lacks the assignor.
                if call == "describeConsumerGroups" {
                    described["assignor"] = json!(group.assignor.unwrap_or_default());
                }
                described
            }
            "describeCluster" => {
                let cluster = admin.cluster().await?;
                let brokers = cluster.brokers.into_iter();
                let brokers =
                    brokers.map(|(id, it)| (id, json!([it.address.to_string(), it.rack])));
                json!({"id": cluster.id, "brokers": object(brokers)})
            }
            _ => panic!("unknown call {call}"),
        })
    }

    /// Like [`ours`](Self::ours), with a rejection as a result.
    async fn outcome(&self, call: &str, name: &str, settings: Settings<'_>) -> Result<Value> {
        match self.ours(call, name, settings).await {
            Err(Error::Admin { source, .. } | Error::TopicNotCreated { source, .. }) => {
                match source.code() {
                    Some(code) => Ok(json!({"error": code.name()})),
                    None => bail!(source),
                }
            }
            result => Ok(result?),
        }
    }

    /// Makes a call that changes nothing with both clients, and returns their common result.
    pub(crate) async fn agree(
        &self,
        call: &str,
        name: &str,
        settings: Settings<'_>,
    ) -> Result<Value> {
        let java = self.kafka.java_admin(call, name, settings)?;
        assert_eq!(
            self.outcome(call, name, settings).await?,
            java,
            "{call} {name}"
        );
        Ok(java)
    }

    /// Waits until Java's results have satisfied `is_done` for a second, since each may come from
    /// another broker.
    async fn settled(
        &self,
        call: &str,
        name: &str,
        is_done: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        let (began, mut streak) = (Instant::now(), 0);
        while streak < 10 {
            let java = self.kafka.java_admin(call, name, &[])?;
            streak = if is_done(&java) { streak + 1 } else { 0 };
            ensure!(
                began.elapsed() < LIMIT,
                "{call} {name} still returns {java}"
            );
            sleep(SECOND / 10).await;
        }
        Ok(())
    }

    /// Waits until a topic has this `retention.ms`; null stands for a missing topic.
    pub(crate) async fn retention(&self, topic: &str, expected: Value) -> Result<()> {
        self.settled("describeConfigs", topic, |config| {
            config["retention.ms"][0] == expected
        })
        .await
    }

    pub(crate) async fn cluster(&self, brokers: usize) -> Result<()> {
        let is_complete = |it: &Value| {
            it["brokers"]
                .as_object()
                .is_some_and(|it| it.len() == brokers)
        };
        self.settled("describeCluster", "", is_complete).await?;
        self.agree("describeCluster", "", &[]).await.map(drop)
    }

    /// Each client changes a topic of its own. The results and the topics must be the same.
    pub(crate) async fn topics(&self) -> Result<()> {
        let change = async |call: &str, settings: Settings<'_>, error: &str| {
            let expected = done_or(error.is_empty(), error);
            assert_eq!(
                self.kafka.java_admin(call, "java", settings)?,
                expected,
                "{call} {settings:?}"
            );
            assert_eq!(
                self.outcome(call, "ours", settings).await?,
                expected,
                "{call} {settings:?}"
            );
            anyhow::Ok(())
        };
        let compare = async |retention: Value| {
            self.retention("java", retention.clone()).await?;
            self.retention("ours", retention).await?;
            let ours = self.agree("describeConfigs", "ours", &[]).await?;
            assert_eq!(ours, self.kafka.java_admin("describeConfigs", "java", &[])?);
            anyhow::Ok(())
        };
        let (create, alter, delete) = ("createTopics", "incrementalAlterConfigs", "deleteTopics");
        change(create, &[("partitions", "0")], "INVALID_PARTITIONS").await?;
        change(create, &[("replicas", "9")], "INVALID_REPLICATION_FACTOR").await?;
        change(create, &[("retention", "1")], "INVALID_CONFIG").await?;
        let settings = [
            ("partitions", "3"),
            ("cleanup.policy", "compact"),
            ("retention.ms", "5000"),
        ];
        change(create, &settings, "").await?;
        change(create, &[], "TOPIC_ALREADY_EXISTS").await?;
        compare(json!("5000")).await?;
        let producer = self.builder().build_producer().await?;
        assert_eq!(producer.partitions_for("ours").await?.len(), 3);
        assert_eq!(self.kafka.describe_topic("ours")?.partitions.len(), 3);

        change(alter, &[], "").await?;
        change(
            alter,
            &[("retention.ms", "7000"), ("segment.ms", "90000")],
            "",
        )
        .await?;
        for invalid in [
            ("retention", "1"),
            ("cleanup.policy", "never"),
            ("flush.ms", "soon"),
        ] {
            let settings = [("retention.ms", "1"), invalid];
            // Kafka 2.8 has other codes for these than 4.4.
            let rejection = self.agree(alter, "ours", &settings).await?;
            assert!(
                rejection["error"]
                    .as_str()
                    .is_some_and(|it| it.starts_with("INVALID_"))
            );
            let error = self
                .ours(alter, "ours", &settings)
                .await
                .unwrap_err()
                .to_string();
            println!("{error}");
            assert!(
                error.contains("topic ours") && error.contains(invalid.0),
                "{error}"
            );
        }
        compare(json!("7000")).await?;

        change(delete, &[], "").await?;
        compare(json!(null)).await?;
        change(delete, &[], "UNKNOWN_TOPIC_OR_PARTITION").await?;
        change(
            alter,
            &[("retention.ms", "1")],
            "UNKNOWN_TOPIC_OR_PARTITION",
        )
        .await?;

        // No call may fail because its broker does not know the new topic yet.
        for topic in (0..10).map(|number| format!("brief-{number}")) {
            assert!(self.admin.create_topic(NewTopic::new(&topic, 1)).await?);
            self.admin.topic_config(&topic).await?;
            self.admin
                .set_topic_config(&topic, [("retention.ms", "1")])
                .await?;
            assert!(self.admin.delete_topic(&topic).await?);
        }
        Ok(())
    }

    /// Asserts that our call fails with an error that names its object and `cause`.
    pub(crate) async fn fails(&self, call: &str, name: &str, settings: Settings<'_>, cause: &str) {
        let error = self
            .ours(call, name, settings)
            .await
            .unwrap_err()
            .to_string();
        println!("{error}");
        assert!(error.contains(name) && error.contains(cause), "{error}");
    }

    /// Each client deletes records of a topic of its own, and adds partitions to it. This needs two
    /// brokers.
    pub(crate) async fn partitions(&self) -> Result<()> {
        let (grow, delete) = ("createPartitions", "deleteRecords");
        let (java, ours) = ("java-log", "our-log");
        for topic in [java, ours] {
            self.kafka.create_topic(topic, 2, 2, &[])?;
            self.kafka.produce(ProduceSpec {
                partitioning: Partitioning::RoundRobin,
                ..ProduceSpec::new(topic, 20)
            })?;
        }
        let error = |name| json!({"error": name});
        for (call, settings, expected) in [
            (
                delete,
                &[("0", "4"), ("1", "-1")] as Settings<'_>,
                json!({"0": 4, "1": 10}),
            ),
            (delete, &[("0", "2")], json!({"0": 4})),
            (delete, &[("0", "11")], error("OFFSET_OUT_OF_RANGE")),
            (grow, &[("total", "3")], json!({})),
            (grow, &[("total", "3")], error("INVALID_PARTITIONS")),
            (grow, &[("total", "1")], error("INVALID_PARTITIONS")),
        ] {
            assert_eq!(self.kafka.java_admin(call, java, settings)?, expected);
            assert_eq!(self.outcome(call, ours, settings).await?, expected);
        }
        assert!(self.admin.create_partitions(ours, 4).await?);
        assert!(!self.admin.create_partitions(ours, 4).await?);
        self.fails(grow, ours, &[("total", "1")], "INVALID_PARTITIONS")
            .await;

        self.kafka
            .create_topic("compacted", 1, 1, &[("cleanup.policy", "compact")])?;
        let unknown = "UNKNOWN_TOPIC_OR_PARTITION";
        for (call, topic, setting, cause) in [
            (delete, "compacted", ("0", "0"), "POLICY_VIOLATION"),
            (grow, "absent", ("total", "2"), unknown),
        ] {
            assert_eq!(
                self.kafka.java_admin(call, topic, &[setting])?,
                error(cause)
            );
            self.fails(call, topic, &[setting], cause).await;
        }
        // Java retries these until its timeout.
        for topic in ["absent", ours] {
            self.fails(delete, topic, &[("9", "0")], unknown).await;
        }
        let listed = self.agree("listTopics", "", &[]).await?;
        assert_eq!(listed[ours][1].as_array().map(Vec::len), Some(4));
        Ok(())
    }

    /// A topic can be created as soon as the call that deletes its predecessor has returned.
    pub(crate) async fn recreation(&self) -> Result<()> {
        let topic = NewTopic::new("recreated", 3).set("retention.ms", "5000");
        assert!(self.admin.create_topic(topic.clone()).await?);
        for _ in 0..10 {
            assert!(self.admin.delete_topic(topic.name()).await?);
            assert!(self.admin.create_topic(topic.clone()).await?);
            assert!(!self.admin.create_topic(topic.clone()).await?);
        }
        self.retention(topic.name(), json!("5000")).await
    }

    /// Starts a member of the group that has its protocol's name. It reads the topic `t` until the
    /// result is dropped.
    pub(crate) fn join(&self, group: &'static str, client: &'static str) -> JoinSet<Result<()>> {
        let builder = self.builder().group_id(group).client_id(client);
        let mut member = JoinSet::new();
        member.spawn(async move {
            if group == "share" {
                let mut consumer = builder.build_share().await?;
                consumer.subscribe(["t"]).await?;
                while consumer.poll(SECOND).await.is_ok() {}
                return std::future::pending().await;
            }
            let builder = builder.set("group.protocol", group);
            let builder = match client {
                "static" => builder.set("group.instance.id", client),
                _ => builder,
            };
            let mut consumer = builder.build().await?;
            consumer.subscribe(["t"]).await?;
            while consumer.poll(SECOND).await.is_ok() {}
            std::future::pending().await
        });
        member
    }

    /// Waits until each of the group's members has partitions, and compares the descriptions.
    pub(crate) async fn stable(&self, group: &str, count: usize) -> Result<()> {
        let call = match group {
            "share" => "describeShareGroups",
            _ => "describeConsumerGroups",
        };
        self.settled(call, group, |it| {
            let members = it["members"].as_object().into_iter().flat_map(Map::values);
            it["state"] == "Stable" && members.filter(|it| it[3] != json!([])).count() == count
        })
        .await?;
        println!("{}", self.agree(call, group, &[]).await?);
        Ok(())
    }

    /// Compares groups of these protocols, and one that only stores offsets.
    pub(crate) async fn groups(&self, protocols: &[&'static str]) -> Result<()> {
        self.kafka.create_topic("t", 4, 1, &[])?;
        let join = |group: &&'static str| ["static", "dynamic"].map(|it| self.join(group, it));
        let members = Vec::from_iter(protocols.iter().map(join));
        self.commit("offsets").await?;
        for group in protocols {
            self.stable(group, 2).await?;
        }
        let offsets = self.agree("describeConsumerGroups", "offsets", &[]).await?;
        assert_eq!(offsets["state"], "Empty");
        let mut java = self.kafka.java_admin("listGroups", "", &[])?;
        let listed = java.as_object_mut().into_iter().flat_map(Map::values_mut);
        // Java reports no type if the broker does not, although such a broker has only classic
        // groups.
        listed
            .filter(|it| it[1].is_null())
            .for_each(|it| it[1] = json!("Classic"));
        assert_eq!(self.ours("listGroups", "", &[]).await?, java);
        assert_eq!(java.as_object().map(Map::len), Some(protocols.len() + 1));
        let delete = "deleteConsumerGroups";
        self.admin.delete_group("offsets").await?;
        let occupied = protocols.iter().map(|group| (*group, "NON_EMPTY_GROUP"));
        for (group, cause) in occupied.chain([("offsets", "GROUP_ID_NOT_FOUND")]) {
            assert_eq!(self.agree(delete, group, &[]).await?["error"], cause);
            self.fails(delete, group, &[], cause).await;
        }
        drop(members);
        // The other groups keep their static members.
        if protocols.contains(&"share") {
            self.settled("describeShareGroups", "share", |it| it["state"] == "Empty")
                .await?;
            self.admin.delete_group("share").await?;
            assert_eq!(
                self.agree(delete, "share", &[]).await?["error"],
                "GROUP_ID_NOT_FOUND"
            );
        }
        Ok(())
    }

    /// Commits an offset of the topic `t` without joining the group.
    pub(crate) async fn commit(&self, group: &str) -> Result<()> {
        let mut consumer = self.builder().group_id(group).build().await?;
        let offset = (TopicPartition::new("t", 0), OffsetAndMetadata::from(0));
        consumer.commit_offsets([offset]).await?;
        Ok(consumer.close(LIMIT).await?)
    }
}
