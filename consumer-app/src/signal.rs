//! The operating system's requests to stop.

use std::pin::Pin;
use std::sync::mpsc;
use std::task::{Context, Poll};
use std::{io, thread};

use tokio::sync::oneshot;
use tracing::info;

/// A future that completes when the process is asked to stop: on SIGTERM or SIGINT (Ctrl-C) under
/// Unix, and on Ctrl-C, Ctrl-Break, a closed console or a shutdown under Windows. It works on any
/// async runtime, and stays complete.
///
/// ```no_run
/// # use std::time::Duration;
/// # async fn example(mut consumer: consumer_app::Consumer) -> Result<(), Box<dyn std::error::Error>> {
/// let mut stop = consumer_app::ShutdownSignal::listen()?;
/// loop {
///     tokio::select! {
///         () = &mut stop => break,
///         records = consumer.poll(Duration::from_secs(1)) => println!("{} records", records?.len()),
///     }
/// }
/// consumer.close(Duration::from_secs(10)).await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "the signals no longer end the process, so it must wait for this future"]
pub struct ShutdownSignal(oneshot::Receiver<()>);

impl ShutdownSignal {
    /// Starts to listen at once, so a signal that precedes the first poll is not lost. Under Unix,
    /// these signals never end the process again, even after the future is dropped.
    ///
    /// ```no_run
    /// # async fn example() -> std::io::Result<()> {
    /// consumer_app::ShutdownSignal::listen()?.await;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The listeners or their thread cannot be created.
    pub fn listen() -> io::Result<Self> {
        let (mut notify, notified) = oneshot::channel();
        let (report, registered) = mpsc::channel();
        // The thread has its own runtime, because the application's may lack an I/O driver or be
        // blocked.
        let thread = thread::Builder::new().name("kafka-signals".to_owned());
        thread.spawn(move || {
            let listen = async {
                let first = register()?;
                let _ = report.send(Ok(()));
                tokio::select! {
                    signal = first => info!(signal, "received a signal to shut down"),
                    () = notify.closed() => {}
                }
                io::Result::Ok(())
            };
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let _ = report.send(runtime.and_then(|runtime| runtime.block_on(listen)));
            let _ = notify.send(());
        })?;
        registered.recv().map_err(io::Error::other)??;
        Ok(Self(notified))
    }
}

impl Future for ShutdownSignal {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<()> {
        if self.0.is_terminated() {
            return Poll::Ready(());
        }
        Pin::new(&mut self.0).poll(task).map(drop)
    }
}

/// Installs the listeners, and returns a future of the first signal's name.
#[cfg(unix)]
fn register() -> io::Result<impl Future<Output = &'static str>> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        }
    })
}

/// Installs the listeners, and returns a future of the first event's name.
#[cfg(windows)]
fn register() -> io::Result<impl Future<Output = &'static str>> {
    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

    let mut interrupt = ctrl_c()?;
    let mut abort = ctrl_break()?;
    let mut close = ctrl_close()?;
    let mut shutdown = ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => "CTRL_C",
            _ = abort.recv() => "CTRL_BREAK",
            _ = close.recv() => "CTRL_CLOSE",
            _ = shutdown.recv() => "CTRL_SHUTDOWN",
        }
    })
}
