//! A mock neighbour and a paused-clock runtime for actor tests.

use std::any::{Any, type_name};
use std::pin::Pin;
use std::time::Duration;

use actix::{Actor, Context, Handler, Message, Recipient, System};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

/// How long [`Probe::next`] waits: twice the default `metadata.max.age.ms`.
const TIMEOUT: Duration = Duration::from_secs(600);

/// A single-threaded runtime whose clock advances only when every task is waiting.
pub fn paused_runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().start_paused(true);
    builder.build().expect("failed to start the test runtime")
}

/// Runs `test` in an actix `System`, and thus in a `LocalSet`, on a [`paused_runtime`]. Call it
/// from `#[test]`, not from `#[tokio::test]`.
pub fn run<F: Future>(test: F) -> F::Output {
    let mut output = None;
    block_on(Box::pin(async { output = Some(test.await) }));
    output.expect("the test has completed")
}

/// Not generic, so that Tokio's scheduler is compiled once and not for each test.
fn block_on(test: Pin<Box<dyn Future<Output = ()> + '_>>) {
    System::with_tokio_rt(paused_runtime).block_on(test);
}

/// Records messages of any type in place of an actor. Clones share the messages.
#[derive(Debug, Clone, Default)]
pub struct Probe(watch::Sender<Vec<(&'static str, Box<dyn Any>)>>);

impl Probe {
    /// An address that delivers to this probe. Requires a `LocalSet`, as in [`run`].
    pub fn recipient<M: Message<Result = ()> + Send + 'static>(&self) -> Recipient<M> {
        self.clone().start().recipient()
    }

    /// Records a message directly.
    pub fn record<M: 'static>(&self, message: M) {
        let entry = (type_name::<M>(), Box::new(message) as _);
        self.0.send_modify(|inbox| inbox.push(entry));
    }

    /// Waits for the oldest message of type `M` and removes it.
    ///
    /// # Panics
    /// If none arrives within ten minutes on tokio's clock.
    pub async fn next<M: 'static>(&self) -> M {
        self.next_within(TIMEOUT).await.unwrap_or_else(|| {
            let unread: Vec<_> = self.0.borrow().iter().map(|(name, _)| *name).collect();
            let expected = type_name::<M>();
            panic!("no {expected} arrived within {TIMEOUT:?}; unread messages: {unread:?}")
        })
    }

    /// Like [`next`](Self::next), but returns `None` after `timeout`.
    pub async fn next_within<M: 'static>(&self, timeout: Duration) -> Option<M> {
        let mut inbox = self.0.subscribe();
        let arrival = inbox.wait_for(|inbox| inbox.iter().any(|(_, message)| message.is::<M>()));
        drop(tokio::time::timeout(timeout, arrival).await);
        let mut oldest = None;
        self.0.send_modify(|inbox| {
            oldest = inbox
                .extract_if(.., |(_, message)| message.is::<M>())
                .next();
        });
        Some(*oldest?.1.downcast().ok()?)
    }
}

impl Actor for Probe {
    type Context = Context<Self>;
}

impl<M: Message<Result = ()> + 'static> Handler<M> for Probe {
    type Result = ();

    fn handle(&mut self, message: M, _: &mut Context<Self>) {
        self.record(message);
    }
}
