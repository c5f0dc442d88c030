//! The rule for a secret that can be rotated: each use reads it again, and the last value stays if
//! that fails or takes long.
//!
//! A read runs in a task of its own, so the result of a slow one still serves later uses. Only one
//! read runs at a time, so a stalled disk occupies one thread. A use that waits holds nothing that
//! the next read needs, because its caller may stop polling it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Instrument, Span, dispatcher, info};

use crate::{ConfigError, ConsumerConfig};

/// How long a read may delay the uses that could continue with the last value.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Logs why the last value stays.
pub(super) type Warn = fn(&str);

type StartRead<T> = Box<dyn Fn(Reader<T>) + Send + Sync>;

/// The result of a read. It has both parts if only some of a secret's files were readable.
pub(super) struct Read<T> {
    value: Option<T>,
    error: Option<String>,
}

impl<T> Read<T> {
    /// The panic's message is left out, because it could quote the secret.
    fn panicked() -> Self {
        Err("the read panicked".to_owned()).into()
    }
}

impl<T> From<Result<T, String>> for Read<T> {
    fn from(result: Result<T, String>) -> Self {
        Self {
            error: result.as_ref().err().cloned(),
            value: result.ok(),
        }
    }
}

/// The latest value of a secret. Clones share it.
#[derive(Clone)]
pub(super) struct Latest<T>(Arc<Shared<T>>);

struct Shared<T> {
    start_read: StartRead<T>,
    warn: Warn,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Option<T>,
    /// Why the last read failed. A lasting failure is logged once.
    error: Option<String>,
    last_read: Option<Arc<Progress>>,
}

/// What the uses that wait for one read share.
struct Progress {
    /// Has no permits, and is closed when the read ends.
    end: Semaphore,
    /// When uses that have a value stop waiting.
    deadline: Instant,
}

impl Progress {
    async fn ended(&self) {
        let _closed = self.end.acquire().await;
    }
}

/// Belongs to the task that reads. The read ends when this is dropped.
struct Reader<T> {
    shared: Arc<Shared<T>>,
    progress: Arc<Progress>,
}

impl<T> Reader<T> {
    fn finish(self, read: Read<T>) {
        self.shared.record(read);
    }
}

impl<T> Drop for Reader<T> {
    fn drop(&mut self) {
        self.progress.end.close();
    }
}

impl<T: Clone + Send + 'static> Latest<T> {
    /// `start_read` spawns the task that reads the secret.
    pub(super) fn new(
        initial: Option<T>,
        start_read: impl Fn() -> JoinHandle<Read<T>> + Send + Sync + 'static,
        warn: Warn,
    ) -> Self {
        let start_read = move |reader: Reader<T>| {
            let task = start_read();
            let recording = async move {
                let read = task.await.unwrap_or_else(|_| Read::panicked());
                reader.finish(read);
            };
            tokio::spawn(recording.in_current_span());
        };
        Self::with_reads(initial, Box::new(start_read), warn)
    }

    fn with_reads(initial: Option<T>, start_read: StartRead<T>, warn: Warn) -> Self {
        Self(Arc::new(Shared {
            start_read,
            warn,
            state: Mutex::new(State {
                value: initial,
                error: None,
                last_read: None,
            }),
        }))
    }

    /// Runs `update` on tokio's blocking pool, so that it cannot stall the actors.
    pub(super) fn blocking(
        initial: T,
        mut update: impl FnMut(&mut T) -> Result<(), ConfigError> + Send + 'static,
        warn: Warn,
    ) -> Self {
        let mut value = initial.clone();
        let read = Arc::new(Mutex::new(move || Read {
            error: update(&mut value).err().map(|error| error.to_string()),
            value: Some(value.clone()),
        }));
        let start_read = move |reader: Reader<T>| {
            let read = Arc::clone(&read);
            let span = Span::current();
            let subscriber = Dispatch::default();
            // The blocking thread records the result itself. Several runtimes may share a registry
            // client, and the one that starts a read may then stay idle.
            let read_and_record = move || {
                let _entered = span.enter();
                let mut read = read.lock().unwrap_or_else(PoisonError::into_inner);
                let result = catch_unwind(AssertUnwindSafe(&mut *read));
                reader.finish(result.unwrap_or_else(|_| Read::panicked()));
            };
            if subscriber.is::<NoSubscriber>() {
                // Once any subscriber has been set, even this empty one, tracing sends no further
                // event of the process to a `log` logger.
                spawn_blocking(read_and_record);
            } else {
                spawn_blocking(move || dispatcher::with_default(&subscriber, read_and_record));
            }
        };
        Self::with_reads(Some(initial), Box::new(start_read), warn)
    }

    /// Reads the files behind `fields` again, and calls `build` when their content has changed.
    /// `initial` was built from `config`.
    pub(super) fn from_files(
        initial: T,
        config: &ConsumerConfig,
        fields: &'static [&'static str],
        build: impl Fn(&ConsumerConfig) -> Result<T, ConfigError> + Send + 'static,
        warn: Warn,
    ) -> Self {
        let mut applied = config.clone();
        let update = move |value: &mut T| {
            let mut current = applied.clone();
            let read = current.read_again(fields);
            if current != applied {
                *value = build(&current)?;
                applied = current;
                info!("read changed credentials from their files");
            }
            read
        };
        Self::blocking(initial, update, warn)
    }

    /// Reads the secret, or waits for the read that is running. Fails only if no read has ever
    /// succeeded.
    pub(super) async fn get(&self) -> Result<T, String> {
        let shared = &self.0;
        let read = self.join_or_start_read();
        let has_value = shared.state().value.is_some();
        if !has_value {
            read.ended().await;
        } else if timeout_at(read.deadline, read.ended()).await.is_err() {
            let reason = format!("the read did not complete within {READ_TIMEOUT:?}");
            shared.record(Err(reason).into());
        }
        let state = shared.state();
        let error = || state.error.clone().unwrap_or_default();
        state.value.clone().ok_or_else(error)
    }

    fn join_or_start_read(&self) -> Arc<Progress> {
        let mut state = self.0.state();
        if let Some(progress) = &state.last_read
            && !progress.end.is_closed()
        {
            return Arc::clone(progress);
        }
        let progress = Arc::new(Progress {
            end: Semaphore::new(0),
            deadline: Instant::now() + READ_TIMEOUT,
        });
        state.last_read = Some(Arc::clone(&progress));
        drop(state);
        (self.0.start_read)(Reader {
            shared: Arc::clone(&self.0),
            progress: Arc::clone(&progress),
        });
        progress
    }
}

impl<T> Shared<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, read: Read<T>) {
        let mut state = self.state();
        if read.value.is_some() {
            state.value = read.value;
        }
        // Without a value, the caller reports the error.
        if let Some(error) = &read.error
            && state.value.is_some()
            && state.error != read.error
        {
            (self.warn)(error);
        }
        state.error = read.error;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::time::advance;

    use super::*;

    /// The test runs on one thread, so it could not continue if the read blocked that thread.
    #[tokio::test(start_paused = true)]
    async fn a_stalled_disk_delays_one_use_and_its_result_serves_later_ones() {
        let (disk, contents) = mpsc::channel();
        let update = move |value: &mut &'static str| {
            let unreadable = |_| crate::security::unusable("key", "unreadable");
            *value = contents.recv().map_err(unreadable)?;
            Ok(())
        };
        let latest = Latest::blocking("old", update, |_| {});
        let (first, ()) = tokio::join!(biased; latest.get(), advance(READ_TIMEOUT));
        assert_eq!(first, Ok("old"));

        let stalled_at = Instant::now();
        assert_eq!(latest.get().await, Ok("old"));
        assert_eq!(Instant::now(), stalled_at);

        let stalled = latest.join_or_start_read();
        disk.send("new").unwrap();
        stalled.ended().await;
        drop(disk);
        assert_eq!(latest.get().await, Ok("new"));
    }
}
