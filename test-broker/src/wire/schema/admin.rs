//! The layouts of the requests that add partitions, and that delete records or groups.

use super::{BOOLEAN, INT32, INT64, Layout, Shape, field, layout, list};

// The fields are: topics {name, count, assignments {brokers}}, timeout, validate only.
pub(super) static CREATE_PARTITIONS: Layout = layout(
    2,
    &[
        field(list(&[
            field(Shape::Text),
            field(INT32),
            field(list(&[field(Shape::ArrayOf(&INT32))])),
        ])),
        field(INT32),
        field(BOOLEAN),
    ],
);

// The fields are: topics {name, partitions {index, offset}}, timeout.
pub(super) static DELETE_RECORDS: Layout = layout(
    2,
    &[
        field(list(&[
            field(Shape::Text),
            field(list(&[field(INT32), field(INT64)])),
        ])),
        field(INT32),
    ],
);

// The only field is the group ids.
pub(super) static DELETE_GROUPS: Layout = layout(2, &[field(Shape::ArrayOf(&Shape::Text))]);
