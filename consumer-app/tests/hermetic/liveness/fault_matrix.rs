//! The fault matrix: every API that a consumer or a pipeline sends, with every way in which it can
//! fail, once and permanently.
//!
//! `table` generates the cells; `scenario` and `pipeline` run one and define what must hold.
//! `FAULT_MATRIX` selects the cells whose names contain all of its words, and prints their errors
//! and requests:
//!
//! ```text
//! FAULT_MATRIX='Heartbeat Classic Once' cargo hermetic fault_matrix -- --nocapture
//! ```

mod pipeline;
mod scenario;
mod table;

use std::panic::catch_unwind;

use actor_kit::{Sweep, sweep};

use self::table::Mode;
use crate::support::run;

sweep!(every_fault_heals_or_reaches_the_caller);
fn every_fault_heals_or_reaches_the_caller(sweep: &Sweep) {
    let filter = std::env::var("FAULT_MATRIX").unwrap_or_default();
    let mut cells = table::cells();
    cells.retain(|cell| {
        let name = cell.to_string();
        filter
            .split_whitespace()
            .all(|word| name.split([' ', '(', ')']).any(|part| part == word))
    });
    assert!(!cells.is_empty(), "no cell matches FAULT_MATRIX={filter:?}");
    let verbose = !filter.is_empty();
    if !verbose {
        cells = sweep.one_in(47, cells);
    }
    let failures: Vec<_> = cells
        .iter()
        .filter_map(|&cell| {
            let outcome = catch_unwind(|| match cell.mode {
                Mode::Pipeline(writes) => run(pipeline::check(cell, writes, verbose)),
                _ => run(scenario::check(cell, verbose)),
            });
            let outcome = outcome.unwrap_or_else(|_| Err("panicked".to_owned()));
            outcome.err().map(|reason| format!("{cell}: {reason}"))
        })
        .collect();
    println!("{} cells", cells.len());
    assert!(
        failures.is_empty(),
        "{} cells failed:\n{}",
        failures.len(),
        failures.join("\n")
    );
}
