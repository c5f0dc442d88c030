//! Makes each admin call with this client and with Java's, and compares the results in the format of the Java helper.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use consumer_app::admin::{Admin, ConfigSource, NewTopic};
use consumer_app::{Consumer, ConsumerBuilder, Error, OffsetAndMetadata, TopicPartition};
use integration_tests::kafka::Cluster;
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
                json!({"state": state, "protocol": protocol, "members": object(members)})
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

    /// Waits until Java's results have satisfied `is_done` for a second, since each may come from another broker.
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

    /// Starts a member of the group that has its protocol's name. It reads the topic `t` until the result is dropped.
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
        // Java reports no type if the broker does not, although such a broker has only classic groups.
        listed
            .filter(|it| it[1].is_null())
            .for_each(|it| it[1] = json!("Classic"));
        assert_eq!(self.ours("listGroups", "", &[]).await?, java);
        assert_eq!(java.as_object().map(Map::len), Some(protocols.len() + 1));
        drop(members);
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
