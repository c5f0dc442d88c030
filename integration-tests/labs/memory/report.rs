//! Formats the results table and checks the memory bounds.

use super::case::{Application, Case, Client, NODES};
use super::measured::{Measured, records};

/// The factor allowed for allocator overhead and page rounding.
const SLACK: f64 = 1.1;
/// The bytes allowed for the framing of a response that exceeds its reservation.
const FRAMING: u64 = 64 * 1024;

/// The allowance beyond the budget: one batch, if batches are decompressed or a response exceeded
/// its reservation (KIP-74).
fn batch_allowance(case: &Case, measured: &Measured) -> u64 {
    if case.load.compressed || measured.get("overdrawn") > 0 {
        case.load.batch_bytes() + FRAMING
    } else {
        0
    }
}

/// The limit on the process's peak resident memory.
fn allowed(case: &Case, memory: u32, measured: &Measured) -> u64 {
    let idle = measured.get("idle");
    let resident = (idle + u64::from(memory)) as f64 * SLACK;
    // A record larger than the budget is in memory twice: compressed and decompressed.
    let oversized = if case.load.compressed && measured.get("overdrawn") > 0 {
        measured.get("held").saturating_sub(memory.into())
    } else {
        0
    };
    // Each buffer that the application keeps occupies its own pages.
    let kept = measured.get("kept");
    resident as u64 + oversized + batch_allowance(case, measured) + kept + kept / 100
}

/// Describes each bound that the measurements violate.
pub(crate) fn breaches(case: &Case, measured: &Measured) -> Vec<String> {
    let mut breaches = Vec::new();
    let (read, expected) = (measured.get("records"), u64::from(records(case)));
    if read < expected {
        breaches.push(format!("{read} of {expected} records came"));
    }
    let Client::Ours(memory) = case.client else {
        return breaches;
    };
    let peak = measured.get("peak");
    let allowed = allowed(case, memory, measured);
    if peak > allowed {
        breaches.push(format!("{} MB resident, {} allowed", mb(peak), mb(allowed)));
    }
    let held = measured.get("held");
    let mut bound = u64::from(memory) + batch_allowance(case, measured);
    if measured.get("overdrawn") > 0 {
        // The reservations of requests in flight to the other nodes also count as held.
        bound += u64::from(memory) * (NODES as u64 - 1) / (2 * NODES as u64) + FRAMING;
    }
    if held > bound {
        breaches.push(format!("{} MB held, {} allowed", mb(held), mb(bound)));
    }
    let reconnects = measured.reconnects();
    if reconnects > 0 || measured.get("sessions_lost") > 0 {
        breaches.push(format!(
            "{reconnects} reconnects, {} sessions lost",
            measured.get("sessions_lost")
        ));
    }
    breaches
}

pub(crate) const HEAD: &str = "| records | application | client | idle | after the stop | peak | at the end | allowed | held, kept left out | kept | \
     records read | reconnects | overdrawn | discarded | gave way | compression | holds |\n\
     |---|---|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|---|";

/// A row of the table. Sizes are in MB.
pub(crate) fn row(case: &Case, measured: &Measured) -> String {
    let rss = |name| measured.0.get(name).copied().map_or("-".to_owned(), mb);
    let ours = |text: String| match case.client {
        Client::Ours(_) => text,
        Client::Java => "-".to_owned(),
    };
    let allowed = match case.client {
        Client::Ours(memory) => mb(allowed(case, memory, measured)),
        Client::Java => "-".to_owned(),
    };
    let (received, consumed) = (measured.get("received"), measured.get("consumed"));
    let compression =
        if case.load.compressed && case.application != Application::One && received > 0 {
            format!("{:.0} : 1", consumed as f64 / received as f64)
        } else {
            "-".to_owned()
        };
    let breaches = breaches(case, measured);
    let holds = match case.client {
        Client::Java => "-".to_owned(),
        Client::Ours(_) if breaches.is_empty() => "yes".to_owned(),
        Client::Ours(_) => format!("NO: {}", breaches.join("; ")),
    };
    format!(
        "| {} | {} | {} | {} | {} | {} | {} | {allowed} | {} | {} | {} | {} | {} | {} | {} | {compression} | {holds} |",
        case.load.topic,
        case.application,
        case.client,
        rss("idle"),
        rss("stopped"),
        rss("peak"),
        rss("end"),
        ours(mb(measured.get("held"))),
        ours(mb(measured.get("kept"))),
        measured.get("records"),
        ours(measured.reconnects().to_string()),
        ours(measured.get("overdrawn").to_string()),
        ours(measured.get("discarded").to_string()),
        ours(measured.get("dropped").to_string()),
    )
}

fn mb(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / 1e6)
}

#[cfg(test)]
mod tests {
    use anyhow::Result;

    use super::*;
    use crate::memory::case::Extent;

    fn case(topic: &str, application: Application) -> Case {
        let all = Extent {
            short: false,
            java: false,
        }
        .cases();
        let found = all.into_iter().find(|case| {
            case.load.topic == topic
                && case.application == application
                && case.client == Client::Ours(1 << 20)
        });
        found.expect("a case")
    }

    #[test]
    fn each_exceeded_bound_is_reported() -> Result<()> {
        let good = r#"{"idle":10000000,"stopped":11000000,"end":10500000,"peak":12100000,"records":200000,
            "held":1048576,"kept":0,"connections":6,"sessions_lost":0,"overdrawn":0}"#;
        let violations = |text: &str, application| -> Result<Vec<String>> {
            Ok(breaches(
                &case("1KB", application),
                &Measured(serde_json::from_str(text)?),
            ))
        };
        assert_eq!(violations(good, Application::Stop)?, Vec::<String>::new());
        // Each row replaces one measurement and lists the expected violation.
        let table = [
            (
                r#""peak":12100000"#,
                r#""peak":12200000"#,
                "12.2 MB resident, 12.2 allowed",
            ),
            (
                r#""held":1048576"#,
                r#""held":1148577"#,
                "1.1 MB held, 1.0 allowed",
            ),
            (
                r#""records":200000"#,
                r#""records":199999"#,
                "199999 of 200000 records came",
            ),
            (
                r#""connections":6"#,
                r#""connections":7"#,
                "1 reconnects, 0 sessions lost",
            ),
        ];
        for (from, to, expected) in table {
            assert_eq!(
                violations(&good.replace(from, to), Application::Stop)?,
                [expected]
            );
        }
        let kept = good.replace(r#""peak":12100000"#, r#""peak":52100000"#);
        let kept = kept.replace(r#""kept":0"#, r#""kept":40000000"#);
        assert_eq!(violations(&kept, Application::Keep)?, Vec::<String>::new());
        let overdrawn = good.replace(r#""held":1048576"#, r#""held":1548576"#);
        let overdrawn = overdrawn.replace(r#""overdrawn":0"#, r#""overdrawn":1"#);
        assert_eq!(
            violations(&overdrawn, Application::Stop)?,
            Vec::<String>::new()
        );
        Ok(())
    }

    /// The record is 3 MB compressed and 8 MB decompressed, and the budget is 1 MiB.
    #[test]
    fn an_oversized_record_may_be_resident_compressed_and_decompressed() -> Result<()> {
        let text = r#"{"idle":9000000,"stopped":9000000,"end":9500000,"peak":21000000,"records":50,
            "held":3400000,"kept":0,"connections":6,"sessions_lost":0,"overdrawn":1}"#;
        let case = case("8MB-lz4", Application::Stop);
        let violations = |text: &str| -> Result<Vec<String>> {
            Ok(breaches(&case, &Measured(serde_json::from_str(text)?)))
        };
        assert_eq!(violations(text)?, Vec::<String>::new());
        let more = text.replace(r#""peak":21000000"#, r#""peak":22000000"#);
        assert_eq!(violations(&more)?, ["22.0 MB resident, 21.5 allowed"]);
        Ok(())
    }
}
