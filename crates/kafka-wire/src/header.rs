//! Request and response headers.

use super::cursor::Cursor;
use super::error::WireError;
use super::malformed::Malformed;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Request;
use kafka_types::Peer;

/// An empty list of tagged fields (KIP-482).
pub(super) const NO_TAGS: u8 = 0;

/// The fields of a request header that the caller chooses.
#[derive(Debug, Clone, Copy)]
pub struct RequestHeader<'a> {
    /// The id that the broker repeats in its response.
    pub correlation_id: i32,
    /// `client.id`, at most 32,767 bytes.
    pub client_id: &'a str,
}

impl RequestHeader<'_> {
    /// Writes header v1 or, if `flexible`, header v2, which ends with tagged fields (KIP-482).
    pub(super) fn encode(
        &self,
        api: ApiKey,
        version: i16,
        flexible: bool,
        out: &mut BytesMut,
    ) -> Result<(), TooLong> {
        let len = i16::try_from(self.client_id.len()).map_err(|_| TooLong("client.id"))?;
        out.put_i16(api as i16);
        out.put_i16(version);
        out.put_i32(self.correlation_id);
        out.put_i16(len);
        out.put_slice(self.client_id.as_bytes());
        if flexible {
            out.put_u8(0);
        }
        Ok(())
    }
}

/// A part of a request that is too long for the field that carries it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0} is too long")]
pub struct TooLong(pub(super) &'static str);

/// Appends one frame to `out`: its length, then what `write` appends. Nothing is appended on an
/// error.
pub(super) fn append_frame<E: From<TooLong>>(
    out: &mut BytesMut,
    write: impl FnOnce(&mut BytesMut) -> Result<(), E>,
) -> Result<(), E> {
    let start = out.len();
    out.put_i32(0);
    let body = out.len();
    let written = write(out).and_then(|()| {
        let len = i32::try_from(out.len() - body).map_err(|_| TooLong("the request"))?;
        out[start..body].copy_from_slice(&len.to_be_bytes());
        Ok(())
    });
    if written.is_err() {
        out.truncate(start);
    }
    written
}

/// Appends a `kafka-protocol` request as one frame.
pub(super) fn append_request<R: Request>(
    peer: &Peer,
    api: ApiKey,
    version: i16,
    header: RequestHeader<'_>,
    request: &R,
    out: &mut BytesMut,
) -> Result<(), WireError> {
    append_body::<R>(peer, api, version, header, out, |out| {
        request
            .encode(out, version)
            .map_err(|error| error.to_string())
    })
}

/// Appends one frame with the header of `R` and the body that `write` appends.
pub(super) fn append_body<R: Request>(
    peer: &Peer,
    api: ApiKey,
    version: i16,
    header: RequestHeader<'_>,
    out: &mut BytesMut,
    write: impl FnOnce(&mut BytesMut) -> Result<(), String>,
) -> Result<(), WireError> {
    let appended = append_frame(out, |out| {
        header.encode(api, version, R::header_version(version) >= 2, out)?;
        write(out).map_err(Unencodable)
    });
    appended.map_err(|Unencodable(reason)| WireError::Encode {
        peer: peer.clone(),
        api,
        version,
        reason: reason.into(),
    })
}

/// Declares that the frame which begins with `head` has `size` bytes in all.
pub(super) fn set_length(
    peer: &Peer,
    api: ApiKey,
    version: i16,
    mut head: &mut [u8],
    size: usize,
) -> Result<(), WireError> {
    let length = i32::try_from(size - size_of::<i32>()).map_err(|_| WireError::Encode {
        peer: peer.clone(),
        api,
        version,
        reason: TooLong("the request").to_string().into(),
    })?;
    head.put_i32(length);
    Ok(())
}

/// The length of a compact string or array (KIP-482).
pub(super) fn put_length(out: &mut BytesMut, length: usize) {
    let mut rest = length + 1;
    while rest >= 0x80 {
        out.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
}

/// The message of an encoding error. `kafka-protocol` returns untyped errors.
struct Unencodable(String);

impl From<TooLong> for Unencodable {
    fn from(error: TooLong) -> Self {
        Self(error.to_string())
    }
}

/// Removes the correlation id from the front of a response and returns it.
pub fn take_correlation_id(frame: &mut Bytes) -> Option<i32> {
    frame.try_get_i32().ok()
}

/// Removes the rest of the response header: the tagged fields of header v1.
pub(super) fn take_response_tags(
    frame: &mut Bytes,
    message: &'static str,
    version: i16,
    header_version: i16,
) -> Result<(), Malformed> {
    let mut cursor = Cursor::new(frame, message, version, header_version >= 1);
    cursor.skip_tags()?;
    let taken = cursor.position();
    frame.advance(taken);
    Ok(())
}
