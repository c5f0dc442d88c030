//! Programs, configurations, dashboards and scripts written for a release keep working.
//!
//! `v0_1_2.rs` uses the Rust API of every library crate and only has to compile; `generate.py` writes such a file for each release.
//! `v0_1_1.rs` includes the API of 0.1.0. The parts behind optional features need `cargo check --all-features --test released_api`.
//! cargo-semver-checks cannot do this, because it does not follow re-exports from other crates.

use std::panic::{RefUnwindSafe, UnwindSafe};

mod layers;
mod metadata;
mod names;
#[rustfmt::skip]
#[expect(unused, nonstandard_style, clippy::all, clippy::use_self, reason = "generated, and never run")]
mod v0_1_1;
#[rustfmt::skip]
#[expect(unused, nonstandard_style, clippy::all, clippy::use_self, reason = "generated, and never run")]
mod v0_1_2;

/// All auto traits.
trait Auto: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}
impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> Auto for T {}

fn send<F: Future + Send>(future: F) -> F {
    future
}
