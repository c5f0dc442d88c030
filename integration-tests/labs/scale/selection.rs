//! Selects the workloads of a subcommand by name.

use anyhow::{Result, ensure};
use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Runs only the workloads whose names contain one of these words.
    only: Vec<String>,
}

impl Selection {
    /// The selected workloads. A word that selects none is an error.
    pub(super) fn of<'a, T>(&self, all: &'a [T], name: fn(&T) -> &str) -> Result<Vec<&'a T>> {
        for word in &self.only {
            let is_known = all.iter().any(|workload| name(workload).contains(word));
            ensure!(is_known, "no workload's name contains {word}");
        }
        let is_selected = |workload: &&T| {
            self.only.is_empty() || self.only.iter().any(|word| name(workload).contains(word))
        };
        Ok(all.iter().filter(is_selected).collect())
    }
}
