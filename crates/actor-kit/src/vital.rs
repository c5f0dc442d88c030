//! Reports an essential actor's panic.

use std::fmt::Debug;

use actix::Recipient;

/// Reports that an actor ended without being stopped, which means that it panicked.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
pub struct ActorFailed {
    /// The actor's name.
    pub actor: &'static str,
    /// The `Debug` output of the actor's state after the panic, for the log.
    pub state: String,
}

/// Detects the panic of the actor that holds it.
///
/// A panic in a handler or future ends the actor, and its callers would wait indefinitely: actix
/// sends no notification, and its `Supervisor` does not see panics. The actor must call
/// [`stopped`](Self::stopped) on an orderly stop, and [`dropped`](Self::dropped) from `Drop`.
#[doc(alias = "PanicGuard")]
#[derive(Debug, Default)]
pub struct Vital(Option<(&'static str, Recipient<ActorFailed>)>);

impl Vital {
    /// Creates a guard that reports a panic of the actor named `actor` to `failed`.
    pub const fn new(actor: &'static str, failed: Recipient<ActorFailed>) -> Self {
        Self(Some((actor, failed)))
    }

    /// Marks the stop as intended. Do not call this from `Actor::stopped`, which actix also calls
    /// after a panic.
    pub fn stopped(&mut self) {
        self.0 = None;
    }

    /// Sends [`ActorFailed`] with the state of `machine`, unless [`stopped`](Self::stopped) was
    /// called.
    pub fn dropped(&mut self, machine: &dyn Debug) {
        if let Some((actor, failed)) = self.0.take() {
            let state = format!("{machine:?}");
            failed.do_send(ActorFailed { actor, state });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use actix::{Actor, ActorContext, AsyncContext, Context, Handler, Message};

    use super::*;
    use crate::testing::{Probe, run};

    const WAIT: Duration = Duration::from_secs(1);

    struct Child {
        machine: u32,
        vital: Vital,
    }

    impl Actor for Child {
        type Context = Context<Self>;
    }

    impl Drop for Child {
        fn drop(&mut self) {
            self.vital.dropped(&self.machine);
        }
    }

    #[derive(Debug, Clone, Copy, Message)]
    #[rtype(result = "()")]
    enum End {
        Stop,
        PanicInHandler,
        PanicInFuture,
    }

    impl Handler<End> for Child {
        type Result = ();

        fn handle(&mut self, end: End, ctx: &mut Context<Self>) {
            self.machine += 1;
            match end {
                End::Stop => {
                    self.vital.stopped();
                    ctx.stop();
                }
                End::PanicInHandler => panic!("in a handler"),
                End::PanicInFuture => {
                    ctx.spawn(actix::fut::wrap_future(async { panic!("in a future") }));
                }
            }
        }
    }

    #[test]
    fn a_panic_is_reported_and_an_orderly_stop_is_not() {
        for (end, expected) in [
            (End::Stop, vec![]),
            (End::PanicInHandler, vec![("child", "8".to_owned())]),
            (End::PanicInFuture, vec![("child", "8".to_owned())]),
        ] {
            run(async {
                let parent = Probe::default();
                let child = Child {
                    machine: 7,
                    vital: Vital::new("child", parent.recipient()),
                };
                let child = child.start();
                child.do_send(end);
                let mut reported = Vec::new();
                while let Some(ActorFailed { actor, state }) = parent.next_within(WAIT).await {
                    reported.push((actor, state));
                }
                assert!(!child.connected());
                assert_eq!(reported, expected, "{end:?}");
            });
        }
    }
}
