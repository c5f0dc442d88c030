//! ApiVersions, whose v5 kafka-protocol lacks.

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::StrBytes;

use super::offset_commit::{string, undecodable};
use crate::wire::Malformed;

#[derive(Debug, Default)]
pub(crate) struct ApiVersions {
    pub(crate) client_software_name: StrBytes,
    pub(crate) client_software_version: StrBytes,
    /// The cluster and the node that the client expects (KIP-1242).
    pub(crate) cluster: Option<StrBytes>,
    pub(crate) node: Option<i32>,
}

impl ApiVersions {
    pub(super) fn decode(mut body: Bytes, version: i16) -> Result<Self, Malformed> {
        let mut request = Self::default();
        if version >= 3 {
            request.client_software_name = string(&mut body)?.unwrap_or_default();
            request.client_software_version = string(&mut body)?.unwrap_or_default();
        }
        if version >= 5 {
            request.cluster = string(&mut body)?;
            request.node =
                Some(body.try_get_i32().map_err(undecodable)?).filter(|node| *node != -1);
        }
        Ok(request)
    }
}
