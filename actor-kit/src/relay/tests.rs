use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::ActorContext;

use super::*;
use crate::Jitter;
use crate::testing::{Probe, run};

type Action = Box<dyn FnOnce(&mut Context<Runner>) + Send>;

/// Runs the action of each message. It has slots for the kinds 0 and 1.
struct Runner;

struct Run<const KIND: u8>(Action);

impl<const KIND: u8> Message for Run<KIND> {
    type Result = ();
}

impl Actor for Runner {
    type Context = Context<Self>;
}

impl<const KIND: u8> Handler<Run<KIND>> for Runner {
    type Result = ();

    fn handle(&mut self, message: Run<KIND>, ctx: &mut Context<Self>) {
        message.0(ctx);
    }
}

async fn settle() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

async fn start() -> Addr<Runner> {
    let relayed = Relayed::new(Context::new()).accepting::<Run<0>>();
    let address = relayed.accepting::<Run<1>>().run(Runner);
    settle().await;
    address
}

fn relay(to: &Addr<Runner>, action: impl FnOnce(&mut Context<Runner>) + Send + 'static) {
    to.clone().recipient().relay(Run::<0>(Box::new(action)));
}

/// For each actor, the numbers of the messages that it was sent and of those that it has handled.
struct Traffic {
    actors: Vec<Addr<Runner>>,
    random: Jitter,
    left: u32,
    sent: [Vec<u32>; 3],
    handled: [Vec<u32>; 3],
}

fn send_some(from: usize, shared: &Arc<Mutex<Traffic>>) {
    let traffic = &mut *shared.lock().unwrap();
    for _ in 0..traffic.left.min(1 + traffic.random.next() as u32 % 3) {
        traffic.left -= 1;
        let (number, shared) = (traffic.left, Arc::clone(shared));
        let to = (from + 1 + traffic.random.next() as usize % 2) % 3;
        traffic.sent[to].push(number);
        let action: Action = Box::new(move |_| {
            shared.lock().unwrap().handled[to].push(number);
            send_some(to, &shared);
        });
        let actor = traffic.actors[to].clone();
        match traffic.random.next() % 8 {
            0..3 => actor.recipient().relay(Run::<0>(action)),
            3..6 => actor.recipient().relay(Run::<1>(action)),
            6 => actor.recipient().relay(Run::<2>(action)),
            _ => actor.recipient().post(Run::<0>(action)),
        }
    }
}

#[test]
fn each_actor_handles_its_messages_in_the_order_of_sending() {
    run(async {
        let actors = vec![start().await, start().await, start().await];
        for seed in 0..500 {
            let traffic = Arc::new(Mutex::new(Traffic {
                actors: actors.clone(),
                random: Jitter::new(seed),
                left: 30,
                sent: Default::default(),
                handled: Default::default(),
            }));
            send_some(0, &traffic);
            settle().await;
            let traffic = traffic.lock().unwrap();
            assert_eq!(
                (traffic.left, &traffic.handled),
                (0, &traffic.sent),
                "{seed}"
            );
        }
    });
}

#[test]
fn the_senders_task_delivers_and_the_recipients_task_runs_its_timers() {
    run(async {
        let (sender, recipient) = (start().await, start().await);
        let (first, tasks) = std::sync::mpsc::channel();
        let to = recipient.clone();
        relay(&sender, move |_| {
            let note = move || first.send(tokio::task::id()).unwrap();
            note();
            relay(&to, move |ctx| {
                note();
                ctx.run_later(Duration::from_millis(1), move |_, _| note());
            });
        });
        settle().await;
        let tasks: Vec<_> = tasks.try_iter().collect();
        assert_eq!(tasks[0], tasks[1]);
        assert_ne!(tasks[0], tasks[2]);
    });
}

#[test]
fn a_message_in_return_is_handled_within_the_senders_poll() {
    run(async {
        let (sender, recipient) = (start().await, start().await);
        let (report, depths) = std::sync::mpsc::channel();
        let note = move || report.send(DEPTH.get()).unwrap();
        let back = sender.clone();
        relay(&sender, move |ctx| {
            // A timer is polled after the slots, so only its call of `exchange` can deliver within this poll.
            ctx.run_later(Duration::from_millis(1), move |actor, ctx| {
                let (there, returned) = (note.clone(), note.clone());
                relay(&recipient, move |_| {
                    there();
                    relay(&back, move |_| returned());
                });
                exchange(actor, ctx);
                note();
            });
        });
        settle().await;
        assert_eq!(Vec::from_iter(depths.try_iter()), [2, 1, 1]);
    });
}

#[test]
fn only_a_relayed_message_with_another_behind_it_is_followed() {
    run(async {
        let (sender, recipient) = (start().await, start().await);
        let (report, followed) = std::sync::mpsc::channel();
        let note = move || -> Action {
            let report = report.clone();
            Box::new(move |_| report.send(is_followed()).unwrap())
        };
        let to = recipient.clone();
        relay(&sender, move |_| {
            to.clone().recipient().post(Run::<2>(note()));
            to.clone().recipient().relay(Run::<0>(note()));
            to.recipient().relay(Run::<1>(note()));
        });
        settle().await;
        assert_eq!(Vec::from_iter(followed.try_iter()), [false, true, false]);
    });
}

#[test]
fn messages_to_many_actors_do_not_deepen_the_stack() {
    run(async {
        let (sender, mut recipients) = (start().await, Vec::new());
        for _ in 0..100 {
            recipients.push(start().await);
        }
        let (report, depths) = std::sync::mpsc::channel();
        let all = recipients.clone();
        relay(&sender, move |_| {
            for (to, report) in all.iter().zip(std::iter::repeat(report)) {
                relay(to, move |_| report.send(DEPTH.get()).unwrap());
            }
        });
        settle().await;
        let depths = Vec::from_iter(depths.try_iter());
        assert_eq!((depths.len(), depths.iter().max()), (100, Some(&MAX_DEPTH)));
    });
}

#[test]
fn a_recipient_that_ends_drops_its_other_messages_and_leaves_the_sender_running() {
    let ends: [fn(&mut Context<Runner>); 2] = [|ctx| ctx.stop(), |_| panic!("in a handler")];
    for end in ends {
        run(async {
            let (sender, recipient) = (start().await, start().await);
            let (handled, was_handled) = tokio::sync::oneshot::channel();
            let to = recipient.clone();
            relay(&sender, move |_| {
                relay(&to, end);
                to.recipient()
                    .relay(Run::<1>(Box::new(|_| handled.send(()).unwrap())));
            });
            assert!(was_handled.await.is_err());
            assert_eq!((sender.connected(), recipient.connected()), (true, false));
        });
    }
}

#[test]
fn a_mock_gets_relayed_messages_by_mailbox() {
    run(async {
        let probe = Probe::default();
        let mock = probe.recipient();
        relay(&start().await, move |_| mock.relay(crate::Stop));
        let received = probe.next_within::<crate::Stop>(Duration::from_secs(1));
        assert!(received.await.is_some());
    });
}

#[test]
fn an_actor_stops_with_its_last_address() {
    run(async {
        let weak = start().await.downgrade();
        settle().await;
        assert!(weak.upgrade().is_none());
        assert!(HOSTS.with_borrow(|hosts| hosts.all.is_empty()));
    });
}
