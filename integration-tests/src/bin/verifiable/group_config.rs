//! Changes a group's configuration. The Java tool uses an admin client for this, which
//! `consumer-app` does not have.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::{Bytes, BytesMut};
use consumer_app::ErrorCode;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest as AlterRequest,
    IncrementalAlterConfigsResponse as AlterResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const VERSION: i16 = 1;
const GROUP_RESOURCE: i8 = 32;
const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE: u32 = 1 << 16;

/// Sets one key through the first of `servers` that responds, without TLS or SASL.
pub(crate) async fn set(servers: &str, group: &str, key: &str, value: &str) -> Result<()> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text(group))
        .with_configs(vec![config]);
    let request = AlterRequest::default().with_resources(vec![resource]);
    let mut failures = Vec::new();
    for server in servers.split(',').map(str::trim) {
        let response = timeout(TIMEOUT, exchange(server, &request)).await;
        match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(response) => {
                let result = response
                    .responses
                    .first()
                    .context("the response is empty")?;
                ensure!(
                    result.error_code == 0,
                    "cannot set {key} of group {group}: {}: {}",
                    ErrorCode(result.error_code),
                    result.error_message.as_deref().unwrap_or_default()
                );
                return Ok(());
            }
            Err(error) => failures.push(format!("{server}: {error}")),
        }
    }
    Err(anyhow!(
        "cannot set {key} of group {group}, which needs a PLAINTEXT listener: {}",
        failures.join("; ")
    ))
}

async fn exchange(server: &str, request: &AlterRequest) -> Result<AlterResponse> {
    let mut frame = BytesMut::new();
    RequestHeader::default()
        .with_request_api_key(AlterRequest::KEY)
        .with_request_api_version(VERSION)
        .encode(&mut frame, AlterRequest::header_version(VERSION))?;
    request.encode(&mut frame, VERSION)?;
    let mut stream = TcpStream::connect(server).await?;
    stream.write_u32(frame.len().try_into()?).await?;
    stream.write_all(&frame).await?;
    let length = stream.read_u32().await?;
    ensure!(length <= MAX_RESPONSE, "the response is not Kafka's");
    let mut frame = vec![0; length.try_into()?];
    stream.read_exact(&mut frame).await?;
    let mut frame = Bytes::from(frame);
    ResponseHeader::decode(&mut frame, AlterResponse::header_version(VERSION))?;
    AlterResponse::decode(&mut frame, VERSION)
}
