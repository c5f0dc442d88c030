//! kcat's JSON envelope (`-J`). Its strings hold raw bytes, including invalid UTF-8, so
//! `serde_json` cannot write them.

use consumer_app::TimestampType;

use super::{Decoded, Dialect, Header, RecordView, append_integer};

pub(super) fn append<'a>(
    record: RecordView<'a, impl IntoIterator<Item = Header<'a>>>,
    line: &mut Vec<u8>,
) {
    line.extend_from_slice(b"{\"topic\":");
    append_string(Some(record.topic.as_bytes()), line);
    line.extend_from_slice(b",\"partition\":");
    append_integer(record.partition, line);
    line.extend_from_slice(b",\"offset\":");
    append_integer(record.offset, line);
    let timestamp_prefix = match record.timestamp_type {
        TimestampType::NoTimestamp => None,
        TimestampType::CreateTime => Some(",\"tstype\":\"create\",\"ts\":"),
        TimestampType::LogAppendTime => Some(",\"tstype\":\"logappend\",\"ts\":"),
    };
    if let Some(prefix) = timestamp_prefix {
        line.extend_from_slice(prefix.as_bytes());
        append_integer(record.timestamp, line);
    }
    line.extend_from_slice(b",\"broker\":");
    append_integer(record.broker.unwrap_or(-1), line);
    let mut has_headers = false;
    for (name, value) in record.headers {
        line.extend_from_slice(if has_headers { b"," } else { b",\"headers\":[" });
        has_headers = true;
        append_string(Some(Dialect::Kcat.string(name)), line);
        line.push(b',');
        append_string(value, line);
    }
    if has_headers {
        line.push(b']');
    }
    line.extend_from_slice(b",\"key\":");
    match &record.decoded.key {
        Some(decoded) => append_decoded(decoded, "key_schema_id", "key_error", line),
        None => append_string(record.key, line),
    }
    line.extend_from_slice(b",\"payload\":");
    match &record.decoded.value {
        Some(decoded) => append_decoded(decoded, "value_schema_id", "payload_error", line),
        None => append_string(record.value, line),
    }
    line.push(b'}');
}

fn append_decoded(decoded: &Decoded, id_name: &str, error_name: &str, line: &mut Vec<u8>) {
    line.extend_from_slice(decoded.bytes().unwrap_or(b"null"));
    if let Some(id) = decoded.schema_id {
        line.extend(format!(",\"{id_name}\":{id}").bytes());
    }
    if let Err(error) = &decoded.json {
        line.extend(format!(",\"{error_name}\":").bytes());
        append_string(Some(error.as_bytes()), line);
    }
}

fn append_string(bytes: Option<&[u8]>, line: &mut Vec<u8>) {
    let Some(mut rest) = bytes else {
        return line.extend_from_slice(b"null");
    };
    line.push(b'"');
    while let Some(index) = find_escaped(rest) {
        line.extend_from_slice(&rest[..index]);
        append_escaped(rest[index], line);
        rest = &rest[index + 1..];
    }
    line.extend_from_slice(rest);
    line.push(b'"');
}

/// Finds the first control character, quote or backslash, eight bytes at a time.
fn find_escaped(bytes: &[u8]) -> Option<usize> {
    let each = |byte| u64::from_le_bytes([byte; 8]);
    // Sets the high bit of the first byte below `limit`, and of no byte before it.
    let below = |word: u64, limit| word.wrapping_sub(each(limit)) & !word & each(0x80);
    let (words, tail) = bytes.as_chunks();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found = below(word, b' ') | below(word ^ each(b'"'), 1) | below(word ^ each(b'\\'), 1);
        if found != 0 {
            return Some(8 * index + found.trailing_zeros() as usize / 8);
        }
    }
    let index = tail
        .iter()
        .position(|byte| matches!(byte, ..b' ' | b'"' | b'\\'))?;
    Some(8 * words.len() + index)
}

fn append_escaped(byte: u8, line: &mut Vec<u8>) {
    let letter = match byte {
        b'"' | b'\\' => byte,
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        0x08 => b'b',
        0x0c => b'f',
        _ => {
            let hex = |digit: u8| b"0123456789ABCDEF"[usize::from(digit)];
            return line.extend_from_slice(&[
                b'\\',
                b'u',
                b'0',
                b'0',
                hex(byte >> 4),
                hex(byte & 15),
            ]);
        }
    };
    line.extend_from_slice(&[b'\\', letter]);
}
