use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};

use super::{RequestContext, Versions, text};
use crate::cluster::Cluster;
use crate::request::ApiVersions;
use crate::sasl::Client;

const TRANSACTION_VERSION: &str = "transaction.version";
/// The first version that lists features (KIP-584).
const FEATURES: i16 = 3;
/// The first version in which a supported range may start at 0.
const FEATURES_FROM_ZERO: i16 = 4;

pub(super) fn handle(
    cluster: &Cluster,
    client: &Client,
    context: &RequestContext,
    request: &ApiVersions,
) -> ApiVersionsResponse {
    let response = ApiVersionsResponse::default().with_throttle_time_ms(context.throttle_ms);
    if let Some(forced) = context.forced_at_top() {
        return response.with_error_code(forced.error.code());
    }
    let software = [
        &request.client_software_name,
        &request.client_software_version,
    ];
    if context.version >= 3 && !software.into_iter().all(|text| is_software_text(text)) {
        return response.with_error_code(ResponseError::InvalidRequest.code());
    }
    match (request.cluster.as_deref(), request.node) {
        (None, None) => {}
        // Before a login, Kafka's authenticator responds, which knows neither id.
        (Some(_), Some(_)) if matches!(client, Client::Unauthenticated) => {}
        (Some(id), Some(node)) if id == cluster.id && node == context.node => {}
        (Some(_), Some(_)) => {
            return response.with_error_code(ResponseError::RebootstrapRequired.code());
        }
        _ => return response.with_error_code(ResponseError::InvalidRequest.code()),
    }
    let offered = cluster.settings.versions.offered();
    let level = cluster.settings.transactions.version;
    with_features(response, context.version, level).with_api_keys(
        offered
            .map(|(api, v)| entry(api, *v.start(), *v.end()))
            .collect(),
    )
}

/// Lists `transaction.version`. As in Kafka, level 0 is expressed by its absence.
fn with_features(
    mut response: ApiVersionsResponse,
    version: i16,
    level: i16,
) -> ApiVersionsResponse {
    if version < FEATURES || level == 0 {
        return response;
    }
    if version >= FEATURES_FROM_ZERO {
        let supported = SupportedFeatureKey::default().with_name(text(TRANSACTION_VERSION));
        response.supported_features = vec![supported.with_max_version(2)];
    }
    let finalized = FinalizedFeatureKey::default()
        .with_name(text(TRANSACTION_VERSION))
        .with_min_version_level(level)
        .with_max_version_level(level);
    response
        .with_finalized_features_epoch(0)
        .with_finalized_features(vec![finalized])
}

/// The UNSUPPORTED_VERSION response. It lists only ApiVersions, so that the client can retry with a
/// supported version.
pub(super) fn unsupported(versions: &Versions) -> ApiVersionsResponse {
    let own = versions
        .offered()
        .filter(|(api, _)| *api == ApiKey::ApiVersions);
    ApiVersionsResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_api_keys(
            own.map(|(api, v)| entry(api, *v.start(), *v.end()))
                .collect(),
        )
}

fn entry(api: ApiKey, min: i16, max: i16) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api as i16)
        .with_min_version(min)
        .with_max_version(max)
}

/// Whether a client software name or version is valid: letters and digits, with dots and hyphens
/// only inside (KIP-511).
fn is_software_text(text: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-');
    let outer = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    outer(bytes.first()) && outer(bytes.last()) && bytes.iter().all(|byte| inner(*byte))
}
