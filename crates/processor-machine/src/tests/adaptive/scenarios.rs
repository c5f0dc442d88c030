//! What an application expects of the limit. Most inputs and bounds are those of the processor's
//! end-to-end tests.

use std::time::Duration;

use crate::tests::seeds;
use crate::tests::world::{Setup, World};

mod capacity;
mod changes;
mod members;
mod outages;
mod signals;

/// A world with one adaptive member for each seed.
fn worlds(setup: Setup) -> impl Iterator<Item = World> {
    worlds_with(&[], setup)
}

/// The same, with further seeds that are known to be difficult.
fn worlds_with(difficult: &[u64], setup: Setup) -> impl Iterator<Item = World> {
    difficult
        .iter()
        .copied()
        .chain(0..seeds(1))
        .map(move |seed| {
            println!("seed {seed}");
            let mut world = World::new(setup, seed);
            world.join();
            world
        })
}

/// A world with one member that always has the maximum of slots.
fn fixed(mut setup: Setup) -> World {
    setup.target = Duration::ZERO;
    let mut world = World::new(setup, 0);
    world.join();
    world
}
