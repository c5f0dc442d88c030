//! The request handlers, one file per API. Each is a synchronous step over the cluster state.

mod api_versions;
mod configs;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
mod delayed_group;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_groups;
mod fetch;
mod find_coordinator;
mod heartbeat;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_groups;
mod list_offsets;
mod metadata;
mod offset_commit;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod share;
mod sync_group;
mod telemetry;
mod transactions;
mod txn_offset_commit;
mod versions;

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Encodable, HeaderVersion, StrBytes};

pub(crate) use delayed_group::DelayedGroup;
pub(crate) use fetch::DelayedFetch;
pub(crate) use produce::held_until;
pub(crate) use share::fetch::DelayedShareFetch;
pub(crate) use telemetry::MetricsSubscription;
pub(crate) use versions::Versions;

use crate::cluster::Cluster;
use crate::fault::ForcedError;
use crate::request::Request;
use crate::sasl::Client;
use crate::wire::{Payload, PayloadWriter, RequestHeader};

/// The value of `authorized_operations` when they were not requested or are unavailable.
const NO_OPERATIONS: i32 = i32::MIN;
/// The bit set of all ACL operations on a group: READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and
/// ALTER_CONFIGS.
const ALL_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;
/// The host reported for every group member. Connections may use any transport, so they have no
/// address.
const CLIENT_HOST: &str = "/127.0.0.1";

/// The header fields, arrival time and injected faults of a request.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) node: i32,
    pub(crate) connection: u64,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    /// The request's `client.id`.
    pub(crate) client_id: Option<String>,
    /// The time since broker startup.
    pub(crate) now: Duration,
    /// The injected errors, which override the real results.
    pub(crate) errors: Vec<ForcedError>,
    /// The response's `throttle_time_ms`.
    pub(crate) throttle_ms: i32,
}

impl RequestContext {
    /// The injected error for a partition.
    fn forced_at(&self, topic: &str, partition: i32) -> Option<&ForcedError> {
        self.errors
            .iter()
            .find(|forced| forced.is_at(topic, partition))
    }

    /// The injected error for a topic.
    fn forced_at_topic(&self, topic: &str) -> Option<&ForcedError> {
        self.errors.iter().find(|forced| forced.is_at_topic(topic))
    }

    /// The injected top-level error.
    fn forced_at_top(&self) -> Option<&ForcedError> {
        self.errors.iter().find(|forced| forced.is_top_level())
    }

    /// Applies a request whose only error code is at the top level, unless an injected error
    /// prevents that.
    fn unless_forced<T>(
        &self,
        apply: impl FnOnce() -> Result<T, ResponseError>,
    ) -> Result<T, ResponseError> {
        apply_unless(self.forced_at_top(), apply)
    }
}

/// Applies a request or one of its entries, unless the injected error prevents that.
fn apply_unless<T, E: From<ResponseError>>(
    forced: Option<&ForcedError>,
    apply: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let Some(forced) = forced else {
        return apply();
    };
    if forced.after_applying {
        // The injected error replaces the result.
        drop(apply());
    }
    Err(forced.error.into())
}

/// The result of handling a request.
#[derive(Debug)]
pub(crate) enum Step {
    /// The response is ready.
    Respond(Payload),
    /// The response is held for this long: a DeleteRecords waits for the followers.
    RespondAfter(Duration, Payload),
    /// The request expects no response: a Produce with `acks=0`.
    NoResponse,
    /// The connection is closed.
    Close,
    /// A Fetch waits for data.
    Wait(Box<DelayedFetch>),
    /// A JoinGroup or SyncGroup waits for other members.
    WaitForGroup(DelayedGroup),
    /// A ShareFetch waits for records to acquire.
    WaitForShare(Box<DelayedShareFetch>),
}

/// Routes a request to the handler of its API.
pub(crate) fn handle(
    cluster: &mut Cluster,
    client: &mut Client,
    context: &RequestContext,
    request: Request,
) -> Step {
    match request {
        Request::ApiVersions(request) => {
            // The response of v5 is that of v4.
            frame(
                context.correlation_id,
                context.version.min(4),
                &api_versions::handle(cluster, client, context, &request),
            )
        }
        Request::Metadata(request) => {
            respond(context, &metadata::handle(cluster, context, &request))
        }
        Request::CreateTopics(request) => {
            respond(context, &create_topics::handle(cluster, context, &request))
        }
        Request::DeleteTopics(request) => {
            respond(context, &delete_topics::handle(cluster, context, &request))
        }
        Request::CreatePartitions(request) => respond(
            context,
            &create_partitions::handle(cluster, context, &request),
        ),
        Request::DeleteRecords(request) => delete_records::handle(cluster, context, &request),
        Request::DeleteGroups(request) => {
            respond(context, &delete_groups::handle(cluster, context, &request))
        }
        Request::DescribeConfigs(request) => {
            respond(context, &configs::describe(cluster, context, &request))
        }
        Request::IncrementalAlterConfigs(request) => {
            respond(context, &configs::alter(cluster, context, &request))
        }
        Request::InitProducerId(request) => respond(
            context,
            &init_producer_id::handle(cluster, context, &request),
        ),
        Request::AddPartitionsToTxn(request) => respond(
            context,
            &transactions::add_partitions(cluster, context, &request),
        ),
        Request::AddOffsetsToTxn(request) => respond(
            context,
            &transactions::add_offsets(cluster, context, &request),
        ),
        Request::EndTxn(request) => {
            respond(context, &transactions::end(cluster, context, &request))
        }
        Request::TxnOffsetCommit(commit) => txn_offset_commit::handle(cluster, context, &commit),
        Request::ListOffsets(request) => {
            respond(context, &list_offsets::handle(cluster, context, &request))
        }
        Request::OffsetForLeaderEpoch(request) => {
            let response = offset_for_leader_epoch::handle(cluster, context, &request);
            respond(context, &response)
        }
        Request::Produce(request) => {
            let response = produce::handle(cluster, context, &request);
            match request.acks {
                // With `acks=0` there is no response, so closing the connection is the only way to
                // signal an error.
                0 if produce::has_error(&response) => Step::Close,
                0 => Step::NoResponse,
                _ => respond(context, &response),
            }
        }
        Request::Fetch(request) => fetch::handle(cluster, context, &request),
        Request::FindCoordinator(request) => respond(
            context,
            &find_coordinator::handle(cluster, context, &request),
        ),
        Request::OffsetCommit(request) => {
            respond(context, &offset_commit::handle(cluster, context, &request))
        }
        Request::JoinGroup(request) => join_group::handle(cluster, context, &request),
        Request::SyncGroup(request) => sync_group::handle(cluster, context, &request),
        Request::Heartbeat(request) => {
            respond(context, &heartbeat::handle(cluster, context, &request))
        }
        Request::LeaveGroup(request) => {
            respond(context, &leave_group::handle(cluster, context, &request))
        }
        Request::ConsumerGroupHeartbeat(request) => respond(
            context,
            &consumer_group_heartbeat::handle(cluster, context, &request),
        ),
        Request::ConsumerGroupDescribe(request) => respond(
            context,
            &consumer_group_describe::handle(cluster, context, &request),
        ),
        Request::ShareGroupHeartbeat(request) => respond(
            context,
            &share::heartbeat::handle(cluster, context, &request),
        ),
        Request::ShareGroupDescribe(request) => respond(
            context,
            &share::describe::handle(cluster, context, &request),
        ),
        Request::ShareFetch(request, options) => {
            share::fetch::handle(cluster, context, &request, options)
        }
        Request::ShareAcknowledge(request) => {
            share::acknowledge::handle(cluster, context, &request)
        }
        Request::ListGroups(request) => {
            respond(context, &list_groups::handle(cluster, context, &request))
        }
        Request::DescribeGroups(request) => respond(
            context,
            &describe_groups::handle(cluster, context, &request),
        ),
        Request::OffsetFetch(request) => {
            respond(context, &offset_fetch::handle(cluster, context, &request))
        }
        Request::GetTelemetrySubscriptions(request) => respond(
            context,
            &telemetry::subscriptions(cluster, context, &request),
        ),
        Request::PushTelemetry(request) => {
            respond(context, &telemetry::push(cluster, context, &request))
        }
        Request::SaslHandshake(request) => {
            let mut response = client.handshake(&cluster.settings.sasl, &request);
            if let Some(forced) = context.forced_at_top() {
                *client = Client::Rejected;
                response.error_code = forced.error.code();
            }
            respond(context, &response)
        }
        Request::SaslAuthenticate(request) => {
            let (settings, known) = (&cluster.settings.sasl, &cluster.credentials);
            let mut response = client.authenticate(settings, known, context.now, &request);
            if let Some(forced) = context.forced_at_top() {
                *client = Client::Rejected;
                response.error_code = forced.error.code();
            }
            if context.version == 0 {
                response.session_lifetime_ms = 0;
            }
            respond(context, &response)
        }
    }
}

/// Responds to an unsupported ApiVersions version in the v0 format, which every client can read
/// (KIP-511).
pub(crate) fn unknown_api_versions(cluster: &Cluster, header: &RequestHeader) -> Step {
    let response = api_versions::unsupported(&cluster.settings.versions);
    frame(header.correlation_id, 0, &response)
}

fn respond<R: Encodable + HeaderVersion>(context: &RequestContext, response: &R) -> Step {
    frame(context.correlation_id, context.version, response)
}

fn frame<R: Encodable + HeaderVersion>(correlation_id: i32, version: i16, response: &R) -> Step {
    let mut writer = start_frame(correlation_id, R::header_version(version));
    match response.encode(writer.buffer(), version) {
        Ok(()) => Step::Respond(writer.into_frame()),
        Err(error) => {
            tracing::error!(%error, version, "cannot encode the response");
            Step::Close
        }
    }
}

/// Frames an injected body with the response header of this API and version.
pub(crate) fn frame_body(api: ApiKey, version: i16, correlation_id: i32, body: &Bytes) -> Payload {
    let mut writer = start_frame(correlation_id, api.response_header_version(version));
    writer.put_bytes(body);
    writer.into_frame()
}

fn start_frame(correlation_id: i32, header_version: i16) -> PayloadWriter {
    use bytes::BufMut;

    let mut writer = PayloadWriter::new();
    writer.buffer().put_i32(correlation_id);
    if header_version >= 1 {
        // The header has no tagged fields.
        writer.buffer().put_u8(0);
    }
    writer
}

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}
