//! The layouts of the transaction requests.

use super::{BOOLEAN, INT16, INT32, INT64, Layout, Shape, UUID, field, layout, list, since, span};

// The fields are: transactional id, producer id and epoch, topics {name, partitions}. Later
// versions, which only brokers send, are not served.
pub(super) static ADD_PARTITIONS: Layout = layout(
    3,
    &[
        field(Shape::Text),
        field(INT64),
        field(INT16),
        field(list(&[field(Shape::Text), field(Shape::ArrayOf(&INT32))])),
    ],
);

// The fields are: transactional id, producer id and epoch, group.
pub(super) static ADD_OFFSETS: Layout = layout(
    3,
    &[
        field(Shape::Text),
        field(INT64),
        field(INT16),
        field(Shape::Text),
    ],
);

// The fields are: transactional id, producer id and epoch, committed.
pub(super) static END: Layout = layout(
    3,
    &[
        field(Shape::Text),
        field(INT64),
        field(INT16),
        field(BOOLEAN),
    ],
);

// The fields are: transactional id, group, producer id and epoch, generation, member, instance,
// topics {name or id, partitions {index, offset, leader epoch, metadata}}.
pub(super) static OFFSET_COMMIT: Layout = layout(
    3,
    &[
        field(Shape::Text),
        field(Shape::Text),
        field(INT64),
        field(INT16),
        since(INT32, 3),
        since(Shape::Text, 3),
        since(Shape::Text, 3),
        field(list(&[
            span(Shape::Text, 0, 5),
            since(UUID, 6),
            field(list(&[
                field(INT32),
                field(INT64),
                since(INT32, 2),
                field(Shape::Text),
            ])),
        ])),
    ],
);
