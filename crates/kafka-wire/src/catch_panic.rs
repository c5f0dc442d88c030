//! Catches panics in the application's connectors, token sources and SASL providers, so that a
//! panic fails one connection and does not end an actor.

use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

/// Runs the future that `begin` returns. A panic in either becomes an error with the panic's
/// message.
pub(super) async fn catch_panic<F: Future + Unpin>(
    begin: impl FnOnce() -> F,
) -> Result<F::Output, String> {
    // Unwind safety holds because the future is only dropped after a panic.
    let begun = catch_unwind(AssertUnwindSafe(begin));
    let mut future = begun.map_err(|panic| panic_message(&*panic))?;
    poll_fn(|context| {
        let polled = catch_unwind(AssertUnwindSafe(|| {
            std::pin::Pin::new(&mut future).poll(context)
        }));
        match polled {
            Ok(polled) => polled.map(Ok),
            Err(panic) => Poll::Ready(Err(panic_message(&*panic))),
        }
    })
    .await
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let message = panic.downcast_ref::<&str>().map(ToString::to_string);
    let message = message.or_else(|| panic.downcast_ref::<String>().cloned());
    message.unwrap_or_else(|| "no panic message".to_owned())
}
