//! Tests the harness itself, where no other suite would notice a fault.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, in threads of its own"
)]

mod harness {
    pub(crate) mod inputs;
    pub(crate) mod lifetime;
    pub(crate) mod shared;
}
