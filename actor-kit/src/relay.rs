//! Delivers frequent messages between actors of one thread without an allocation or a pass through Tokio's scheduler.
//!
//! An actix mailbox allocates twice for each message, and then schedules the recipient's task. A *relayed* message
//! waits in a slot of its recipient instead, and the sender's task polls the recipient as soon as the sender has
//! returned. The recipient runs its usual handler. Any other recipient, such as a mock, gets the message by mailbox.
//!
//! # Order
//!
//! An actor handles its messages in the order in which they were sent, whichever way they took:
//!
//! - Actix empties the mailbox before it polls the slots, so a relayed message overtakes none in the mailbox.
//! - [`Post::post`] first moves all waiting messages to their mailboxes, so that it overtakes none in a slot. **An
//!   actor that relays must therefore send all its other messages with `post`, and none with `do_send`.**
//! - No other task of the thread runs while a message waits in a slot.

#[cfg(test)]
mod tests;

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context as TaskContext, Poll, Waker};
use std::thread;

use actix::{
    Actor, ActorFuture, Addr, AsyncContext, Context, Handler, Message, Recipient, WeakRecipient,
};

thread_local! {
    static PHASE: Cell<Phase> = const { Cell::new(Phase::Outside) };
    static HOSTS: RefCell<Hosts> = const { RefCell::new(Hosts { all: BTreeMap::new(), due: Vec::new() }) };
}

/// What the thread is running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Code after which nothing would deliver a relayed message.
    Outside,
    /// An actor whose own task was woken.
    Woken,
    /// An actor that is polled only for its relayed messages.
    Delivering,
}

struct Hosts {
    all: BTreeMap<MailboxId, Rc<Host>>,
    /// The actors with waiting messages. The last runs first, which lets the others collect more for one poll.
    due: Vec<Rc<Host>>,
}

/// Whether the running actor is polled only for its relayed messages. A future that has registered its waker may then
/// return `Pending` at once, because its own event would wake the actor's task.
#[inline]
pub fn is_delivering() -> bool {
    PHASE.get() == Phase::Delivering
}

/// The two ways in which an actor that uses the [relay](self) sends a one-way message.
pub trait Post<M> {
    /// Sends `message` through the recipient's slot if it has a free one, and otherwise through its mailbox.
    fn relay(&self, message: M);

    /// Sends `message` through the mailbox, after all messages that were relayed before it.
    fn post(&self, message: M);
}

impl<M: Message<Result = ()> + Send + 'static> Post<M> for Recipient<M> {
    #[inline]
    fn relay(&self, message: M) {
        if let Some(host) = host_of(MailboxId::of(self))
            && let Some((index, slot)) = host.free_slot()
        {
            slot.message.replace(Some(message));
            host.enqueue(index);
        } else {
            self.post(message);
        }
    }

    #[inline(never)]
    fn post(&self, message: M) {
        if PHASE.get() != Phase::Outside {
            while let Some(host) = next_due() {
                while let Some(index) = host.next_slot() {
                    host.slots[index].move_to_mailbox();
                }
            }
        }
        self.do_send(message);
    }
}

#[inline]
fn host_of(mailbox: MailboxId) -> Option<Rc<Host>> {
    if PHASE.get() == Phase::Outside {
        return None;
    }
    HOSTS.with_borrow(|hosts| hosts.all.get(&mailbox).cloned())
}

#[inline]
fn next_due() -> Option<Rc<Host>> {
    HOSTS.with_borrow_mut(|hosts| hosts.due.pop())
}

/// The memory address of a mailbox. Actix compares recipients by it, and reveals it only to a hasher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MailboxId(usize);

impl MailboxId {
    fn of(address: &impl Hash) -> Self {
        let mut id = Self(0);
        address.hash(&mut id);
        id
    }
}

impl Hasher for MailboxId {
    #[inline]
    fn write_usize(&mut self, address: usize) {
        self.0 = address;
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("actix hashes an address as one usize");
    }

    fn finish(&self) -> u64 {
        self.0 as u64
    }
}

/// Room for one message of type `M`.
struct Slot<M: Message<Result = ()> + Send> {
    message: RefCell<Option<M>>,
    /// It is weak, because an actor stops when its last address is dropped.
    mailbox: WeakRecipient<M>,
}

trait AnySlot: Any {
    fn move_to_mailbox(&self);
}

impl<M: Message<Result = ()> + Send + 'static> AnySlot for Slot<M> {
    fn move_to_mailbox(&self) {
        if let Some((message, mailbox)) = self.message.take().zip(self.mailbox.upgrade()) {
            mailbox.do_send(message);
        }
    }
}

/// A running actor, which its own task and the tasks of its neighbours poll.
struct Host {
    mailbox: MailboxId,
    actor: RefCell<Option<Pin<Box<dyn Future<Output = ()>>>>>,
    /// The waker of the actor's own task. Every poll uses it, so that the actor's futures wake no other task.
    waker: RefCell<Waker>,
    slots: Vec<Rc<dyn AnySlot>>,
    /// The indexes of the occupied slots, oldest message first.
    occupied: RefCell<VecDeque<usize>>,
    /// How the actor has ended, until its own task ends in the same way.
    end: RefCell<Option<thread::Result<()>>>,
}

impl Host {
    fn free_slot<M: Message<Result = ()> + Send + 'static>(&self) -> Option<(usize, &Slot<M>)> {
        self.slots.iter().enumerate().find_map(|(index, slot)| {
            let slot: &Slot<M> = (&**slot as &dyn Any).downcast_ref()?;
            slot.message.borrow().is_none().then_some((index, slot))
        })
    }

    #[inline]
    fn enqueue(self: Rc<Self>, slot: usize) {
        let mut occupied = self.occupied.borrow_mut();
        occupied.push_back(slot);
        if occupied.len() == 1 {
            drop(occupied);
            HOSTS.with_borrow_mut(|hosts| hosts.due.push(self));
        }
    }

    #[inline]
    fn next_slot(&self) -> Option<usize> {
        self.occupied.borrow_mut().pop_front()
    }

    /// Polls the actor. A panic is kept for the actor's own task, because it must not end a neighbour.
    fn poll(&self) {
        let (mut actor, waker) = (self.actor.borrow_mut(), self.waker.borrow());
        let Some(actor) = actor.as_mut().filter(|_| self.end.borrow().is_none()) else {
            return;
        };
        let poll = || actor.as_mut().poll(&mut TaskContext::from_waker(&waker));
        match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Poll::Pending) => {}
            end => {
                self.end.replace(Some(end.map(drop)));
                self.unlist();
                waker.wake_by_ref();
            }
        }
    }

    fn unlist(&self) {
        // A runtime may be dropped after the thread's list.
        let _ = HOSTS.try_with(|hosts| hosts.borrow_mut().all.remove(&self.mailbox));
    }
}

/// An actor's own task.
struct Task(Rc<Host>);

impl Future for Task {
    type Output = ();

    fn poll(self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<()> {
        self.0.waker.borrow_mut().clone_from(task.waker());
        let outer = PHASE.replace(Phase::Woken);
        self.0.poll();
        PHASE.set(Phase::Delivering);
        while let Some(host) = next_due() {
            host.poll();
        }
        PHASE.set(outer);
        match self.0.end.take() {
            None => Poll::Pending,
            Some(Ok(())) => Poll::Ready(()),
            Some(Err(panic)) => resume_unwind(panic),
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.unlist();
        self.0.actor.take();
    }
}

/// Passes the message of one slot to its handler.
type Deliver<A> = Box<dyn Fn(&mut A, &mut Context<A>)>;

/// The actor's future that empties its slots.
struct Inbox<A: Actor<Context = Context<A>>> {
    host: Rc<Host>,
    deliveries: Vec<Deliver<A>>,
}

impl<A: Actor<Context = Context<A>>> ActorFuture<A> for Inbox<A> {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut A,
        ctx: &mut Context<A>,
        _: &mut TaskContext<'_>,
    ) -> Poll<()> {
        while let Some(index) = self.host.next_slot() {
            self.deliveries[index](actor, ctx);
            if ctx.waiting() {
                break;
            }
        }
        if ctx.connected() {
            return Poll::Pending;
        }
        // A pending future would keep an actor without addresses alive.
        self.host.unlist();
        Poll::Ready(())
    }
}

/// Starts an actor that sends and receives relayed messages.
pub struct Relayed<A: Actor<Context = Context<A>>> {
    context: Context<A>,
    slots: Vec<Rc<dyn AnySlot>>,
    deliveries: Vec<Deliver<A>>,
}

impl<A: Actor<Context = Context<A>>> Relayed<A> {
    /// Prepares to run an actor in `context`.
    pub const fn new(context: Context<A>) -> Self {
        Self {
            context,
            slots: Vec::new(),
            deliveries: Vec::new(),
        }
    }

    /// Adds a slot for messages of type `M`.
    #[must_use]
    pub fn accepting<M>(mut self) -> Self
    where
        M: Message<Result = ()> + Send + 'static,
        A: Handler<M, Result = ()>,
    {
        let slot = Rc::new(Slot::<M> {
            message: RefCell::new(None),
            mailbox: self.context.address().downgrade().recipient(),
        });
        self.slots.push(Rc::<Slot<M>>::clone(&slot));
        self.deliveries.push(Box::new(move |actor, ctx| {
            if let Some(message) = slot.message.take() {
                actor.handle(message, ctx);
            }
        }));
        self
    }

    /// Starts `actor` in the current `LocalSet`, like [`Context::run`].
    pub fn run(mut self, actor: A) -> Addr<A> {
        let address = self.context.address();
        let host = Rc::new(Host {
            mailbox: MailboxId::of(&address),
            actor: RefCell::default(),
            waker: RefCell::new(Waker::noop().clone()),
            slots: self.slots,
            occupied: RefCell::default(),
            end: RefCell::default(),
        });
        self.context.spawn(Inbox {
            host: Rc::clone(&host),
            deliveries: self.deliveries,
        });
        host.actor
            .replace(Some(Box::pin(self.context.into_future(actor))));
        let task = Task(host);
        tokio::task::spawn_local(async move {
            // Neighbours may poll the actor only once its task has a waker.
            HOSTS.with_borrow_mut(|hosts| hosts.all.insert(task.0.mailbox, Rc::clone(&task.0)));
            task.await;
        });
        address
    }
}
