//! A table that compares clients, with this client's target for each row.
//!
//! The terminal shows the whole table. The benchmarks page gets only the figures, because users
//! cannot act on our targets, and the page of targets gets the rest.

pub(crate) struct Comparison {
    /// The headings of the columns that identify a row.
    pub(crate) headings: Vec<&'static str>,
    pub(crate) clients: Vec<String>,
    pub(crate) lines: Vec<Line>,
}

/// A row of the table.
pub(crate) struct Line {
    /// A cell for each heading.
    pub(crate) labels: Vec<String>,
    /// A cell for each client.
    pub(crate) figures: Vec<String>,
    /// This client's target and its outcome.
    pub(crate) target: Option<String>,
}

impl Comparison {
    /// The table with the figures and the targets.
    pub(crate) fn whole(&self) -> String {
        let mut columns = self.clients.clone();
        columns.push("target".to_owned());
        let mut text = self.head(&columns);
        for line in &self.lines {
            let mut cells = line.figures.clone();
            cells.push(line.target.clone().unwrap_or_default());
            text += &row(&line.labels, &cells);
        }
        text
    }

    /// The table without the targets.
    pub(crate) fn figures(&self) -> String {
        let mut text = self.head(&self.clients);
        for line in &self.lines {
            text += &row(&line.labels, &line.figures);
        }
        text
    }

    /// The rows that have a target, without their figures.
    pub(crate) fn targets(&self) -> String {
        let mut text = self.head(&["target".to_owned()]);
        for line in &self.lines {
            if let Some(target) = &line.target {
                text += &row(&line.labels, std::slice::from_ref(target));
            }
        }
        text
    }

    fn head(&self, columns: &[String]) -> String {
        let headings = self.headings.join(" | ");
        let left_aligned = "---|".repeat(self.headings.len());
        let right_aligned = "--:|".repeat(columns.len());
        let columns = columns.join(" | ");
        format!("| {headings} | {columns} |\n|{left_aligned}{right_aligned}\n")
    }
}

fn row(labels: &[String], cells: &[String]) -> String {
    format!("| {} | {} |\n", labels.join(" | "), cells.join(" | "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_and_targets_are_published_apart() {
        let line = |label: &str, target: Option<&str>| Line {
            labels: vec![label.to_owned()],
            figures: vec!["1".to_owned()],
            target: target.map(str::to_owned),
        };
        let comparison = Comparison {
            headings: vec!["workload"],
            clients: vec!["ours".to_owned()],
            lines: vec![line("a", Some("2: met")), line("b", None)],
        };
        let figures = "| workload | ours |\n|---|--:|\n| a | 1 |\n| b | 1 |\n";
        assert_eq!(comparison.figures(), figures);
        let targets = "| workload | target |\n|---|--:|\n| a | 2: met |\n";
        assert_eq!(comparison.targets(), targets);
    }
}
