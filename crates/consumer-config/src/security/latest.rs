//! The rule for a secret that can be rotated: each use reads it again, and the last value stays if
//! that fails or takes long.
//!
//! A read runs in a task of its own, so the result of a slow one still serves later uses. Only one
//! read runs at a time, so a stalled disk occupies one thread.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument, Span, info};

use crate::{ConfigError, ConsumerConfig};

/// How long a read may delay the uses that could continue with the last value.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Logs why the last value stays.
pub(super) type Warn = fn(&str);

type StartRead<T> = Box<dyn Fn() -> JoinHandle<Read<T>> + Send + Sync>;

/// The result of a read. It has both parts if only some of a secret's files were readable.
pub(super) struct Read<T> {
    value: Option<T>,
    error: Option<String>,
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
    /// Locked while a read runs.
    reading: Arc<tokio::sync::Mutex<()>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Option<T>,
    /// Why the last read failed. A lasting failure is logged once.
    error: Option<String>,
    /// When uses stop waiting for the read that is running.
    deadline: Instant,
}

impl<T: Clone + Send + 'static> Latest<T> {
    /// `start_read` spawns the task that reads the secret.
    pub(super) fn new(
        initial: Option<T>,
        start_read: impl Fn() -> JoinHandle<Read<T>> + Send + Sync + 'static,
        warn: Warn,
    ) -> Self {
        Self(Arc::new(Shared {
            start_read: Box::new(start_read),
            warn,
            reading: Arc::default(),
            state: Mutex::new(State {
                value: initial,
                error: None,
                deadline: Instant::now(),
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
        let start_read = move || {
            let read = Arc::clone(&read);
            let span = Span::current();
            spawn_blocking(move || {
                let mut read = read.lock().unwrap_or_else(PoisonError::into_inner);
                span.in_scope(&mut *read)
            })
        };
        Self::new(Some(initial), start_read, warn)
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
        if let Ok(reading) = Arc::clone(&shared.reading).try_lock_owned() {
            shared.state().deadline = Instant::now() + READ_TIMEOUT;
            let read = (shared.start_read)();
            let shared = Arc::clone(shared);
            let recording = async move {
                // A panic's message could quote the secret.
                let panicked = |_| Err("the read panicked".to_owned()).into();
                shared.record(read.await.unwrap_or_else(panicked));
                drop(reading);
            };
            tokio::spawn(recording.in_current_span());
        }
        let read_ended = async { drop(shared.reading.lock().await) };
        let deadline = shared.state().deadline;
        let has_value = shared.state().value.is_some();
        if !has_value {
            read_ended.await;
        } else if timeout_at(deadline, read_ended).await.is_err() {
            let reason = format!("the read did not complete within {READ_TIMEOUT:?}");
            shared.record(Err(reason).into());
        }
        let state = shared.state();
        let error = || state.error.clone().unwrap_or_default();
        state.value.clone().ok_or_else(error)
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

        disk.send("new").unwrap();
        drop(latest.0.reading.lock().await);
        drop(disk);
        assert_eq!(latest.get().await, Ok("new"));
    }
}
