//! What makes a processor shut down: the operating system's signals and the application's future.
//! The first that completes stops the processor.

use std::future::{Pending, pending};
use std::sync::{Mutex, PoisonError};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::processor::model::Stopper;

pub(crate) struct ShutdownSources<S> {
    /// Completes at a signal. The mutex is never locked, and only keeps `Processor` `Sync`.
    signal: Option<Mutex<BoxFuture<'static, ()>>>,
    /// The application's future, from `shutdown_on`.
    future: S,
    origin: Origin,
}

/// Where the `future` of [`ShutdownSources`] comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The application has passed no future, and this one never completes.
    Placeholder,
    Application,
    /// The future has replaced one of the application. That one may borrow and need not be `Send`,
    /// so only the type parameter of `Processor` can hold it, and both `shutdown_on` and
    /// `shutdown_on_signals` are released with a return type that replaces that parameter.
    Replacement,
}

impl ShutdownSources<Pending<()>> {
    pub(crate) fn none() -> Self {
        Self {
            signal: None,
            future: pending(),
            origin: Origin::Placeholder,
        }
    }
}

impl<S> ShutdownSources<S> {
    /// Sets the application's future. If that replaces an earlier one, `violation` reports it.
    pub(crate) fn with_future<T>(self, future: T) -> ShutdownSources<T> {
        let origin = match self.origin {
            Origin::Placeholder => Origin::Application,
            Origin::Application | Origin::Replacement => Origin::Replacement,
        };
        ShutdownSources {
            signal: self.signal,
            future,
            origin,
        }
    }

    /// Adds the signal. This discards any future of the application, which `violation` then
    /// reports.
    pub(crate) fn with_signal(
        self,
        signal: impl Future<Output = ()> + Send + 'static,
    ) -> ShutdownSources<Pending<()>> {
        let origin = match self.origin {
            Origin::Placeholder => Origin::Placeholder,
            Origin::Application | Origin::Replacement => Origin::Replacement,
        };
        // An earlier listener is kept, because it receives the same signals and may already have
        // one.
        let signal = self.signal.unwrap_or_else(|| Mutex::new(signal.boxed()));
        ShutdownSources {
            signal: Some(signal),
            future: pending(),
            origin,
        }
    }

    /// The rule that the application has broken, if the processor would ignore one of its sources.
    pub(crate) fn violation(&self) -> Option<&'static str> {
        const RULE: &str = "shutdown_on must be the last shutdown source; call shutdown_on_signals \
            before it, and combine several futures into one with select";
        (self.origin == Origin::Replacement).then_some(RULE)
    }
}

impl<S: Future> ShutdownSources<S> {
    /// Waits for the first source that completes.
    pub(crate) async fn first(self) -> Stopper {
        let signal = match self.signal {
            Some(signal) => signal.into_inner().unwrap_or_else(PoisonError::into_inner),
            None => pending().boxed(),
        };
        // The signal wins a tie, so that a job does not report success after an interruption.
        tokio::select! {
            biased;
            () = signal => Stopper::OperatingSystem,
            _ = self.future => Stopper::Application,
        }
    }
}
