//! Checks our consumer's targets, which are relative to the other clients in the same run.

use crate::peers::figures::{Figures, Results, rounded};
use crate::peers::peer::{
    self, BACKLOG, FLOOR, JAVA, LIBRDKAFKA, LIBRDKAFKA_RECV, LOCAL, OURS, OURS_8_MIB, PROCESSOR,
    Program, RECV,
};
use crate::peers::topic::{LOG_END, PACED_LOG_END, SINGLE, TLS, Topic, Workload};

/// Per topic, the maximum CPU time per record, relative to the baseline and to the best other
/// client.
const CPU: [(&str, f64, Option<f64>); 6] = [
    ("100B-none", 1.4, Some(0.25)),
    ("100B-lz4", 1.4, Some(0.4)),
    ("100B-zstd", 1.3, Some(0.55)),
    ("1KiB-none", 1.25, None),
    ("1KiB-lz4", 1.2, None),
    ("1KiB-zstd", 1.2, None),
];
/// The topic on which our consumer must be twice as fast as the best other client. On the others it
/// must not be slower.
const TWICE_AS_FAST: &str = "100B-none";
/// The maximum CPU time per one-record fetch, relative to the baseline.
const SMALL_FETCHES: [(&str, f64); 2] = [(OURS, 3.0), (BACKLOG, 1.8)];
/// A production workload passes if its CPU time is within this multiple of the baseline's,
/// regardless of the other clients.
const NEAR_FLOOR: f64 = 1.25;
/// The maximum CPU time per record at the log end with `spawn_local`, relative to the best other
/// client.
const LOCAL_AT_LOG_END: f64 = 0.65;
/// The maximum CPU time per record of the processor at the log end, relative to our own poll loop.
const PROCESSOR_AT_LOG_END: f64 = 1.3;
/// The maximum CPU time per record at the log end, relative to librdkafka, if both have the tuning
/// guide's settings.
const PACED_AT_LOG_END: f64 = 0.75;
/// The maximum CPU time per record of `recv` on a backlog, relative to rdkafka's
/// `StreamConsumer::recv`.
const RECV_ON_BACKLOG: f64 = 0.5;
/// The maximum CPU time per record of our first pass over TLS, relative to Java after its warm-up.
const FIRST_TLS_PASS: f64 = 0.5;
/// The maximum bytes received per byte of the log. It exceeds 1 because the broker truncates a
/// response's last batch, which is then fetched again.
const AMPLIFICATION: f64 = 1.03;
const AMPLIFICATION_8_MIB: f64 = 1.005;
/// The maximum number of fetch requests, relative to Java's.
const FETCHES: f64 = 1.05;

pub(crate) struct Verdict {
    pub(crate) reached: bool,
    pub(crate) what: String,
}

impl Verdict {
    fn at_most(what: impl Into<String>, value: f64, most: f64) -> Self {
        Self {
            reached: value <= most,
            what: format!("{}: {}, at most {most}", what.into(), rounded(value)),
        }
    }
}

/// Our CPU time per record on a topic, relative to the others.
pub(crate) struct Standing {
    /// The other client that needs the least CPU time.
    pub(crate) best: Program,
    pub(crate) of_best: f64,
    pub(crate) of_floor: f64,
}

impl Standing {
    /// `None` unless our consumer, the baseline and another client have read the topic.
    pub(crate) fn of(results: &Results<'_>, topic: &Topic) -> Option<Self> {
        let cpu = |figures: &Figures| figures.cpu_ns.median;
        let ns = cpu(results.get(topic.name, OURS)?);
        let (best, best_ns) = results.best_other(topic.name, cpu)?;
        Some(Self {
            best: peer::named(best)?.program,
            of_best: ns / best_ns,
            of_floor: ns / cpu(results.get(topic.name, FLOOR)?),
        })
    }

    fn is_near_floor(&self) -> bool {
        self.of_floor <= NEAR_FLOOR
    }
}

/// Checks every target for which the results have the data.
pub(crate) fn verdicts(results: &Results<'_>) -> Vec<Verdict> {
    let mut verdicts = Vec::new();
    for topic in results.topics() {
        verdicts.extend(recv_on_backlog(results, topic.name));
        let Some(ours) = results.get(topic.name, OURS) else {
            continue;
        };
        if let Some((target, standing)) = topic.target.zip(Standing::of(results, topic)) {
            verdicts.push(Verdict {
                reached: standing.of_best <= target || standing.is_near_floor(),
                what: format!(
                    "{}, CPU per record: {} of the best other, at most {target}; or {} of floor, at most {NEAR_FLOOR}",
                    topic.name, rounded(standing.of_best), rounded(standing.of_floor)
                ),
            });
        }
        if topic.workload == Workload::Bulk {
            cpu(results, topic.name, ours, &mut verdicts);
            speed(results, topic.name, ours, &mut verdicts);
            requests(results, topic.name, ours, &mut verdicts);
            memory(results, topic.name, ours, &mut verdicts);
        }
    }
    verdicts.extend(first_tls_pass(results));
    verdicts.extend(local_at_log_end(results));
    verdicts.extend(processor_at_log_end(results));
    verdicts.extend(paced_at_log_end(results));
    small_fetches(results, &mut verdicts);
    verdicts
}

fn recv_on_backlog(results: &Results<'_>, topic: &str) -> Option<Verdict> {
    let cpu = |peer| Some(results.get(topic, peer)?.cpu_ns.median);
    Some(Verdict::at_most(
        format!("{topic}, CPU per record, {RECV} of {LIBRDKAFKA_RECV}"),
        cpu(RECV)? / cpu(LIBRDKAFKA_RECV)?,
        RECV_ON_BACKLOG,
    ))
}

fn first_tls_pass(results: &Results<'_>) -> Option<Verdict> {
    let ns = results.get(TLS, OURS)?.first_cpu_ns;
    let java = results.get(TLS, JAVA)?.cpu_ns.median;
    Some(Verdict::at_most(
        format!(
            "{TLS}, CPU per record, our first pass ({} ns) of {JAVA} after its warm-up",
            rounded(ns)
        ),
        ns / java,
        FIRST_TLS_PASS,
    ))
}

fn local_at_log_end(results: &Results<'_>) -> Option<Verdict> {
    let cpu = |figures: &Figures| figures.cpu_ns.median;
    let ns = cpu(results.get(LOG_END, LOCAL)?);
    let (name, best) = results.best_other(LOG_END, cpu)?;
    Some(Verdict::at_most(
        format!("{LOG_END}, CPU per record, {LOCAL} of the best other, {name}"),
        ns / best,
        LOCAL_AT_LOG_END,
    ))
}

fn processor_at_log_end(results: &Results<'_>) -> Option<Verdict> {
    let cpu = |peer| Some(results.get(LOG_END, peer)?.cpu_ns.median);
    let (ns, polling) = (cpu(PROCESSOR)?, cpu(OURS)?);
    Some(Verdict::at_most(
        format!("{LOG_END}, CPU per record, {PROCESSOR} of {OURS}"),
        ns / polling,
        PROCESSOR_AT_LOG_END,
    ))
}

fn paced_at_log_end(results: &Results<'_>) -> Option<Verdict> {
    let cpu = |peer| Some(results.get(PACED_LOG_END, peer)?.cpu_ns.median);
    Some(Verdict::at_most(
        format!("{PACED_LOG_END}, CPU per record, {OURS} of {LIBRDKAFKA}"),
        cpu(OURS)? / cpu(LIBRDKAFKA)?,
        PACED_AT_LOG_END,
    ))
}

fn cpu(results: &Results<'_>, topic: &str, ours: &Figures, verdicts: &mut Vec<Verdict>) {
    let Some(&(_, of_floor, of_best)) = CPU.iter().find(|(of, _, _)| *of == topic) else {
        return;
    };
    let ns = ours.cpu_ns.median;
    if let Some(floor) = results.get(topic, FLOOR) {
        let floor = floor.cpu_ns.median;
        verdicts.push(Verdict::at_most(
            format!("{topic}, CPU per record, ours of floor"),
            ns / floor,
            of_floor,
        ));
    }
    let best = results.best_other(topic, |figures| figures.cpu_ns.median);
    if let (Some((name, best)), Some(most)) = (best, of_best) {
        verdicts.push(Verdict::at_most(
            format!("{topic}, CPU per record, ours of the best other, {name}"),
            ns / best,
            most,
        ));
    }
}

fn speed(results: &Results<'_>, topic: &str, ours: &Figures, verdicts: &mut Vec<Verdict>) {
    let Some((name, best)) = results.best_other(topic, |figures| -figures.mb_per_s.median) else {
        return;
    };
    let (best, ours) = (-best, ours.mb_per_s.median);
    let least = if topic == TWICE_AS_FAST { 2.0 } else { 1.0 };
    verdicts.push(Verdict {
        reached: ours >= least * best,
        what: format!(
            "{topic}, MB/s, ours of the best other, {name}: {}, at least {least}",
            rounded(ours / best)
        ),
    });
}

fn requests(results: &Results<'_>, topic: &str, ours: &Figures, verdicts: &mut Vec<Verdict>) {
    verdicts.push(Verdict::at_most(
        format!("{topic}, bytes received per byte of the log"),
        ours.amplification,
        AMPLIFICATION,
    ));
    if let Some(wide) = results.get(topic, OURS_8_MIB) {
        verdicts.push(Verdict::at_most(
            format!("{topic}, bytes received per byte of the log with 8 MiB per partition"),
            wide.amplification,
            AMPLIFICATION_8_MIB,
        ));
    }
    if let Some(java) = results.get(topic, JAVA) {
        verdicts.push(Verdict::at_most(
            format!("{topic}, fetch requests, ours of {JAVA}"),
            ours.fetches / java.fetches,
            FETCHES,
        ));
    }
}

fn memory(results: &Results<'_>, topic: &str, ours: &Figures, verdicts: &mut Vec<Verdict>) {
    let bound = results
        .peers(topic)
        .filter(|(peer, _)| peer.program == Program::Java || peer.name == LIBRDKAFKA)
        .min_by(|(_, one), (_, other)| one.max_rss.total_cmp(&other.max_rss));
    if let Some((peer, bound)) = bound {
        verdicts.push(Verdict {
            reached: ours.max_rss < bound.max_rss,
            what: format!(
                "{topic}, resident memory, ours: {} MB, must be below {} ({} MB)",
                rounded(ours.max_rss),
                peer.name,
                rounded(bound.max_rss)
            ),
        });
    }
}

fn small_fetches(results: &Results<'_>, verdicts: &mut Vec<Verdict>) {
    for (peer, most) in SMALL_FETCHES {
        if let Some((figures, floor)) = results.get(SINGLE, peer).zip(results.get(SINGLE, FLOOR)) {
            verdicts.push(Verdict::at_most(
                format!("{SINGLE}, CPU per fetch of one record, {peer} of floor"),
                figures.cpu_us_per_fetch.median / floor.cpu_us_per_fetch.median,
                most,
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::run::Run;
    use crate::peers::sample;

    fn verdict_lines(runs: &[Run]) -> Vec<String> {
        let verdicts = verdicts(&Results::of(runs));
        let word = |verdict: &Verdict| if verdict.reached { "reached" } else { "MISSED" };
        verdicts
            .iter()
            .map(|verdict| format!("{}: {}", word(verdict), verdict.what))
            .collect()
    }

    #[test]
    fn each_target_can_be_met_and_missed() {
        let topic = "100B-none";
        let runs = [
            sample::run(1, topic, FLOOR, 57.5, 1600.0),
            sample::run(1, topic, OURS, 80.0, 800.0),
            sample::run(1, topic, OURS_8_MIB, 80.0, 800.0),
            sample::run(1, topic, JAVA, 400.0, 300.0),
            sample::run(1, topic, "franz-pools", 320.0, 400.0),
        ];
        let good = verdict_lines(&runs);
        // The memory target requires strictly less, and all sample runs use the same amount.
        let missed: Vec<&String> = good
            .iter()
            .filter(|line| line.starts_with("MISSED"))
            .collect();
        assert_eq!(
            missed,
            [
                "MISSED: 100B-none, resident memory, ours: 20.0 MB, must be below java-classic (20.0 MB)"
            ]
        );
        assert_eq!(good.len(), 7, "{good:#?}");

        let mut bad = runs;
        bad[1] = sample::run(1, topic, OURS, 81.0, 799.0);
        bad[1].bytes_out *= 1.04;
        bad[1].fetches = 106.0;
        bad[2].bytes_out *= 1.006;
        bad[3].passes[0].max_rss *= 2;
        let bad = verdict_lines(&bad);
        let reached: Vec<&String> = bad
            .iter()
            .filter(|line| line.starts_with("reached"))
            .collect();
        assert_eq!(
            reached,
            [
                "reached: 100B-none, resident memory, ours: 20.0 MB, must be below java-classic (40.0 MB)"
            ]
        );
        assert_eq!(bad.len(), 7, "{bad:#?}");
    }

    #[test]
    fn a_production_workload_passes_at_its_target_or_near_the_baseline() {
        for (floor, other, reached) in [
            (79.0, 200.0, true),
            (80.0, 199.0, true),
            (79.0, 199.0, false),
        ] {
            let runs = [(FLOOR, floor), (OURS, 100.0), (JAVA, other)]
                .map(|(peer, ns)| sample::run(1, "unbatched-lz4", peer, ns, 1.0));
            let verdicts = verdicts(&Results::of(&runs));
            assert!(
                matches!(&verdicts[..], [only] if only.reached == reached),
                "{floor} {other}"
            );
        }
    }

    #[test]
    fn spawn_local_has_its_own_target_at_the_log_end() {
        for (ns, reached) in [(64.0, true), (66.0, false)] {
            let runs = [(LOCAL, ns), (LIBRDKAFKA, 100.0), (JAVA, 400.0)]
                .map(|(peer, ns)| sample::run(1, LOG_END, peer, ns, 1.0));
            let verdicts = verdicts(&Results::of(&runs));
            assert!(
                matches!(&verdicts[..], [only] if only.reached == reached),
                "{ns}"
            );
        }
    }

    #[test]
    fn the_processor_is_compared_with_our_poll_loop_at_the_log_end() {
        for (ns, reached) in [(129.0, true), (131.0, false)] {
            let runs = [(PROCESSOR, ns), (OURS, 100.0)]
                .map(|(peer, ns)| sample::run(1, LOG_END, peer, ns, 1.0));
            let verdicts = verdicts(&Results::of(&runs));
            assert!(
                matches!(&verdicts[..], [only] if only.reached == reached),
                "{ns}"
            );
        }
    }

    #[test]
    fn paced_fetches_are_compared_with_librdkafkas() {
        for (ns, reached) in [(74.0, true), (76.0, false)] {
            let runs = [(OURS, ns), (LIBRDKAFKA, 100.0)]
                .map(|(peer, ns)| sample::run(1, PACED_LOG_END, peer, ns, 1.0));
            let verdicts = verdicts(&Results::of(&runs));
            assert!(
                matches!(&verdicts[..], [only] if only.reached == reached),
                "{ns}"
            );
        }
    }

    #[test]
    fn recv_is_compared_with_rdkafkas_recv() {
        for (ns, reached) in [(49.0, true), (51.0, false)] {
            let runs = [(RECV, ns), (LIBRDKAFKA_RECV, 100.0), (LIBRDKAFKA, 10.0)]
                .map(|(peer, ns)| sample::run(1, "100B-none", peer, ns, 1.0));
            let verdicts = verdicts(&Results::of(&runs));
            assert!(
                matches!(&verdicts[..], [only] if only.reached == reached),
                "{ns}"
            );
        }
    }

    #[test]
    fn our_first_tls_pass_is_compared_with_java_after_its_warm_up() {
        for (first, reached) in [(49.0, true), (51.0, false)] {
            let runs = [(OURS, first, 10.0), (JAVA, 900.0, 100.0)].map(|(peer, first, later)| {
                let mut run = sample::run(1, TLS, peer, later, 1.0);
                let warm_up = sample::run(1, TLS, peer, first, 1.0).passes.pop();
                run.passes.splice(..0, warm_up);
                run
            });
            let verdicts = verdicts(&Results::of(&runs));
            assert!(
                matches!(&verdicts[..], [only] if only.reached == reached),
                "{first}"
            );
        }
    }

    #[test]
    fn the_one_record_target_compares_cpu_time_per_fetch() {
        // Both runs make 1,000 fetches, so the ratio per fetch is 20 to 10.
        let mut run = sample::run(1, SINGLE, BACKLOG, 20.0, 1.0);
        run.fetches = 1000.0;
        let mut floor = sample::run(1, SINGLE, FLOOR, 10.0, 1.0);
        floor.fetches = 1000.0;
        assert_eq!(
            verdict_lines(&[run, floor]),
            [
                "MISSED: single, CPU per fetch of one record, ours-backlog of floor: 2.00, at most 1.8",
            ]
        );
    }
}
