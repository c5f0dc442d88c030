//! The README's processor example is safe to copy: no good order becomes a dead letter, and none
//! waits for good.

use std::ops::Range;

use actor_kit::{Sweep, sweep};

use super::super::undecodable::undecodable;
use super::*;

/// Applies the calls to the builder, after checking that the README's processor example has exactly
/// these.
macro_rules! as_in_readme {
    ($builder:expr, $($calls:tt)+) => {{
        let lines = include_str!("../../../../../README.md").lines();
        let code = String::from_iter(lines.flat_map(|line| line.split("//").take(1)).flat_map(str::split_whitespace));
        let calls = String::from_iter(stringify!($($calls)+).split_whitespace());
        assert!(code.contains(&format!("9092\"){calls}.shutdown_on_signals().run(")), "the README's example has changed");
        $builder$($calls)+
    }};
}

fn example(broker: &TestBroker) -> Processor {
    as_in_readme!(
        consumer_app::testing::builder(broker),
        .group_id("billing")
        .processor(["orders"])
        .concurrency(64)
        .handler_timeout(Duration::from_secs(10))
        .retry_for(Duration::from_secs(3600))
        .wait_when_full()
        .dead_letter_topic("orders.dlq")
    )
}

/// What the handler's dependency does with a call.
#[derive(Clone, Copy)]
enum Trouble {
    Fails,
    Hangs,
}

#[derive(Clone)]
struct Situation {
    partitions: usize,
    /// The number of keys; `None` for orders without a key.
    keys: Option<usize>,
    orders_per_step: usize,
    steps: usize,
    /// The numbers of the undecodable orders.
    bad: Range<usize>,
    /// It concerns one in that many orders, from the second step until the last has ended.
    trouble: Option<(Trouble, usize)>,
}

const STEP: Duration = Duration::from_secs(10);

impl Situation {
    /// A minute with 10 orders per second, and in the whole sweep also five minutes with 100.
    fn sizes(sweep: &Sweep) -> impl Iterator<Item = Self> {
        let sizes = [(3, 100, 6), (12, 1000, 30)]
            .into_iter()
            .take(sweep.size(1, 2));
        sizes.map(|(partitions, orders_per_step, steps)| Self {
            partitions,
            keys: Some(3 * orders_per_step),
            orders_per_step,
            steps,
            bad: 0..0,
            trouble: None,
        })
    }

    fn produce(&self, broker: &TestBroker, step: usize) {
        for number in (step * self.orders_per_step..).take(self.orders_per_step) {
            let mut order = match self.bad.contains(&number) {
                true => undecodable(),
                false => ProducerRecord::new(number.to_string()),
            };
            if let Some(keys) = self.keys {
                order = order.key((number % keys).to_string());
            }
            let partition = self
                .keys
                .map_or(0, |keys| number % keys / 7 % self.partitions);
            broker.produce("orders", partition as i32, [order]).unwrap();
        }
    }

    fn check(self) {
        run(async {
            let cluster = TestBroker::builder()
                .topic("orders", self.partitions as i32)
                .topic("orders.dlq", 1);
            let broker = cluster.start_in_memory().unwrap();
            let (trouble, during) = (
                self.trouble,
                Instant::now() + STEP..Instant::now() + STEP * self.steps as u32,
            );
            // The orders of the first step precede the group.
            self.produce(&broker, 0);
            let service = Service::start(example(&broker), move |order| {
                charge(order, trouble.filter(|_| during.contains(&Instant::now())))
            });
            for step in 1..self.steps {
                sleep(STEP).await;
                self.produce(&broker, step);
            }
            // The rest of the trouble, a timeout, the longest backoff, and time for the backlog.
            sleep(STEP + SECOND * (10 + 30 + 10)).await;
            assert_eq!(service.handle.metrics().retries > 0, trouble.is_some());
            let (charged, bad) = (service.stop().await.len(), self.bad.len());
            assert_eq!(
                (charged, broker.records("orders.dlq").unwrap().len()),
                (self.steps * self.orders_per_step - bad, bad)
            );
        });
    }
}

/// Like the README's handler, it marks none of its errors.
async fn charge(order: Delivery, trouble: Option<(Trouble, usize)>) -> Handled {
    let number: usize = order.value_str()?.unwrap().parse().unwrap();
    sleep(SECOND / 100).await;
    match trouble {
        Some((Trouble::Fails, one_in)) => fail_if(number.is_multiple_of(one_in)).await,
        Some((Trouble::Hangs, one_in)) => hang_if(number.is_multiple_of(one_in)).await,
        None => Ok(()),
    }
}

fn check_trouble(sweep: &Sweep, trouble: Trouble, one_in: usize) {
    for mut situation in Situation::sizes(sweep) {
        situation.trouble = Some((trouble, one_in));
        situation.check();
    }
}

sweep!(orders_outlast_a_full_outage);
fn orders_outlast_a_full_outage(sweep: &Sweep) {
    check_trouble(sweep, Trouble::Fails, 1);
}

sweep!(orders_outlast_the_outage_of_one_shard);
fn orders_outlast_the_outage_of_one_shard(sweep: &Sweep) {
    for shards in [3, 10] {
        check_trouble(sweep, Trouble::Fails, shards);
    }
}

sweep!(orders_outlast_calls_that_hang);
fn orders_outlast_calls_that_hang(sweep: &Sweep) {
    for one_in in [1, 100] {
        check_trouble(sweep, Trouble::Hangs, one_in);
    }
}

sweep!(orders_outlast_an_outage_in_light_traffic);
fn orders_outlast_an_outage_in_light_traffic(sweep: &Sweep) {
    for size in Situation::sizes(sweep) {
        for keys in [None, size.keys] {
            Situation {
                keys,
                orders_per_step: 1,
                trouble: Some((Trouble::Fails, 1)),
                ..size.clone()
            }
            .check();
        }
    }
}

sweep!(only_undecodable_orders_become_dead_letters);
fn only_undecodable_orders_become_dead_letters(sweep: &Sweep) {
    for size in Situation::sizes(sweep) {
        for (keys, bad) in [(None, 10..13), (Some(50), 100..300)] {
            Situation {
                keys,
                bad,
                orders_per_step: 100,
                ..size.clone()
            }
            .check();
        }
    }
}
