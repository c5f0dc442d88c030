//! The seed, the topic and the cluster of a run.

use std::time::Duration;

use anyhow::{Context, Result};
use integration_tests::faults::{Network, World};

pub(crate) const TOPIC: &str = "chaos";
pub(crate) const PARTITIONS: i32 = 6;
const USUAL: Duration = Duration::from_secs(22);

pub(crate) fn start(network: Network) -> Result<World> {
    let world = World::start(World::brokers(), "PLAINTEXT", network)?;
    world.create_topic(TOPIC, PARTITIONS)?;
    Ok(world)
}

/// The parameters of a run. They fix its random choices, but not its timing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seed {
    pub(crate) seed: u64,
    /// How long faults are injected.
    pub(crate) length: Duration,
}

impl Seed {
    /// Reads `CHAOS_SEED` and `CHAOS_SECONDS`. The defaults are a random seed and the usual length.
    pub(crate) fn from_environment() -> Result<Self> {
        let number = |name: &str| match std::env::var(name) {
            Ok(number) => number.parse().map(Some).context(name.to_owned()),
            Err(_) => Ok(None),
        };
        Ok(Self {
            seed: number("CHAOS_SEED")?.unwrap_or_else(|| fastrand::u64(..1_000_000)),
            length: number("CHAOS_SECONDS")?.map_or(USUAL, Duration::from_secs),
        })
    }

    pub(crate) fn rng(self, subject: u64) -> fastrand::Rng {
        fastrand::Rng::with_seed(self.seed << 8 | subject)
    }
}
