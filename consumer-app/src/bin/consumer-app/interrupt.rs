//! Ctrl-C and SIGTERM: the first signal starts a graceful shutdown, and the second exits at once.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The exit code that shells report for a program ended by SIGINT.
const EXIT_INTERRUPTED: i32 = 130;

/// A signal that repeats the first so soon is its copy: `timeout` signals both its child and its
/// process group.
const ECHO: Duration = Duration::from_millis(20);

#[derive(PartialEq, Eq)]
enum Kind {
    Interrupt,
    #[cfg(unix)]
    Terminate,
}

/// A flag that the first signal sets.
#[derive(Debug, Clone)]
pub(super) struct Interrupt(watch::Receiver<bool>);

impl Interrupt {
    /// Listens on a dedicated thread, because the printing thread may block on a full pipe.
    pub(super) fn listen() -> anyhow::Result<Self> {
        let (sender, receiver) = watch::channel(false);
        let (ready, started) = mpsc::channel();
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build();
                let done = runtime.and_then(|runtime| {
                    runtime.block_on(async {
                        let mut signals = Signals::new()?;
                        let _ = ready.send(Ok(()));
                        let kind = signals.next().await;
                        // The send fails only if all receivers have been dropped.
                        let _ = sender.send(true);
                        let first = Instant::now();
                        while signals.next().await == kind && first.elapsed() < ECHO {}
                        std::process::exit(EXIT_INTERRUPTED)
                    })
                });
                let _ = ready.send(done);
            })?;
        started.recv()??;
        Ok(Self(receiver))
    }

    pub(super) fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits for the first signal. Returns at once if it has already arrived.
    pub(super) async fn wait(&mut self) {
        if self.0.wait_for(|&set| set).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(unix)]
struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl Signals {
    fn new() -> std::io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    async fn next(&mut self) -> Kind {
        tokio::select! {
            _ = self.interrupt.recv() => Kind::Interrupt,
            _ = self.terminate.recv() => Kind::Terminate,
        }
    }
}

#[cfg(windows)]
struct Signals(tokio::signal::windows::CtrlC);

#[cfg(windows)]
impl Signals {
    fn new() -> std::io::Result<Self> {
        Ok(Self(tokio::signal::windows::ctrl_c()?))
    }

    async fn next(&mut self) -> Kind {
        self.0.recv().await;
        Kind::Interrupt
    }
}
