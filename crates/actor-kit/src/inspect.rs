//! The request for an actor's state.

use std::marker::PhantomData;

/// Requests a report of type `R`. An actor builds the report on demand, so reports cost nothing
/// until they are requested.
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
