//! API version negotiation (KIP-35, KIP-511).

mod librdkafka_mock;
#[cfg(test)]
mod tests;

use super::connect::Expected;
use super::cursor::Cursor;
use super::error::WireError;
use super::frame::{FrameReader, FrameWriter};
use super::guard;
use super::header::{self, RequestHeader};
use super::malformed::Malformed;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::{Decodable, Message, StrBytes, VersionRange};
use kafka_types::{ErrorCode, Peer};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// This client's name in the broker's `ClientMetrics` and request log (KIP-511).
const SOFTWARE_NAME: &str = "consumer-app";
/// The version that is sent with [`SOFTWARE_NAME`].
const SOFTWARE_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version that names the expected broker. kafka-protocol lacks it; its response is that of v4.
pub(crate) const CLUSTER_CHECK_SINCE: i16 = 5;

/// The API versions that a broker reported when the connection was opened. For librdkafka's mock
/// cluster, those that it cannot parse are left out.
#[derive(Debug, Clone, PartialEq)]
pub struct ApiVersionsMap {
    peer: Peer,
    /// The version ranges, sorted by API key.
    ranges: Box<[(i16, VersionRange)]>,
    /// The names and levels of the finalized features.
    features: Box<[(Box<str>, i16)]>,
    throttle_time: Duration,
    /// The version of the ApiVersions request that the broker accepted.
    pub(crate) accepted_version: i16,
}

impl ApiVersionsMap {
    fn new(peer: Peer, accepted_version: i16, response: &ApiVersionsResponse) -> Self {
        let mut ranges: Vec<_> = response
            .api_keys
            .iter()
            .map(|api| (api.api_key, range(api.min_version, api.max_version)))
            .collect();
        ranges.sort_by_key(|(key, _)| *key);
        if librdkafka_mock::matches(&ranges) {
            librdkafka_mock::remove_broken_versions(&mut ranges);
        }
        let features = response
            .finalized_features
            .iter()
            .map(|feature| (feature.name.as_str().into(), feature.max_version_level));
        Self {
            peer,
            accepted_version,
            features: features.collect(),
            ranges: ranges.into(),
            throttle_time: throttle_time(response.throttle_time_ms),
        }
    }

    /// The broker's versions of `api`; `None` if it does not support the API.
    pub fn range(&self, api: ApiKey) -> Option<VersionRange> {
        let at = self
            .ranges
            .binary_search_by_key(&(api as i16), |(key, _)| *key);
        at.ok().map(|at| self.ranges[at].1)
    }

    /// The newest version of an API that the broker and `ours` have in common.
    ///
    /// # Errors
    ///
    /// [`UnsupportedVersion`](WireError::UnsupportedVersion), which names both ranges, if there is
    /// none.
    pub fn choose(&self, api: ApiKey, ours: VersionRange) -> Result<i16, WireError> {
        let theirs = self.range(api);
        let common = theirs.map(|theirs| theirs.intersect(&ours));
        match common.filter(|common| !common.is_empty()) {
            Some(common) => Ok(common.max),
            None => Err(WireError::UnsupportedVersion {
                peer: self.peer.clone(),
                api,
                ours,
                theirs,
            }),
        }
    }

    /// The level of a feature that the cluster has finalized (KIP-584), such as
    /// `transaction.version`.
    pub fn finalized_feature(&self, name: &str) -> Option<i16> {
        let mut features = self.features.iter();
        features.find_map(|(known, level)| (**known == *name).then_some(*level))
    }

    /// Whether the broker is the mock cluster of librdkafka 2.1 or later, which lists a combination
    /// of versions that no Kafka has.
    #[doc(hidden)]
    pub fn is_librdkafka_mock(&self) -> bool {
        librdkafka_mock::matches(&self.ranges)
    }

    /// The throttle time of the ApiVersions response (KIP-219).
    pub fn throttle_time(&self) -> Duration {
        self.throttle_time
    }
}

/// Converts a throttle time from the wire, where a negative value means none.
fn throttle_time(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

fn range(min: i16, max: i16) -> VersionRange {
    VersionRange { min, max }
}

/// Requests the broker's versions, starting with `version` of ApiVersions.
///
/// A broker that lacks that version responds with UNSUPPORTED_VERSION in the v0 layout, and may
/// list the versions that it supports (KIP-511). The next attempt uses the newest common version,
/// or v0 if there is no list. Each attempt uses an older version than the last, so the loop ends
/// with an error if the broker rejects them all.
pub(super) async fn negotiate<R, W>(
    reader: &mut FrameReader<R>,
    writer: &mut FrameWriter<W>,
    client_id: &str,
    mut version: i16,
    expected: Option<Expected>,
    next_correlation_id: &mut i32,
) -> Result<ApiVersionsMap, WireError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let peer = reader.peer().clone();
    let ours = ApiVersionsRequest::VERSIONS;
    if expected.is_some() && version == ours.max {
        version = CLUSTER_CHECK_SINCE;
    }
    loop {
        let correlation_id = *next_correlation_id;
        *next_correlation_id = correlation_id.wrapping_add(1);
        let header = RequestHeader {
            correlation_id,
            client_id,
        };
        let api = ApiKey::ApiVersions;
        let out = writer.queue();
        if version == CLUSTER_CHECK_SINCE
            && let Some(expected) = &expected
        {
            header::append_body::<ApiVersionsRequest>(&peer, api, version, header, out, |out| {
                encode_checked(expected, out);
                Ok(())
            })?;
        } else {
            header::append_request(&peer, api, version, header, &request(version), out)?;
        }
        writer.flush().await?;
        let body = read_response(reader, correlation_id).await;
        let body = body.map_err(|error| match error {
            WireError::Closed { peer } => WireError::ClosedAtOnce {
                peer,
                to: "ApiVersions",
            },
            error => error,
        })?;
        match decode(&peer, version, body)? {
            Outcome::Accepted(response) => {
                return Ok(ApiVersionsMap::new(peer, version, &response));
            }
            Outcome::Unsupported(theirs) => {
                let older = range(ours.min, version - 1);
                let common = theirs.unwrap_or(older).intersect(&older);
                if common.is_empty() {
                    return Err(WireError::UnsupportedVersion {
                        peer,
                        api: ApiKey::ApiVersions,
                        ours,
                        theirs,
                    });
                }
                version = if theirs.is_some() {
                    common.max
                } else {
                    common.min
                };
            }
        }
    }
}

fn request(version: i16) -> ApiVersionsRequest {
    let request = ApiVersionsRequest::default();
    if version < 3 {
        return request;
    }
    request
        .with_client_software_name(StrBytes::from_static_str(SOFTWARE_NAME))
        .with_client_software_version(StrBytes::from_static_str(SOFTWARE_VERSION))
}

fn encode_checked(expected: &Expected, out: &mut BytesMut) {
    for text in [SOFTWARE_NAME, SOFTWARE_VERSION, &expected.cluster] {
        header::put_length(out, text.len());
        out.put_slice(text.as_bytes());
    }
    out.put_i32(expected.node);
    out.put_u8(header::NO_TAGS);
}

/// The size limit for responses during connection setup, which are all small.
const MAX_SETUP_RESPONSE: usize = 1 << 20;

/// Reads the next frame, checks its correlation id, and returns the bytes after that id.
pub(super) async fn read_response<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    expected: i32,
) -> Result<Bytes, WireError> {
    let peer = reader.peer().clone();
    let mut frame = Vec::new();
    match reader.read_len().await {
        Ok(claimed) if claimed > MAX_SETUP_RESPONSE => {
            return Err(WireError::FrameLength {
                peer,
                claimed: i32::try_from(claimed).unwrap_or(i32::MAX),
                limit: MAX_SETUP_RESPONSE,
            });
        }
        Ok(_) => reader.read_body_into(&mut frame).await?,
        Err(error) => return Err(error),
    }
    let mut frame = Bytes::from(frame);
    match header::take_correlation_id(&mut frame) {
        Some(got) if got == expected => Ok(frame),
        got => Err(WireError::Correlation {
            peer,
            expected: Some(expected),
            got: got.unwrap_or_default(),
        }),
    }
}

enum Outcome {
    Accepted(ApiVersionsResponse),
    /// UNSUPPORTED_VERSION, with the broker's versions of ApiVersions if it lists them.
    Unsupported(Option<VersionRange>),
}

fn decode(peer: &Peer, version: i16, body: Bytes) -> Result<Outcome, WireError> {
    let malformed = |source| WireError::Malformed {
        peer: peer.clone(),
        source,
    };
    let mut start = Cursor::new(&body, "ApiVersionsResponse", 0, false);
    match ErrorCode(start.i16("error_code").map_err(malformed)?) {
        ErrorCode::NONE => {}
        // A malformed list is treated as a missing one.
        ErrorCode::UNSUPPORTED_VERSION => {
            return Ok(Outcome::Unsupported(listed(start).unwrap_or(None)));
        }
        ErrorCode::REBOOTSTRAP_REQUIRED => {
            return Err(WireError::OtherBroker { peer: peer.clone() });
        }
        code => {
            let peer = peer.clone();
            return Err(WireError::Refused {
                peer,
                version,
                code,
            });
        }
    }
    let version = version.min(ApiVersionsResponse::VERSIONS.max);
    let mut body = guard::admit(&guard::API_VERSIONS, version, body).map_err(malformed)?;
    let decoded = ApiVersionsResponse::decode(&mut body, version);
    decoded
        .map(Outcome::Accepted)
        .map_err(|error| WireError::Decode {
            peer: peer.clone(),
            api: ApiKey::ApiVersions,
            version,
            reason: error.to_string().into(),
        })
}

/// Finds the version range of ApiVersions itself in a v0 response.
fn listed(mut cursor: Cursor<'_>) -> Result<Option<VersionRange>, Malformed> {
    for _ in 0..cursor.count(6, "api_keys")?.unwrap_or(0) {
        let key = cursor.i16("api_key")?;
        let listed = range(cursor.i16("min_version")?, cursor.i16("max_version")?);
        if key == ApiKey::ApiVersions as i16 {
            return Ok(Some(listed));
        }
    }
    Ok(None)
}
