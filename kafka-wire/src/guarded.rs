//! Connectors and sources of tokens are code of users: a panic in one is an error of that connection, not the end of an actor.

use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

/// What the future that `begin` makes gives, or what a panic in either said.
pub(super) async fn guarded<F: Future + Unpin>(
    begin: impl FnOnce() -> F,
) -> Result<F::Output, String> {
    // after a panic nothing of it is touched again but to be dropped
    let begun = catch_unwind(AssertUnwindSafe(begin));
    let mut future = begun.map_err(|panic| said(&*panic))?;
    poll_fn(|context| {
        let polled = catch_unwind(AssertUnwindSafe(|| {
            std::pin::Pin::new(&mut future).poll(context)
        }));
        match polled {
            Ok(polled) => polled.map(Ok),
            Err(panic) => Poll::Ready(Err(said(&*panic))),
        }
    })
    .await
}

fn said(panic: &(dyn Any + Send)) -> String {
    let said = panic.downcast_ref::<&str>().map(ToString::to_string);
    let said = said.or_else(|| panic.downcast_ref::<String>().cloned());
    said.unwrap_or_else(|| "no panic message".to_owned())
}
