//! The pure parts, against simple models. Each failure names its seed.

/// Asserts a comparison, and shows both sides if it fails.
macro_rules! check {
    ($left:expr, $operator:tt $right:expr) => {{
        let (left, right) = ($left, $right);
        assert!(left $operator right, "{} is {left:?}, not {} {right:?}", stringify!($left), stringify!($operator));
    }};
}

mod adaptive;
mod breaker;
mod commit_metadata;
mod dependency;
mod growth;
mod pipeline;
mod scheduler;
mod sink;
mod stuck_keys;
mod successors;
mod tracker;
mod world;

fn no_view() -> crate::LogView {
    panic!("a route without a delay has read the clocks")
}

/// The number of random histories. `.ci/full simulation` raises it with `SEEDS`.
fn seeds(default: u64) -> u64 {
    std::env::var("SEEDS").map_or(default, |seeds| seeds.parse().unwrap())
}
