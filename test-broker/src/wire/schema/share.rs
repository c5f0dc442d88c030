//! The layouts of the share group requests.

use bytes::Bytes;

use super::{
    BOOLEAN, INT8, INT32, INT64, Layout, Malformed, Reader, Shape, UUID, field, layout, list, since,
};

// The fields are: group, member, epoch, rack, topics.
pub(super) static HEARTBEAT: Layout = layout(
    0,
    &[
        field(Shape::Text),
        field(Shape::Text),
        field(INT32),
        field(Shape::Text),
        field(Shape::ArrayOf(&Shape::Text)),
    ],
);

// The fields are: first offset, last offset, types.
const BATCHES: Shape = list(&[field(INT64), field(INT64), field(Shape::ArrayOf(&INT8))]);

// The fields are: id, partitions {index, acknowledgement batches}.
const TOPICS: Shape = list(&[field(UUID), field(list(&[field(INT32), field(BATCHES)]))]);

// The fields are: group, member, epoch, max wait, min and max bytes, max records, batch size,
// acquire mode, renewal, topics, forgotten topics.
pub(super) static FETCH: Layout = layout(
    0,
    &[
        field(Shape::Text),
        field(Shape::Text),
        field(INT32),
        field(INT32),
        field(INT32),
        field(INT32),
        field(INT32),
        field(INT32),
        since(INT8, 2),
        since(BOOLEAN, 2),
        field(TOPICS),
        field(list(&[field(UUID), field(Shape::ArrayOf(&INT32))])),
    ],
);

// The fields are: group, member, epoch, renewal, topics.
pub(super) static ACKNOWLEDGE: Layout = layout(
    0,
    &[
        field(Shape::Text),
        field(Shape::Text),
        field(INT32),
        since(BOOLEAN, 2),
        field(TOPICS),
    ],
);

/// Splits a ShareFetch or ShareAcknowledge into a body of version 1, which `kafka-protocol` can
/// decode, and the `N` bytes that version 2 inserts after the two ids and `integers` 32-bit fields.
/// These bytes default to zero.
pub(crate) fn split_share_v2<const N: usize>(
    body: Bytes,
    version: i16,
    integers: usize,
) -> Result<(Bytes, [u8; N]), Malformed> {
    if version < 2 {
        return Ok((body, [0; N]));
    }
    let mut reader = Reader::new(&body);
    reader.string(true)?;
    reader.string(true)?;
    reader.skip(integers * size_of::<i32>())?;
    let before = body.slice(..reader.position());
    let added = reader.array()?;
    let after = body.slice(reader.position()..);
    Ok(([before, after].concat().into(), added))
}
