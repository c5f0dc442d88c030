//! Ordered commands from handles to actors. A command runs even if its caller does not await the
//! result.

use std::collections::VecDeque;
use std::fmt;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use actix::dev::{MessageResponse, ToEnvelope};
use actix::{Actor, Addr, Handler, Message};
use tokio::sync::{Notify, oneshot};

/// While the queue is longer than this, the thread's other tasks run after this many commands.
/// Shorter bursts would spread the offset lookups of concurrent seeks over more requests.
const BURST: u64 = 1_024;

/// A message from a handle that an actor must execute. An actor that handles `M` implements
/// `Handler<Command<M>>` with [`handle_by`](Self::handle_by).
///
/// `Addr::send` suits only queries: actix skips a message whose response future has been dropped,
/// and while the mailbox is full it sends nothing until that future is polled. An application may
/// call `seek` or `pause` without awaiting the result, so commands are sent with `do_send`.
#[derive(Debug)]
pub struct Command<M: Message> {
    message: M,
    result: oneshot::Sender<M::Result>,
    guard: CommandGuard,
}

impl<M: Message> Message for Command<M> {
    type Result = ();
}

impl<M> Command<M>
where
    M: Message + Send + 'static,
    M::Result: Send,
{
    /// Passes the message to the actor's `Handler<M>`, and sends the result to the caller.
    pub fn handle_by<A: Actor + Handler<M>>(self, actor: &mut A, ctx: &mut A::Context) {
        let done = <A as Handler<M>>::handle(actor, self.message, ctx);
        done.handle(ctx, Some(self.result));
        self.guard.end();
    }
}

/// The queue of one consumer's commands to all its actors. Cheap to clone.
///
/// Each command is sent only after the previous one has been handled. Commands therefore run in
/// call order, regardless of the order in which the actors read their mailboxes.
#[derive(Debug, Clone, Default)]
pub struct Commands(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// The number of commands submitted; `done` is the number completed.
    begun: AtomicU64,
    done: AtomicU64,
    /// The number of calls of [`Commands::allow_bypass`].
    bypasses: AtomicU64,
    queue: Mutex<Queue>,
    ended: Notify,
}

#[derive(Default)]
struct Queue {
    /// One closure for each unsent command, which sends it.
    waiting: VecDeque<Box<dyn FnOnce() + Send>>,
    /// Whether a command has been sent and not yet handled.
    is_in_flight: bool,
    /// Whether a call of `send_next` is running its loop.
    is_sending: bool,
}

impl Commands {
    /// Sends `message` to `actor` once all earlier commands have completed. The receiver returns an
    /// error if the actor has stopped.
    pub fn send<A, M>(&self, actor: &Addr<A>, message: M) -> oneshot::Receiver<M::Result>
    where
        A: Actor + Handler<Command<M>>,
        A::Context: ToEnvelope<A, Command<M>>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        let (result, receiver) = oneshot::channel();
        let actor = actor.clone();
        let command = Command {
            message,
            result,
            guard: CommandGuard(Arc::clone(&self.0)),
        };
        self.0.push(Box::new(move || actor.do_send(command)));
        receiver
    }

    /// Whether every submitted command has completed.
    pub fn is_idle(&self) -> bool {
        self.0.done.load(Ordering::Acquire) >= self.0.begun.load(Ordering::Acquire)
    }

    /// Counts a message that needs no ordering, and returns whether it may go straight to its
    /// actor's mailbox. One in 1,024 must be a command, so that a sender that waits for
    /// [`done`](Self::done) cannot fill that mailbox without limit.
    #[doc(hidden)]
    pub fn allow_bypass(&self) -> bool {
        self.0.bypasses.fetch_add(1, Ordering::Relaxed) % BURST != BURST - 1
    }

    /// Waits until all commands submitted before this call have been handled. The wait depends only
    /// on the actors' thread, never on a broker's response.
    pub fn done(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let inner = Arc::clone(&self.0);
        let last = inner.begun.load(Ordering::Acquire);
        async move {
            while inner.done.load(Ordering::Acquire) < last {
                let mut ended = pin!(inner.ended.notified());
                // Register before the second check, or a completion between the two would be
                // missed.
                ended.as_mut().enable();
                if inner.done.load(Ordering::Acquire) >= last {
                    return;
                }
                ended.await;
            }
        }
    }
}

impl Inner {
    fn push(&self, send: Box<dyn FnOnce() + Send>) {
        let mut queue = self.queue();
        queue.waiting.push_back(send);
        self.begun.fetch_add(1, Ordering::AcqRel);
        drop(queue);
        self.send_next();
    }

    /// Sends the next command, unless one is in flight.
    ///
    /// A command to a stopped actor completes immediately and calls this function again.
    /// `is_sending` turns that recursion into a loop, so a long queue cannot overflow the stack.
    fn send_next(&self) {
        let mut queue = self.queue();
        if queue.is_sending {
            return;
        }
        queue.is_sending = true;
        while !queue.is_in_flight
            && let Some(send) = queue.waiting.pop_front()
        {
            queue.is_in_flight = true;
            drop(queue);
            let guard = SendGuard(self);
            send();
            std::mem::forget(guard);
            queue = self.queue();
        }
        queue.is_sending = false;
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Clears `is_sending` if sending panics; otherwise the guard is forgotten. Sending can panic
/// because an undeliverable command drops its result channel, which runs the caller's waker.
struct SendGuard<'a>(&'a Inner);

impl Drop for SendGuard<'_> {
    fn drop(&mut self) {
        self.0.queue().is_sending = false;
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Commands")
            .field("begun", &self.begun)
            .field("done", &self.done)
            .finish_non_exhaustive()
    }
}

/// Completes a command when dropped, which happens after the command is handled or when its actor
/// has stopped. The next command is then sent.
#[derive(Debug)]
struct CommandGuard(Arc<Inner>);

impl CommandGuard {
    /// Completes the command. While the queue is long, one command in [`BURST`] first yields to the
    /// thread's other tasks.
    ///
    /// Actix 0.13.5 empties a mailbox without yielding, and each command's end refills it.
    /// Thousands of queued commands would therefore delay a heartbeat until the last of them.
    fn end(self) {
        let done = self.0.done.load(Ordering::Acquire);
        if done % BURST == BURST - 1 && self.0.begun.load(Ordering::Acquire) > done + BURST {
            tokio::task::spawn_local(async move {
                tokio::task::yield_now().await;
                drop(self);
            });
        }
    }
}

impl Drop for CommandGuard {
    fn drop(&mut self) {
        let mut queue = self.0.queue();
        queue.is_in_flight = false;
        self.0.done.fetch_add(1, Ordering::AcqRel);
        drop(queue);
        self.0.send_next();
        self.0.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::task::{Context, Poll, Wake, Waker};

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// One mailbox that stands in for those of all actors.
    type Sent = Arc<Mutex<Vec<(u32, CommandGuard)>>>;

    fn submit(commands: &Commands, sent: &Sent, name: u32) {
        let sent = Arc::clone(sent);
        let guard = CommandGuard(Arc::clone(&commands.0));
        let send = move || sent.lock().unwrap().push((name, guard));
        commands.0.push(Box::new(send));
    }

    fn handle(sent: &Sent) -> Option<u32> {
        let first = {
            let mut sent = sent.lock().unwrap();
            (!sent.is_empty()).then(|| sent.remove(0))
        };
        first.map(|(name, _)| name)
    }

    #[test]
    fn a_command_is_sent_after_the_previous_one_is_handled() {
        let (commands, sent) = (Commands::default(), Sent::default());
        for name in 1..=3 {
            submit(&commands, &sent, name);
        }
        for name in 1..=3 {
            assert_eq!(sent.lock().unwrap().len(), 1);
            assert_eq!(handle(&sent), Some(name));
        }
        assert_eq!(handle(&sent), None);
    }

    #[test]
    fn done_waits_for_earlier_commands_only() {
        let (commands, sent) = (Commands::default(), Sent::default());
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        let mut context = Context::from_waker(&waker);
        assert!(pin!(commands.done()).poll(&mut context).is_ready());
        submit(&commands, &sent, 1);
        submit(&commands, &sent, 2);
        let mut done = pin!(commands.done());
        submit(&commands, &sent, 3);
        assert!(done.as_mut().poll(&mut context).is_pending());
        handle(&sent);
        assert_eq!(count.0.load(Ordering::SeqCst), 1);
        assert!(done.as_mut().poll(&mut context).is_pending());
        handle(&sent);
        assert_eq!(count.0.load(Ordering::SeqCst), 2);
        assert_eq!(done.as_mut().poll(&mut context), Poll::Ready(()));
    }

    #[test]
    fn a_panic_while_sending_does_not_block_later_commands() {
        let (commands, sent) = (Commands::default(), Sent::default());
        let guard = CommandGuard(Arc::clone(&commands.0));
        let panics = std::panic::AssertUnwindSafe(|| {
            commands.0.push(Box::new(move || {
                let _guard = guard;
                panic!("a waker");
            }));
        });
        assert!(std::panic::catch_unwind(panics).is_err());
        submit(&commands, &sent, 1);
        assert_eq!(handle(&sent), Some(1));
        assert!(commands.is_idle());
    }

    #[test]
    fn a_long_queue_lets_other_tasks_run() {
        struct Idle;
        impl Actor for Idle {
            type Context = actix::Context<Self>;
        }
        impl Handler<crate::Stop> for Idle {
            type Result = ();
            fn handle(&mut self, _: crate::Stop, _: &mut Self::Context) {}
        }
        impl Handler<Command<crate::Stop>> for Idle {
            type Result = ();
            fn handle(&mut self, command: Command<crate::Stop>, ctx: &mut Self::Context) {
                command.handle_by(self, ctx);
            }
        }
        crate::testing::run(async {
            let (commands, actor) = (Commands::default(), Idle.start());
            (0..10_000).for_each(|_| drop(commands.send(&actor, crate::Stop)));
            while !commands.is_idle() {
                let before = commands.0.done.load(Ordering::SeqCst);
                tokio::task::yield_now().await;
                let in_a_row = commands.0.done.load(Ordering::SeqCst) - before;
                assert!(in_a_row <= 2 * BURST, "{in_a_row}");
            }
        });
    }

    #[test]
    fn undeliverable_commands_complete_without_recursion() {
        let (commands, sent) = (Commands::default(), Sent::default());
        submit(&commands, &sent, 0);
        for _ in 0..100_000 {
            let guard = CommandGuard(Arc::clone(&commands.0));
            commands.0.push(Box::new(move || drop(guard)));
        }
        handle(&sent);
        assert_eq!(commands.0.done.load(Ordering::SeqCst), 100_001);
    }
}
