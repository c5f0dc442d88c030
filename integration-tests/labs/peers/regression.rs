//! Compares the CPU time of this client with that of its build in another checkout.
//!
//! A machine's speed drifts by more than the limit, so the builds run in adjacent pairs, and the
//! median of the pairs' ratios counts.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::peers::figures::{Spread, median};
use crate::peers::peer::Program;
use crate::peers::programs::Programs;
use crate::peers::{Arguments, broker, run};

/// The maximum CPU time per record, relative to the other build.
const LIMIT: f64 = 1.05;
const DEFAULT_ROUNDS: usize = 10;

/// CPU ns per record of two adjacent runs.
#[derive(Clone, Copy, Debug)]
struct Pair {
    current: f64,
    earlier: f64,
}

/// Prints a row per topic and variant. Returns whether all are within the limit, which a short run
/// does not apply.
pub(crate) fn check(arguments: &Arguments, checkout: &Path) -> Result<bool> {
    let mut peers = arguments.peers();
    peers.retain(|peer| peer.program == Program::Ours);
    ensure!(
        !peers.is_empty(),
        "--against needs a variant of this client in --peers"
    );
    let short = arguments.short;
    let rounds = arguments
        .rounds
        .unwrap_or(if short { 1 } else { DEFAULT_ROUNDS });
    let earlier = Programs::build_ours_in(checkout)?;
    let current = Programs::build(&peers)?;
    let kafka = broker::start_with_one_network_thread()?;
    println!(
        "| topic | peer | CPU ns/record | earlier build | ratio | result |\n|---|---|--:|--:|--:|---|"
    );
    let mut passed = true;
    for topic in arguments.topics() {
        let filled = topic.fill(&kafka, short)?;
        for &peer in peers.iter().filter(|peer| peer.properties(topic).is_some()) {
            // A run's number names its topic or group, so no two runs may share it.
            let mut number = 0;
            let mut measure = |programs| {
                number += 1;
                let run = run::run(&kafka, programs, (peer, &filled), (number, short));
                run.map(|run| run.cpu_ns())
                    .with_context(|| format!("{}, {}", topic.name, peer.name))
            };
            let mut pairs = Vec::new();
            for round in 0..rounds {
                // The builds take turns at running first. Fields are evaluated in the order
                // written.
                pairs.push(if round % 2 == 0 {
                    Pair {
                        current: measure(&current)?,
                        earlier: measure(&earlier)?,
                    }
                } else {
                    Pair {
                        earlier: measure(&earlier)?,
                        current: measure(&current)?,
                    }
                });
            }
            let is_met = ratio(&pairs).median <= LIMIT;
            println!(
                "| {} | {} | {:.0} | {:.0} | {} | {} |",
                topic.name,
                peer.name,
                median(pairs.iter().map(|pair| pair.current)),
                median(pairs.iter().map(|pair| pair.earlier)),
                ratio(&pairs),
                if is_met { "met" } else { "**missed**" },
            );
            passed &= is_met;
        }
    }
    Ok(passed || short)
}

fn ratio(pairs: &[Pair]) -> Spread {
    let ratios: Vec<f64> = pairs
        .iter()
        .map(|pair| pair.current / pair.earlier)
        .collect();
    Spread::of_values(&ratios)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slowdown_of_the_machine_inside_one_pair_does_not_decide() {
        // The ratio of the two medians would be 2.
        let pairs = [(100.0, 100.0), (200.0, 100.0), (204.0, 200.0)]
            .map(|(current, earlier)| Pair { current, earlier });
        assert_eq!(ratio(&pairs).to_string(), "1.02 (1.00-2.00)");
    }
}
