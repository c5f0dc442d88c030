//! The request for an actor's state.

use std::marker::PhantomData;

/// Requests a report of type `R`. An actor builds it on demand, so an actor that nobody inspects pays nothing.
#[derive(Debug)]
pub struct Inspect<R>(PhantomData<fn() -> R>);

impl<R> Default for Inspect<R> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<R: 'static> actix::Message for Inspect<R> {
    type Result = R;
}
