//! Recognizes the errors of decoding or encoding a record, which a retry cannot resolve.
//!
//! A downcast cannot find them in a handler's error. A boxed `anyhow::Error`, an `Arc` and
//! `#[error(transparent)]` hide the type of the error that they wrap. But each of them forwards
//! `source`, so [`is_in_chain_of`] walks the chain and observes that call. `Error::provide` can
//! replace this module once it is stable.

use std::cell::Cell;
use std::error::Error;

thread_local! {
    static WAS_VISITED: Cell<bool> = const { Cell::new(false) };
}

/// Each such error calls this in its `source`.
pub fn note_visit() {
    WAS_VISITED.set(true);
}

/// Whether `error` or one of its sources calls [`note_visit`].
pub fn is_in_chain_of(error: &(dyn Error + 'static)) -> bool {
    WAS_VISITED.set(false);
    let mut next = Some(error);
    while let Some(error) = next {
        next = error.source();
    }
    WAS_VISITED.get()
}
