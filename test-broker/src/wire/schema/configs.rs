//! The layouts of the requests about configurations.

use super::{BOOLEAN, INT8, Layout, Shape, field, layout, list, since};

// The fields are: resources {type, name, keys}, include synonyms, include documentation.
pub(super) static DESCRIBE: Layout = layout(
    4,
    &[
        field(list(&[
            field(INT8),
            field(Shape::Text),
            field(Shape::ArrayOf(&Shape::Text)),
        ])),
        field(BOOLEAN),
        since(BOOLEAN, 3),
    ],
);

// The fields are: resources {type, name, configs {name, operation, value}}, validate only.
pub(super) static ALTER: Layout = layout(
    1,
    &[
        field(list(&[
            field(INT8),
            field(Shape::Text),
            field(list(&[field(Shape::Text), field(INT8), field(Shape::Text)])),
        ])),
        field(BOOLEAN),
    ],
);
