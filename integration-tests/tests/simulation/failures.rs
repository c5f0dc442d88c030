//! One consumer with manual assignment reads while connections break, nodes fail, leaders move and responses carry
//! errors. It must deliver every record once and in order, and catch up soon after the last fault.

mod consumer;
mod director;
mod faults;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use actor_kit::{Sweep, sweep};

use crate::checker::order::OrderChecker;
use crate::seeds::{self, Outcome};
use crate::world::{TICK, World};

const NODES: i32 = 3;
const PARTITIONS: i32 = 6;
const TOPIC: &str = "t";

/// The host of the consumer.
const CONSUMER: &str = "consumer";

/// How long faults are injected and records are produced.
const TROUBLE: Duration = Duration::from_secs(20);

/// Within this time after the last fault everything must have been read.
const LIMIT: Duration = Duration::from_secs(60);

/// The checker that the consumer and the director share.
type Checker = Rc<RefCell<OrderChecker>>;

fn simulate(seed: u64) -> Outcome {
    let mut world = World::new(seed, NODES, TICK);
    let net = world.net();
    let checker = Checker::new(RefCell::new(OrderChecker::new(PARTITIONS as usize)));
    let (cuts, of_consumer) = (net.cuts.clone(), Rc::clone(&checker));
    world.host(CONSUMER, move || {
        consumer::run(seed, cuts.clone(), Rc::clone(&of_consumer))
    });
    let ran = world.run(director::direct(seed, net, Rc::clone(&checker)));
    let mut checker = checker.replace(OrderChecker::new(0));
    if let Err(error) = ran {
        checker.journal.violation(error);
    }
    checker.journal.into_outcome()
}

sweep!(failures_lose_and_duplicate_nothing_and_the_consumer_catches_up);
fn failures_lose_and_duplicate_nothing_and_the_consumer_catches_up(sweep: &Sweep) {
    seeds::each("failures", sweep.size(3, 60), simulate);
}
