//! Runs three instances of `examples/order-service` under load, while they and their database fail.
//!
//! One instance lasts, and is sampled. The other two, the guests, are killed or stopped in turn,
//! and then replaced.
//!
//! | check | rule |
//! |---|---|
//! | faults | guests are killed and stopped, PostgreSQL stops and crashes, and its outages make handlers retry |
//! | distance | no order is acknowledged in less than the round trip |
//! | rows | each acknowledged order has exactly one row, and each row equals an order that was sent |
//! | invoices | each acknowledged order and each row has exactly one committed invoice, and each invoice equals a row |
//! | dead letters | each acknowledged order that reuses an id is a dead letter, and no other order is |
//! | stops | no instance stops by itself, and the group commits the whole topic at the end |
//! | growth | from the middle third to the last, the lasting instance's median memory grows by at most 2 MiB, and its median descriptors by at most 4 |

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use integration_tests::faults::World;
use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation};
use integration_tests::lab::Target;

use self::clients::{Balancer, Requests};
use self::database::Database;
use self::instance::{Instance, Launcher, Usage};
use super::clock::Clock;
use super::member::Protocol;
use super::run::{Results, await_commits, join};

mod clients;
mod database;
mod instance;
mod verdict;

pub(crate) const ORDERS: &str = "orders";
pub(crate) const INVOICES: &str = "invoices";
const DEAD_LETTERS: &str = "orders.dlq";
const GROUP: &str = "order-service";
/// The interval at which a guest is replaced. It exceeds the session timeout, so that the group
/// settles in between.
const CHURN: Duration = Duration::from_secs(25);

pub(crate) struct Plan {
    program: PathBuf,
    orders_per_second: u32,
    database: Database,
}

impl Plan {
    /// Fails if the program or the database is missing.
    pub(crate) fn new(program: &Path, orders_per_second: u32) -> Result<Self> {
        let missing = || format!("cannot find {}; run .ci/soak", program.display());
        Ok(Self {
            program: fs::canonicalize(program).with_context(missing)?,
            orders_per_second,
            database: Database::from_env()?,
        })
    }
}

pub(crate) struct Service<'a> {
    plan: &'a Plan,
    launcher: Launcher,
    lasting: Instance,
    guests: [Instance; 2],
    faults: Vec<Target>,
    samples: Vec<Usage>,
    requests: Requests,
}

impl<'a> Service<'a> {
    pub(crate) fn start(
        plan: &'a Plan,
        world: &World,
        protocol: Protocol,
        folder: &Path,
    ) -> Result<Self> {
        for (topic, partitions) in [(ORDERS, 6), (INVOICES, 3), (DEAD_LETTERS, 1)] {
            world.create_topic(topic, partitions)?;
        }
        let launcher = Launcher::new(&plan.program, &world.bootstrap_servers(), protocol, folder)?;
        Ok(Self {
            plan,
            lasting: launcher.start("service")?,
            guests: [
                launcher.start("service-guest-0")?,
                launcher.start("service-guest-1")?,
            ],
            launcher,
            faults: Vec::new(),
            samples: Vec::new(),
            requests: Requests::default(),
        })
    }

    /// Sends orders, causes faults and takes a sample after each `interval`, until the run is over.
    pub(crate) fn run(
        &mut self,
        interval: Duration,
        restart: Duration,
        clock: Clock,
    ) -> Result<()> {
        let [first, second] = &self.guests;
        let balancer = Balancer::new([first.orders, second.orders, self.lasting.orders]);
        thread::scope(|scope| {
            let requests =
                scope.spawn(|| clients::run(&balancer, self.plan.orders_per_second, clock));
            // The two intervals differ, so that some outages overlap with a broker's.
            let outages = scope
                .spawn(|| clock.end_on_error(self.plan.database.disturb(restart * 2 / 3, clock)));
            let churn = scope.spawn(|| {
                clock.end_on_error(churn(&mut self.guests, &self.launcher, &balancer, clock))
            });
            while clock.wait(interval) {
                let usage = clock.end_on_error(self.lasting.usage())?;
                clock.log(&format!("service   {usage}"));
                self.samples.push(usage);
            }
            self.faults = vec![join(churn)?, join(outages)?];
            self.requests = join(requests)?;
            Ok(())
        })
    }

    /// Lets the group commit all orders, stops the instances, and compares the results with the
    /// requests.
    pub(crate) fn finish(self, kafka: &Cluster) -> Result<Results> {
        let mut instances = self.guests.into_iter().chain([self.lasting]);
        let end = await_commits(kafka, GROUP, ORDERS)
            .and_then(|()| instances.try_for_each(|mut instance| instance.stop()));
        let end = Target {
            is_met: end.is_ok(),
            description: match end {
                Ok(()) => {
                    "the group commits all orders, and each instance then exits with 0".into()
                }
                Err(error) => format!("{error:#}"),
            },
        };
        let read = |topic| -> Result<Vec<_>> {
            let committed = ConsumeSpec {
                isolation: Isolation::ReadCommitted,
                ..ConsumeSpec::new(topic)
            };
            let records = kafka.java_texts(committed)?.into_iter();
            records
                .map(|record| serde_json::from_str(&record.value).context(record.value))
                .collect()
        };
        let effects = verdict::Effects {
            rows: self.plan.database.rows()?,
            invoices: read(INVOICES)?,
            dead_letters: read(DEAD_LETTERS)?,
        };
        let mut orders = verdict::judge_orders(&self.requests, &effects);
        orders.push(end);
        Ok(vec![
            ("service: faults", self.faults),
            ("service: orders", orders),
            (
                "service: lasting instance",
                verdict::judge_usage(&self.samples),
            ),
        ])
    }
}

/// Replaces the guests in turn. Two of three are killed, and the third receives SIGTERM.
fn churn(
    guests: &mut [Instance],
    launcher: &Launcher,
    balancer: &Balancer,
    clock: Clock,
) -> Result<Target> {
    let (mut killed, mut stopped, mut uncommitted) = (0, 0, 0);
    for count in (0..).take_while(|_| clock.wait(CHURN)) {
        let index = count % guests.len();
        let guest = &mut guests[index];
        let name = guest.name().to_owned();
        if count % 3 < 2 {
            guest.kill()?;
            killed += 1;
            clock.log(&format!("{name} was killed"));
        } else if guest.stop_during_faults()? {
            stopped += 1;
            clock.log(&format!("{name} has stopped"));
        } else {
            uncommitted += 1;
            clock.log(&format!("{name} has stopped without its final commit"));
        }
        balancer.set(index, None);
        *guest = launcher.start(&name)?;
        balancer.set(index, Some(guest.orders));
    }
    Ok(Target {
        is_met: killed > 0 && stopped > uncommitted,
        description: format!(
            "{killed} guests were killed, {stopped} stopped cleanly, and {uncommitted} stopped without a final commit"
        ),
    })
}
