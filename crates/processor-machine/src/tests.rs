//! The pure parts, against simple models. Each failure names its seed.

/// Asserts a comparison, and shows both sides if it fails.
macro_rules! check {
    ($left:expr, $operator:tt $right:expr) => {{
        let (left, right) = ($left, $right);
        assert!(left $operator right, "{} is {left:?}, not {} {right:?}", stringify!($left), stringify!($operator));
    }};
}

mod adaptive;
mod batches;
mod batching;
mod breaker;
mod commit_metadata;
mod dependency;
mod growth;
mod pipeline;
mod retries;
mod scheduler;
mod segments;
mod sink;
mod stuck_keys;
mod successors;
mod tracker;
mod turns;
mod world;

fn no_view() -> crate::LogView {
    panic!("a route without a delay has read the clocks")
}

/// What `Record::pack` writes for a record with this timestamp and value, and a null key.
fn packed(timestamp: i64, value: &[u8]) -> Vec<u8> {
    let length = (value.len() as u16).to_ne_bytes();
    [
        &timestamp.to_ne_bytes()[..],
        &[0xff; 2],
        &length,
        &[1],
        value,
    ]
    .concat()
}

/// The number of random histories. `.ci/full simulation` raises it with `SEEDS`.
fn seeds(default: u64) -> u64 {
    std::env::var("SEEDS").map_or(default, |seeds| seeds.parse().unwrap())
}
