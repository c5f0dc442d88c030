//! Writes the results to files and to the benchmarks page.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::peers::figures::Results;
use crate::peers::run::Run;
use crate::peers::setup::Setup;
use crate::peers::table::Detail;
use crate::peers::verdict::{Verdict, verdicts};
use crate::peers::{chart, table};

/// The root of the peers workspace.
const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers");
/// The page that shows the summary, relative to [`PEERS`].
const PAGE: &str = "../../docs/benchmarks.md";
/// The page of this client's targets, relative to [`PEERS`].
const TARGETS: &str = "results/targets.md";
/// The chart of both suites, relative to [`PEERS`].
const OVERVIEW: &str = "results/overview.svg";

/// The folder of the published results.
pub(crate) fn published() -> PathBuf {
    Path::new(PEERS).join("results")
}

/// The folder for the results of partial runs.
pub(crate) fn unpublished() -> PathBuf {
    Path::new(PEERS).join("target/peers/results")
}

/// Topics that are measured and published together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Suite {
    Bulk,
    Production,
}

impl Suite {
    /// The folder of the published results.
    pub(crate) fn folder(self) -> PathBuf {
        match self {
            Self::Bulk => published(),
            Self::Production => published().join("production"),
        }
    }
}

/// The raw results of a benchmark, as stored in `runs.json`.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Measured<R = Run> {
    pub(crate) setup: Setup,
    pub(crate) runs: Vec<R>,
    /// The error messages of the runs that failed.
    pub(crate) failures: Vec<String>,
}

impl<R: DeserializeOwned + Serialize> Measured<R> {
    pub(crate) fn new(setup: Setup) -> Self {
        Self {
            setup,
            runs: Vec::new(),
            failures: Vec::new(),
        }
    }

    /// Prints and keeps the outcome of the run `what`.
    pub(crate) fn add(&mut self, what: &str, outcome: Result<R>, figures: impl Fn(&R) -> String) {
        match outcome {
            Ok(run) => {
                eprintln!("{what}: {}", figures(&run));
                self.runs.push(run);
            }
            Err(error) => {
                eprintln!("{what}: {error:#}");
                self.failures.push(format!("{what}: {error:#}"));
            }
        }
    }

    pub(crate) fn load(folder: &Path) -> Result<Self> {
        let path = folder.join("runs.json");
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Saves the runs so far, so that they survive a later run that hangs.
    pub(crate) fn save(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder)?;
        fs::write(
            folder.join("runs.json"),
            serde_json::to_string(self)? + "\n",
        )?;
        Ok(())
    }
}

impl Measured {
    /// Writes tables and chart, and shows the tables. Returns whether every client succeeded and,
    /// unless the run was short, every target was met.
    pub(crate) fn report(&self, folder: &Path) -> Result<bool> {
        let results = Results::of(&self.runs);
        let verdicts = verdicts(&results);
        print!("{}", self.tables(Detail::Full));
        fs::write(folder.join("results.md"), self.tables(Detail::Page))?;
        if results.topics().iter().any(|topic| !topic.is_production()) {
            fs::write(folder.join("cpu.svg"), chart::svg(&results))?;
        }
        let reached = verdicts.iter().all(|Verdict { reached, .. }| *reached);
        Ok((reached || self.setup.short) && self.failures.is_empty())
    }

    fn tables(&self, detail: Detail) -> String {
        let results = Results::of(&self.runs);
        let outcomes = (&verdicts(&results)[..], &self.failures[..]);
        table::report(&self.setup, &results, outcomes, detail)
    }

    /// The blocks that a suite writes into the benchmarks page, by the words of their markers.
    fn blocks(&self, suite: Suite) -> Vec<(&'static str, String)> {
        let summary = self.summary(suite);
        match suite {
            Suite::Bulk => vec![("", summary)],
            Suite::Production => {
                let log_end = table::log_end(&Results::of(&self.runs));
                vec![
                    (" --production", summary),
                    (" --production: log end", log_end),
                ]
            }
        }
    }

    fn summary(&self, suite: Suite) -> String {
        let results = Results::of(&self.runs);
        let folder = "../integration-tests/peers/results";
        let (figures, page) = match suite {
            Suite::Bulk => (
                format!("![CPU time per record, by topic and client]({folder}/cpu.svg)\n"),
                "results.md",
            ),
            Suite::Production => (table::cpu_time(&results), "production/results.md"),
        };
        format!(
            "{figures}\nMeasured on {}.\n{}\nThe [full results]({folder}/{page}) add throughput and memory.\n",
            self.setup.date,
            table::rounds_and_load(&self.setup, &results)
        )
    }

    /// Writes the summary into the benchmarks page, unless a client failed: the best other client
    /// might be missing.
    pub(crate) fn publish(&self, suite: Suite) -> Result<()> {
        ensure!(
            self.failures.is_empty(),
            "a client failed, so {PAGE} was not updated"
        );
        for (flag, words) in self.blocks(suite) {
            publish_block(flag, &words)?;
        }
        fs::write(Path::new(PEERS).join(OVERVIEW), overview()?)?;
        Ok(())
    }
}

/// Replaces the block of the benchmarks page that a run with `flag` writes.
pub(crate) fn publish_block(flag: &str, words: &str) -> Result<()> {
    replace_block(PAGE, flag, words)
}

/// Replaces the block of the page of targets that a run with `flag` writes.
pub(crate) fn publish_targets(flag: &str, words: &str) -> Result<()> {
    replace_block(TARGETS, flag, words)
}

fn replace_block(page: &'static str, flag: &str, words: &str) -> Result<()> {
    let path = Path::new(PEERS).join(page);
    let old = fs::read_to_string(&path).context(page)?;
    let new = between(&old, flag, words).context(page)?;
    Ok(fs::write(&path, new)?)
}

/// The marker lines that enclose that block.
fn marks(flag: &str) -> [String; 2] {
    ["written", "end of what is written"]
        .map(|what| format!("<!-- {what} by integration-tests/peers{flag} -->"))
}

/// Draws the published results of both suites.
fn overview() -> Result<String> {
    let bulk = Measured::load(&Suite::Bulk.folder())?;
    let production = Measured::load(&Suite::Production.folder())?;
    let suites = [Results::of(&bulk.runs), Results::of(&production.runs)];
    Ok(chart::overview(&suites))
}

/// Returns the document with `words` replacing the text between the suite's two markers.
fn between(document: &str, flag: &str, words: &str) -> Result<String> {
    let [begin, end] = marks(flag);
    let (before, rest) = document
        .split_once(&begin)
        .context("the mark of the summary is gone")?;
    let (_, after) = rest
        .split_once(&end)
        .context("the mark after the summary is gone")?;
    Ok(format!("{before}{begin}\n\n{words}\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_between_the_markers_is_replaced() -> Result<()> {
        let flag = " --write";
        let [begin, end] = marks(flag);
        let document = format!("before\n{begin}\nold\n{end}\nafter\n");
        let new = between(&document, flag, "new\n")?;
        assert_eq!(new, format!("before\n{begin}\n\nnew\n\n{end}\nafter\n"));
        assert_eq!(between(&new, flag, "new\n")?, new);
        assert!(between("no marks", flag, "new").is_err());
        Ok(())
    }

    #[test]
    fn the_benchmarks_page_names_the_machine_of_the_recorded_runs() -> Result<()> {
        let page = fs::read_to_string(Path::new(PEERS).join(PAGE))?;
        for suite in [Suite::Bulk, Suite::Production] {
            let measured: Measured = Measured::load(&suite.folder())?;
            let machine = measured.setup.machine;
            assert!(page.contains(&machine), "{PAGE} must name {machine}");
        }
        Ok(())
    }

    #[test]
    fn the_benchmarks_page_shows_the_recorded_runs() -> Result<()> {
        let page = fs::read_to_string(Path::new(PEERS).join(PAGE))?;
        for suite in [Suite::Bulk, Suite::Production] {
            let measured: Measured = Measured::load(&suite.folder())?;
            let tables = fs::read_to_string(suite.folder().join("results.md"))?;
            let advice = format!("{suite:?}: run with --render");
            assert!(tables == measured.tables(Detail::Page), "{advice}");
            for (flag, words) in measured.blocks(suite) {
                assert!(between(&page, flag, &words)? == page, "{advice}");
            }
        }
        let chart = fs::read_to_string(Path::new(PEERS).join(OVERVIEW))?;
        assert!(chart == overview()?, "{OVERVIEW}: run with --render");
        Ok(())
    }
}
