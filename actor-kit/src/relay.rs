//! Delivers frequent messages between actors of one thread without an allocation or a pass through Tokio's scheduler.
//!
//! An actix mailbox allocates twice for each message, and then schedules the recipient's task. A *relayed* message
//! waits in a slot of its recipient instead. Once the sender's handler has returned, the sender polls the recipient,
//! which runs its usual handler. The sender's own poll lasts meanwhile, so a message in return needs no further poll.
//! Any other recipient, such as a mock, gets the message by mailbox.
//!
//! # Order
//!
//! An actor handles the messages of its thread in the order in which they were sent, whichever way they took:
//!
//! - Actix empties the mailbox before it polls the slots, so a relayed message overtakes none in the mailbox. An actor
//!   whose poll has begun is past its mailbox, and therefore gets no relayed message after any actor has posted one.
//! - [`Post::post`] first moves all waiting messages to their mailboxes, so that it overtakes none in a slot. **An
//!   actor that relays must therefore send all its other messages with `post`, and none with `do_send`.**
//! - No other task of the thread runs while a message waits in a slot.

#[cfg(test)]
mod tests;

use std::any::{Any, TypeId};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context as TaskContext, Poll, Waker};
use std::thread;

use actix::{
    Actor, ActorFuture, Addr, AsyncContext, Context, Handler, Message, Recipient, WeakRecipient,
};

/// The most polls that are nested. A fetch has three actors, and without a limit the stack would grow with the lanes.
const MAX_DEPTH: u8 = 3;

thread_local! {
    /// The number of nested polls. At 0, nothing would deliver a relayed message. The first is that of the woken actor.
    static DEPTH: Cell<u8> = const { Cell::new(0) };
    /// Whether a message was posted since the task was woken.
    static HAS_POSTED: Cell<bool> = const { Cell::new(false) };
    static IS_FOLLOWED: Cell<bool> = const { Cell::new(false) };
    static HOSTS: RefCell<Hosts> = const { RefCell::new(Hosts { all: Vec::new(), due: Vec::new(), woken: None }) };
}

struct Hosts {
    /// The actors of the thread, sorted by mailbox.
    all: Vec<(MailboxId, Rc<Host>)>,
    /// The actors with waiting messages, unless their poll has begun. The last runs first, which lets the others collect
    /// more for one poll.
    due: Vec<Rc<Host>>,
    /// The [`Inbox`] of the actor whose task is running.
    woken: Option<Rc<dyn Any>>,
}

impl Hosts {
    /// Occupies a slot of the recipient, which the caller must fill. Returns `None` if the message must go by mailbox.
    #[inline]
    fn occupy<M: OneWay>(&mut self, mailbox: MailboxId) -> Option<Rc<Slot<M>>> {
        let place = self.all.binary_search_by_key(&mailbox, |(id, _)| *id);
        let host = &self.all[place.ok()?].1;
        let is_polled = host.actor.try_borrow_mut().is_err();
        if is_polled && HAS_POSTED.get() {
            return None;
        }
        let (index, slot) = host.free_slot::<M>()?;
        let mut occupied = host.occupied.borrow_mut();
        if occupied.is_empty() && !is_polled {
            self.due.push(Rc::clone(host));
        }
        occupied.push_back(index);
        Some(slot)
    }
}

/// Whether the running actor is polled only for its relayed messages. A future that has registered its waker may then
/// return `Pending` at once, because its own event would wake the actor's task.
#[inline]
pub fn is_delivering() -> bool {
    DEPTH.get() > 1
}

/// Whether the running handler is directly followed by that of another relayed message, unless it stops its actor. It
/// may then leave to that handler the work that ends an event.
#[inline]
pub fn is_followed() -> bool {
    IS_FOLLOWED.get()
}

/// Delivers the messages that a future of the woken `actor` has relayed, and handles those that come in return. Without
/// this call, that happens after the actor's poll, and needs another.
pub fn exchange<A: Actor<Context = Context<A>>>(actor: &mut A, ctx: &mut Context<A>) {
    if DEPTH.get() == 1
        && let Some(woken) = HOSTS.with_borrow(|hosts| hosts.woken.clone())
        && let Some(inbox) = woken.downcast_ref::<Inbox<A>>()
    {
        inbox.exchange(actor, ctx);
    }
}

/// A message that can be relayed.
trait OneWay: Message<Result = ()> + Send + 'static {}

impl<M: Message<Result = ()> + Send + 'static> OneWay for M {}

/// The two ways in which an actor that uses the [relay](self) sends a one-way message.
pub trait Post<M> {
    /// Sends `message` to another actor: through its slot if it has a free one, and otherwise through its mailbox.
    fn relay(&self, message: M);

    /// Sends `message` through the mailbox, after all messages that were relayed before it.
    fn post(&self, message: M);
}

impl<M: Message<Result = ()> + Send + 'static> Post<M> for Recipient<M> {
    #[inline]
    fn relay(&self, message: M) {
        if DEPTH.get() > 0
            && let Some(slot) = HOSTS.with_borrow_mut(|hosts| hosts.occupy(MailboxId::of(self)))
        {
            *slot.message.borrow_mut() = Some(message);
        } else {
            self.post(message);
        }
    }

    #[inline(never)]
    fn post(&self, message: M) {
        if DEPTH.get() > 0 {
            HAS_POSTED.set(true);
            while let Some(host) = next_due() {
                while let Some(index) = host.next_slot() {
                    host.slots[index].1.move_to_mailbox();
                }
            }
        }
        self.do_send(message);
    }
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
struct Slot<M: OneWay> {
    message: RefCell<Option<M>>,
    /// It is weak, because an actor stops when its last address is dropped.
    mailbox: WeakRecipient<M>,
}

trait AnySlot: Any {
    fn move_to_mailbox(&self);
}

impl<M: OneWay> AnySlot for Slot<M> {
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
    /// Each slot, after the type of its message.
    slots: Vec<(TypeId, Rc<dyn AnySlot>)>,
    /// The indexes of the occupied slots, oldest message first.
    occupied: RefCell<VecDeque<usize>>,
    /// How the actor has ended, until its own task ends in the same way.
    end: RefCell<Option<thread::Result<()>>>,
}

impl Host {
    #[inline]
    fn free_slot<M: OneWay>(&self) -> Option<(usize, Rc<Slot<M>>)> {
        let index = (self.slots.iter()).position(|(kind, _)| *kind == TypeId::of::<M>())?;
        let slot: Rc<dyn Any> = Rc::<dyn AnySlot>::clone(&self.slots[index].1);
        let slot = slot.downcast::<Slot<M>>().ok()?;
        let is_free = slot.message.borrow().is_none();
        is_free.then_some((index, slot))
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
        let depth = DEPTH.replace(DEPTH.get() + 1);
        let polled = catch_unwind(AssertUnwindSafe(poll));
        DEPTH.set(depth);
        match polled {
            Ok(Poll::Pending) => {}
            end => {
                IS_FOLLOWED.set(false);
                self.end.replace(Some(end.map(drop)));
                self.unlist();
                waker.wake_by_ref();
            }
        }
    }

    fn list(self: &Rc<Self>) {
        HOSTS.with_borrow_mut(|hosts| {
            let place = hosts.all.partition_point(|(id, _)| *id < self.mailbox);
            hosts.all.insert(place, (self.mailbox, Rc::clone(self)));
        });
    }

    fn unlist(&self) {
        // A runtime may be dropped after the thread's list.
        let _ = HOSTS.try_with(|hosts| {
            let all = &mut hosts.borrow_mut().all;
            all.retain(|(_, host)| !std::ptr::eq(&**host, self));
        });
    }
}

/// An actor's own task.
struct Task {
    host: Rc<Host>,
    inbox: Rc<dyn Any>,
}

impl Future for Task {
    type Output = ();

    fn poll(self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<()> {
        self.host.waker.borrow_mut().clone_from(task.waker());
        HOSTS.with_borrow_mut(|hosts| hosts.woken = Some(Rc::clone(&self.inbox)));
        HAS_POSTED.set(false);
        self.host.poll();
        DEPTH.set(1);
        while let Some(host) = next_due() {
            host.poll();
        }
        DEPTH.set(0);
        HOSTS.with_borrow_mut(|hosts| hosts.woken = None);
        match self.host.end.take() {
            None => Poll::Pending,
            Some(Ok(())) => Poll::Ready(()),
            Some(Err(panic)) => resume_unwind(panic),
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.host.unlist();
        self.host.actor.take();
    }
}

/// Passes the message of one slot to its handler.
type Deliver<A> = Box<dyn Fn(&mut A, &mut Context<A>)>;

/// An actor's side of its slots.
struct Inbox<A: Actor<Context = Context<A>>> {
    host: Rc<Host>,
    deliveries: Vec<Deliver<A>>,
}

impl<A: Actor<Context = Context<A>>> Inbox<A> {
    /// Handles the actor's waiting messages and polls its neighbours for theirs, until no message is left.
    #[inline]
    fn exchange(&self, actor: &mut A, ctx: &mut Context<A>) {
        loop {
            while let Some(index) = self.host.next_slot() {
                IS_FOLLOWED.set(!self.host.occupied.borrow().is_empty());
                self.deliveries[index](actor, ctx);
                IS_FOLLOWED.set(false);
                if ctx.waiting() {
                    return;
                }
            }
            match (DEPTH.get() < MAX_DEPTH).then(next_due).flatten() {
                Some(neighbour) => neighbour.poll(),
                None => return,
            }
        }
    }
}

/// The actor's future that empties its slots.
struct Receiving<A: Actor<Context = Context<A>>>(Rc<Inbox<A>>);

impl<A: Actor<Context = Context<A>>> ActorFuture<A> for Receiving<A> {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut A,
        ctx: &mut Context<A>,
        _: &mut TaskContext<'_>,
    ) -> Poll<()> {
        self.0.exchange(actor, ctx);
        if ctx.connected() {
            return Poll::Pending;
        }
        // A pending future would keep an actor without addresses alive.
        self.0.host.unlist();
        Poll::Ready(())
    }
}

/// Starts an actor that sends and receives relayed messages.
pub struct Relayed<A: Actor<Context = Context<A>>> {
    context: Context<A>,
    slots: Vec<(TypeId, Rc<dyn AnySlot>)>,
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
        self.slots
            .push((TypeId::of::<M>(), Rc::<Slot<M>>::clone(&slot)));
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
        let inbox = Rc::new(Inbox {
            host: Rc::clone(&host),
            deliveries: self.deliveries,
        });
        self.context.spawn(Receiving(Rc::clone(&inbox)));
        host.actor
            .replace(Some(Box::pin(self.context.into_future(actor))));
        let task = Task { host, inbox };
        tokio::task::spawn_local(async move {
            // Neighbours may poll the actor only once its task has a waker.
            task.host.list();
            task.await;
        });
        address
    }
}
