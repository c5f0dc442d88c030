//! Compares the default fetch policy with the four options of KAFKA-17182.
//!
//! The options run in this client, and differ from Java in two ways. Under every policy, the client
//! keeps an unused session alive. And a partition counts as buffered until the reader next requests
//! records from the buffer, whereas Java can fetch it in the poll that returns its last record.
//! `docs/benchmarks.md` measures Java itself.

mod load;
mod run;

use anyhow::{Result, ensure};
use consumer_app::Policy;

use self::load::{LOADS, Load};
use self::run::{FETCH_SIZE, Measured, NEWCOMER_INTERVAL, measure};
use crate::cluster::simulate;
use crate::table::{self, kib};

/// Each policy's name, and what it does while a partition has buffered records.
const POLICIES: [(&str, &str); 5] = [
    ("read-ahead", "requests the offset after them (the default)"),
    (
        "omit",
        "leaves the partition out of its requests (the rule of Java 3.9)",
    ),
    ("stop", "sends no request to any broker"),
    ("max-bytes-1", "requests one byte of the partition"),
    (
        "skip-node",
        "sends no request to the partition's broker (the rule of Java 4)",
    ),
];

struct Row {
    load: &'static Load,
    policy_name: &'static str,
    policy: Policy,
    measured: Measured,
}

pub(crate) fn report() -> Result<()> {
    println!(
        "\nSESSIONS (KAFKA-17182)\n\nWhile a partition has buffered records, this client with the policy"
    );
    for (name, rule) in POLICIES {
        println!("  {name:<12} {rule}");
    }
    println!(
        "Java itself can resume fetching sooner than these imitations; docs/benchmarks.md measures it."
    );
    println!(
        "\nThe consumers fill the session caches, and a newcomer competes for a slot every {NEWCOMER_INTERVAL:?}.\n\
         Every policy fetches up to {} KiB per partition.",
        kib(FETCH_SIZE)
    );
    let mut rows = Vec::new();
    for load in &LOADS {
        println!(
            "  {:<12} {}\n  {:<12} {}",
            load.name,
            load.describe_cluster(),
            "",
            load.describe_application()
        );
        for (policy_name, _) in POLICIES {
            let policy = policy_name.parse()?;
            let measured = simulate(measure(load, policy))?;
            rows.push(Row {
                load,
                policy_name,
                policy,
                measured,
            });
        }
    }
    // The space after a heading aligns it with the figures, which end in a mark or a space.
    table::print(
        [
            "load     policy",
            "evictions ",
            "Fetches ",
            "KiB sent ",
            "KiB fetched ",
            "records/min ",
            "peak KiB buffered ",
        ],
        rows.iter().map(|row| row.cells(&rows)),
    );
    println!(
        "Compare the rows of one load: * marks where the default loses to another policy by over a tenth."
    );
    check(&rows)
}

/// Which direction of a figure is the better one.
#[derive(Clone, Copy)]
enum Better {
    Lower,
    Higher,
}

impl Better {
    fn loses_by_a_tenth(self, own: u64, other: u64) -> bool {
        match self {
            Self::Lower => own * 10 > other * 11,
            Self::Higher => own * 10 < other * 9,
        }
    }
}

impl Row {
    fn is_default(&self) -> bool {
        self.policy == Policy::default()
    }

    fn cells(&self, all: &[Self]) -> [String; 7] {
        let count = |count: u64| count.to_string();
        [
            format!("{:<8} {}", self.load.name, self.policy_name),
            self.cell(all, |run| run.evictions, Better::Lower, count),
            self.cell(all, |run| run.fetch_requests, Better::Lower, count),
            self.cell(all, |run| run.bytes_sent, Better::Lower, kib),
            self.cell(all, |run| run.bytes_fetched, Better::Lower, kib),
            self.cell(all, Measured::records_per_minute, Better::Higher, count),
            self.cell(all, |run| run.peak_buffered, Better::Lower, kib),
        ]
    }

    fn cell(
        &self,
        all: &[Self],
        figure: fn(&Measured) -> u64,
        better: Better,
        format: fn(u64) -> String,
    ) -> String {
        let own = figure(&self.measured);
        let mut rivals = all.iter().filter(|row| row.load.name == self.load.name);
        let loses = rivals.any(|rival| better.loses_by_a_tenth(own, figure(&rival.measured)));
        let mark = if self.is_default() && loses { '*' } else { ' ' };
        format!("{}{mark}", format(own))
    }
}

fn check(rows: &[Row]) -> Result<()> {
    for Row { load, measured, .. } in rows.iter().filter(|row| row.is_default()) {
        ensure!(
            measured.evictions == 0,
            "the default policy lost {} sessions under the load `{}`",
            measured.evictions,
            load.name
        );
        ensure!(
            !measured.has_exceeded_budget,
            "the default policy exceeded buffer.memory under the load `{}`",
            load.name
        );
    }
    ensure!(
        rows.iter().any(|row| row.measured.evictions > 0),
        "no policy lost a session, so these loads prove nothing about evictions"
    );
    Ok(())
}
