//! Makes finished records final, with plain commits or in transactions.

pub(crate) mod offsets;
pub(crate) mod transactions;
