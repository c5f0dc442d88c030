//! Benchmarks of individual data path stages. Criterion measures their time
//! (`cargo bench --features criterion`) and callgrind counts their instructions, which
//! `instruction-counts` compares with `counts.toml`.
//!
//! A benchmark is a target with `harness = false` and the required feature `criterion`, whose
//! `main` calls [`run`]:
//!
//! ```no_run
//! use stage_bench::Per;
//!
//! stage_bench::run("example", |stages| {
//!     // measured 0.06 ns per byte, budget 0.1
//!     let ones = || vec![1_u8; 4096];
//!     stages.add("sum", Per::byte(4096), ones, |bytes| bytes.iter().map(|&byte| u64::from(byte)).sum::<u64>());
//! });
//! ```
//!
//! Stages must be deterministic: fixed seeds and a single thread.

use std::hint::black_box;

#[cfg(feature = "criterion")]
use criterion::{BatchSize, Criterion, Throughput};

/// The argument that makes a benchmark program list its stages, one per line: name, count and unit,
/// separated by tabs.
pub const LIST: &str = "--stages";

/// The argument that makes a benchmark program run a stage twice: once to warm up, and once in the
/// function that callgrind measures.
pub const COUNT: &str = "--count";

/// The pattern of the function that callgrind measures. It matches both the mangled and the
/// demangled name.
pub const WATCHED: &str = "*stage_bench*watched_by_callgrind*";

/// The amount of work that a stage's cost is divided by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Per {
    /// The number of units that the stage processes.
    pub count: u64,
    /// The unit's name, as in "per record".
    pub unit: &'static str,
}

impl Per {
    /// The stage processes `count` records.
    pub const fn record(count: u64) -> Self {
        let unit = "record";
        Self { count, unit }
    }

    /// The stage processes `count` bytes.
    pub const fn byte(count: u64) -> Self {
        let unit = "byte";
        Self { count, unit }
    }

    /// The stage processes `count` partitions.
    pub const fn partition(count: u64) -> Self {
        let unit = "partition";
        Self { count, unit }
    }
}

/// The stages of one benchmark program.
pub struct Stages {
    group: &'static str,
    mode: Mode,
}

enum Mode {
    #[cfg(feature = "criterion")]
    Time(Box<Criterion>),
    List,
    Count {
        stage: String,
        found: bool,
    },
}

impl Stages {
    /// Adds a stage that runs `work` on the result of `setup`. Only `work` is measured; its result
    /// is dropped outside the measurement.
    pub fn add<S, T>(
        &mut self,
        name: &str,
        per: Per,
        mut setup: impl FnMut() -> S,
        mut work: impl FnMut(&mut S) -> T,
    ) {
        let full_name = format!("{}/{name}", self.group);
        match &mut self.mode {
            Mode::List => println!("{full_name}\t{}\t{}", per.count, per.unit),
            Mode::Count { stage, found } if *stage == full_name => {
                *found = true;
                // This warm-up run performs one-time initialization, such as building a codec's
                // tables.
                work(&mut setup());
                let mut input = setup();
                let mut output = None;
                watched_by_callgrind(&mut || output = Some(black_box(work(&mut input))));
            }
            Mode::Count { .. } => {}
            #[cfg(feature = "criterion")]
            Mode::Time(criterion) => {
                let mut group = criterion.benchmark_group(self.group);
                group.throughput(match per.unit {
                    "byte" => Throughput::Bytes(per.count),
                    _ => Throughput::Elements(per.count),
                });
                group.bench_function(name, |bencher| {
                    bencher.iter_batched_ref(&mut setup, &mut work, BatchSize::PerIteration);
                });
                group.finish();
            }
        }
    }
}

/// The `main` of a benchmark program. `group` is the prefix of its stage names.
///
/// # Panics
/// If the stage to count does not exist, or if stages are to be timed without the feature
/// `criterion`.
pub fn run(group: &'static str, add_stages: impl FnOnce(&mut Stages)) {
    let mut arguments = std::env::args().skip(1);
    let mode = match arguments.next().as_deref() {
        Some(LIST) => Mode::List,
        Some(COUNT) => Mode::Count {
            stage: arguments.next().unwrap_or_default(),
            found: false,
        },
        #[cfg(feature = "criterion")]
        _ => Mode::Time(Box::new(Criterion::default().configure_from_args())),
        #[cfg(not(feature = "criterion"))]
        _ => panic!("cannot time {group}: enable the feature `criterion`"),
    };
    let mut stages = Stages { group, mode };
    add_stages(&mut stages);
    match stages.mode {
        Mode::List => {}
        Mode::Count { stage, found } => assert!(found, "no stage {stage:?}"),
        #[cfg(feature = "criterion")]
        Mode::Time(criterion) => criterion.final_summary(),
    }
}

#[inline(never)]
fn watched_by_callgrind(work: &mut dyn FnMut()) {
    work();
    // This prevents a tail call, which would leave the measured function before the work is done.
    black_box(());
}
