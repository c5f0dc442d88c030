//! What an application expects of the limit. Most inputs and bounds are those of the processor's end-to-end tests.

use super::published::Fixed;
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
            world.join(None);
            world
        })
}

fn fixed(setup: Setup) -> World {
    let mut world = World::new(setup, 0);
    world.join(Some(Box::new(Fixed(setup.maximum))));
    world
}
