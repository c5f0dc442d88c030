//! Programs, configurations, dashboards and scripts written for a release keep working.
//!
//! `guard.rs` uses the Rust API of every library crate in every release, and only has to compile.
//! `generate.py` extends it. The parts behind optional features need `cargo check --all-features
//! --test released_api`. cargo-semver-checks cannot do this, because it does not follow re-exports
//! from other crates.

use std::panic::{RefUnwindSafe, UnwindSafe};

#[rustfmt::skip]
#[expect(unused, clippy::all, clippy::use_self, reason = "generated, and never run")]
mod guard;
mod layers;
mod metadata;
mod names;
mod version;

/// All auto traits.
trait Auto: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}
impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> Auto for T {}

fn send<F: Future + Send>(future: F) -> F {
    future
}

/// An argument whose type is hidden, and which the guard therefore must not name.
const fn any<T>() -> T {
    panic!("the guard is never run")
}
