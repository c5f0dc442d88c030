//! Writes a record as one line of JSON, in UTF-8 and without loss: text becomes a string, other
//! bytes become `{"base64": "…"}`, and a null stays null.

use std::io::{self, Write};

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;

use super::{Decoded, RecordView};

/// The timestamp that Kafka stores for a record without one.
const NO_TIMESTAMP: i64 = -1;

pub(super) fn append<'a, H>(record: RecordView<'a, H>, line: &mut Vec<u8>) -> io::Result<()>
where
    H: IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
{
    line.extend_from_slice(b"{\"topic\":");
    serde_json::to_writer(&mut *line, record.topic)?;
    write!(
        line,
        ",\"partition\":{},\"offset\":{},\"timestamp\":",
        record.partition, record.offset
    )?;
    match record.timestamp {
        NO_TIMESTAMP => line.extend_from_slice(b"null"),
        timestamp => write!(line, "{timestamp}")?,
    }
    line.extend_from_slice(b",\"key\":");
    append_field(record.key, record.decoded.key.as_ref(), line)?;
    line.extend_from_slice(b",\"value\":");
    append_field(record.value, record.decoded.value.as_ref(), line)?;
    line.extend_from_slice(b",\"headers\":[");
    for (index, (name, value)) in record.headers.into_iter().enumerate() {
        line.extend_from_slice(if index == 0 {
            b"{\"key\":"
        } else {
            b",{\"key\":"
        });
        append_bytes(Some(name), line)?;
        line.extend_from_slice(b",\"value\":");
        append_bytes(value, line)?;
        line.push(b'}');
    }
    line.extend_from_slice(b"]}");
    Ok(())
}

fn append_field(
    raw: Option<&[u8]>,
    decoded: Option<&Decoded>,
    line: &mut Vec<u8>,
) -> io::Result<()> {
    match decoded.and_then(Decoded::bytes) {
        Some(json) => line.write_all(json),
        None => append_bytes(raw, line),
    }
}

fn append_bytes(bytes: Option<&[u8]>, line: &mut Vec<u8>) -> io::Result<()> {
    let Some(bytes) = bytes else {
        line.extend_from_slice(b"null");
        return Ok(());
    };
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(serde_json::to_writer(line, text)?),
        Err(_) => write!(
            line,
            "{{\"base64\":\"{}\"}}",
            Base64Display::new(bytes, &STANDARD)
        ),
    }
}
