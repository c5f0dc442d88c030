//! The retention of the inputs, which passes records that a processor has not finished.
//!
//! It deletes only up to the end of what the group's commit lists as finished. The manual promises
//! that the next owner then resumes at the log start, whatever `auto.offset.reset` is. After any
//! other deletion `latest` may skip records, and the rules could not tell that from a loss.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Buf;

use super::draw;
use super::inputs::TOPIC;
use super::world::{GROUP, World};

const CHECKSUM_BYTES: usize = 4;
const FINGERPRINT_BYTES: usize = 16;

/// Whether retention has deleted the record at the group's committed offset.
pub(super) fn has_passed_commit(world: &World, partition: i32) -> bool {
    let offsets = world.broker.offsets(TOPIC, partition).unwrap();
    let committed = world.broker.committed(GROUP, TOPIC, partition);
    committed.is_some_and(|committed| committed.offset < offsets.log_start_offset)
}

/// Returns `None` if nothing is to be deleted.
pub(super) fn draw_log_start(world: &World, partition: i32) -> Option<i64> {
    // Repeated deletions would soon leave no unfinished record that the next owner must handle.
    if has_passed_commit(world, partition) {
        return None;
    }
    let committed = world.broker.committed(GROUP, TOPIC, partition)?;
    let listed = listed_offsets(&committed.metadata)?;
    Some(committed.offset + draw::size(1..=listed) as i64)
}

/// The distance from the committed offset to the end of the last finished range, if there is one.
/// `docs/commit-metadata.md` specifies the format.
fn listed_offsets(metadata: &str) -> Option<usize> {
    let (version, text) = metadata.split_once(':')?;
    let bytes = URL_SAFE_NO_PAD.decode(text).unwrap();
    let mut fields = &bytes[..bytes.len() - CHECKSUM_BYTES];
    if version != "done.v1" {
        let _first_failure = read_number(&mut fields);
    }
    let _leader_epoch = read_number(&mut fields);
    if version == "done.v3" {
        for _ in 0..read_number(&mut fields) {
            let _from = read_number(&mut fields);
            fields.advance(FINGERPRINT_BYTES);
        }
    }
    let mut distance = 0;
    while fields.has_remaining() {
        distance += read_number(&mut fields) as usize;
    }
    (distance > 0).then_some(distance)
}

/// Reads an unsigned LEB128 number.
fn read_number(fields: &mut &[u8]) -> u64 {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let byte = fields.get_u8();
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return number;
        }
        shift += 7;
    }
}
