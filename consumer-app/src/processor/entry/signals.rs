//! Stops a processor at the operating system's request.

use tracing::error;

use crate::processor::driver::start::Processor;
use crate::signal::ShutdownSignal;

impl<S> Processor<S> {
    /// [Shuts down](Self::shutdown_on) on SIGTERM or Ctrl-C; see [`ShutdownSignal`]. It listens
    /// from this call on, so a signal during the start is not lost. If it cannot listen, it logs an
    /// error, and a signal ends the process without a final commit.
    ///
    /// A [job](Self::until_end) that a signal stops returns
    /// [`Interrupted`](crate::processor::ProcessorError::Interrupted).
    ///
    /// To stop on a future too, call [`shutdown_on`](Self::shutdown_on) **after** this method. The
    /// first source that completes stops the processor. In the other order, the start fails with
    /// [`InvalidSetting`](crate::processor::ProcessorError::InvalidSetting).
    ///
    /// ```no_run
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor(["orders"]).shutdown_on_signals();
    /// # }
    /// ```
    pub fn shutdown_on_signals(self) -> Processor<impl Future<Output = ()> + Send + use<S>> {
        let signal = ShutdownSignal::listen()
            .inspect_err(|error| error!(%error, "cannot listen for shutdown signals"));
        self.shutdown_as_on_signal(async move {
            match signal {
                Ok(signal) => signal.await,
                Err(_) => std::future::pending().await,
            }
        })
    }

    /// Lets a test signal one processor, whereas a real signal reaches the whole process.
    #[doc(hidden)]
    pub fn shutdown_as_on_signal(
        self,
        signal: impl Future<Output = ()> + Send + 'static,
    ) -> Processor {
        self.map_shutdown(|sources| sources.with_signal(signal))
    }
}
