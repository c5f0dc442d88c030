//! The application, written against the public API as the guide shows it.

mod actor;
mod loops;
mod ownership;
mod processor;

use std::sync::Arc;
use std::time::Duration;

use consumer_app::processor::ProcessorError;
use consumer_app::sasl::{Login, LoginFuture, PasswordSource};
use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig, OffsetReset};

pub(super) use self::processor::route_name;
use super::axes::{
    Acquire, Api, Broker, Client, Cluster, Fetches, Group, Identity, Life, Load, Start, Topic,
};
use super::history::{EXTRA, LATE, MAIN, SIDE};
use super::members::Process;
use super::network::Network;
use super::world::{
    GROUP, HEARTBEAT_INTERVAL, MAX_REQUEST_BYTES, PASSWORD, RACKS, REQUEST_TIMEOUT, SECOND,
    SESSION_TIMEOUT, USER, one_of,
};

/// Runs until the process is signalled, its job is done or an error needs an operator.
pub(super) async fn run(process: &Arc<Process>) -> Result<(), ProcessorError> {
    let builder = builder(process);
    match process.world.scenario.api {
        Api::Poll => Ok(loops::poll(process, builder).await?),
        Api::Recv => Ok(loops::recv(process, builder).await?),
        Api::Streams | Api::StoringStreams => Ok(loops::streams(process, builder).await?),
        Api::SharePoll => Ok(loops::share_poll(process, builder).await?),
        _ => processor::run(process, builder).await,
    }
}

fn topics(process: &Process) -> &'static [&'static str] {
    let all = &[MAIN, SIDE, EXTRA, LATE];
    if process.has_resubscribed {
        all
    } else {
        &all[..3]
    }
}

fn pattern(process: &Process) -> String {
    topics(process).join("|")
}

struct Vault;

impl PasswordSource for Vault {
    fn login(&self) -> LoginFuture<'_> {
        Box::pin(async { Ok(Login::new(USER, PASSWORD).unwrap()) })
    }
}

fn builder(process: &Arc<Process>) -> ConsumerBuilder {
    let (world, scenario) = (&process.world, process.world.scenario);
    let millis = |time: Duration| time.as_millis().to_string();
    let mut builder = Consumer::builder()
        .bootstrap_servers(&world.broker.bootstrap_servers())
        .connector(Arc::new(Network(Arc::downgrade(process))))
        .group_id(GROUP)
        .client_id(&process.id.to_string())
        .set("allow.auto.create.topics", "false")
        .set("enable.metrics.push", "false")
        .set("buffer.memory", &scenario.budget().to_string())
        .set("fetch.max.wait.ms", &millis(4 * SECOND))
        .set("request.timeout.ms", &millis(REQUEST_TIMEOUT))
        .set("default.api.timeout.ms", &millis(20 * SECOND))
        .set("metadata.max.age.ms", &millis(6 * SECOND));
    builder = match scenario.client {
        Client::Plain => builder,
        Client::NoClusterCheck => builder.set("metadata.cluster.check.enable", "false"),
        Client::StatedSession => builder.set("session.timeout.ms", &millis(SESSION_TIMEOUT)),
        Client::Librdkafka => builder.config(&ConsumerConfig::librdkafka()),
        Client::Partitioner => builder.set("partitioner", "consistent"),
    };
    builder = match scenario.fetches {
        Fetches::Default => builder,
        Fetches::Limited => (scenario.fetch_limits().iter())
            .fold(builder, |builder, (key, value)| {
                builder.set(key, &value.to_string())
            }),
        Fetches::FromFollowers => {
            builder.set("client.rack", RACKS[(process.slot + 1) % RACKS.len()])
        }
    };
    if scenario.acquire == Acquire::BatchOptimized {
        builder = builder.set("share.acquire.mode", "batch_optimized");
    }
    if scenario.life == Life::Ready {
        builder = builder.ready_when_caught_up(true);
    }
    if scenario.broker == Broker::RefusedLogins {
        // The members of a group take turns in how they supply the password.
        builder = if process.slot.is_multiple_of(2) {
            builder
                .set("sasl.mechanism", "PLAIN")
                .password_source(Vault)
        } else {
            builder.sasl_plain(USER, PASSWORD)
        };
        builder = builder.set("security.protocol", "SASL_PLAINTEXT");
    }
    builder = match scenario.start {
        Start::NewGroup => builder,
        Start::Resumed | Start::AtEnd => builder.auto_offset_reset(OffsetReset::Latest),
    };
    if scenario.api.is_share() {
        return builder;
    }
    if scenario.identity == Identity::Static {
        builder = builder.set("group.instance.id", &format!("slot-{}", process.slot));
    }
    if scenario.api.has_outputs() {
        // Compression would shrink the large outputs to nothing.
        let is_sized = scenario.load == Load::FanOut || scenario.topic == Topic::RejectedOutputs;
        builder = builder
            .set(
                "compression.type",
                if is_sized {
                    "none"
                } else {
                    one_of(["none", "gzip", "snappy", "lz4", "zstd"])
                },
            )
            .set(
                "transaction.timeout.ms",
                &millis(scenario.transaction_timeout()),
            );
    }
    if scenario.api.has_outputs() && scenario.cluster != Cluster::RequestLimit {
        builder = builder.set("max.request.size", &MAX_REQUEST_BYTES.to_string());
    }
    if scenario.client != Client::Librdkafka {
        builder = builder.set("isolation.level", "read_committed");
    }
    let assignor = match scenario.group {
        Group::Range => "range",
        Group::Cooperative => "cooperative-sticky",
        Group::Kip848 => return builder.set("group.protocol", "consumer"),
    };
    builder
        .set("partition.assignment.strategy", assignor)
        .set("session.timeout.ms", &millis(SESSION_TIMEOUT))
        .set("heartbeat.interval.ms", &millis(HEARTBEAT_INTERVAL))
}
