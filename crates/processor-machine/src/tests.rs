//! The pure parts, against simple models. Each failure names its seed.

mod adaptive;
mod breaker;
mod commit_metadata;
mod growth;
mod pipeline;
mod scheduler;
mod sink;
mod stuck_keys;
mod successors;
mod tracker;

fn no_view() -> crate::LogView {
    panic!("a route without a delay has read the clocks")
}

/// The number of random histories. `.ci/full simulation` raises it with `SEEDS`.
fn seeds(default: u64) -> u64 {
    std::env::var("SEEDS").map_or(default, |seeds| seeds.parse().unwrap())
}
