//! Exactly-once pipelines with 100 ms commits, beside Kafka Streams and parallel-consumer's transactional mode.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration_tests::Program;
use integration_tests::kafka::{ConsumeSpec, Isolation, Jars, Key};
use integration_tests::lab::{median_by, percentile};

use super::throughput::{HANDLER_MS, KEYS, cells, uniform};
use super::timed::{Measured, Sample, Task};
use super::{Lab, Run, print_heading};

const MIB: f64 = 1024.0 * 1024.0;
/// The default `buffer.memory`.
const BUDGET_MIB: f64 = 64.0;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Client {
    Ours,
    Streams,
    ParallelConsumer,
}

impl Client {
    const ALL: [Self; 3] = [Self::Ours, Self::Streams, Self::ParallelConsumer];

    const fn name(self) -> &'static str {
        match self {
            Self::Ours => "consumer-app",
            Self::Streams => "Kafka Streams",
            Self::ParallelConsumer => "parallel-consumer",
        }
    }

    fn run(self, task: &Task, peer_buffer: u32) -> Result<Measured> {
        match self {
            Self::Ours => task.ours(),
            Self::Streams => task.java(&Jars::fetch_streams()?, &[], "StreamsLab"),
            Self::ParallelConsumer => task.peer(peer_buffer),
        }
    }
}

pub(crate) fn report(lab: &mut Lab) -> Result<()> {
    waiting(lab)?;
    copy(lab)?;
    latency(lab)?;
    memory(lab)
}

fn new_topic(lab: &Lab) -> Result<String> {
    let topic = format!("pipeline-{}", fastrand::u64(..));
    lab.kafka.create_topic(&topic, 1, 1, &[])?;
    Ok(topic)
}

/// The clients count handler calls, so this checks that they have also committed the outputs of those calls.
fn verified(lab: &Lab, client: Client, task: &Task) -> Result<Measured> {
    let topic = new_topic(lab)?;
    let task = Task {
        output: Some(topic.clone()),
        linger_ms: 1_000,
        ..task.clone()
    };
    let measured = client.run(&task, lab.arguments.peer_buffer)?;
    let committed = lab.kafka.java_consume(ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(&topic)
    })?;
    let (name, committed) = (client.name(), committed.total.records);
    ensure!(
        committed >= measured.handled,
        "{name} handled {} records, but committed only {committed} outputs",
        measured.handled
    );
    lab.kafka.delete_topic(&topic)?;
    Ok(measured)
}

fn waiting(lab: &mut Lab) -> Result<()> {
    const CONCURRENCY: u16 = 1_000;
    let task = uniform(lab, KEYS, CONCURRENCY, HANDLER_MS)?;
    print_heading(
        "Exactly-once: 10 ms handlers, 10,000 keys, concurrency 1,000",
        "client | records/s | CPU µs per record | of the ideal | target",
    );
    for client in Client::ALL {
        let measured = verified(lab, client, &task)?;
        let share = measured.rate * measured.handler / f64::from(CONCURRENCY);
        let verdict = (client == Client::Ours).then(|| lab.verdict("90 %", share >= 0.9));
        let (name, cells, verdict) = (client.name(), cells(&measured), verdict.unwrap_or_default());
        println!("| {name} | {cells} | {:.1} % | {verdict} |", 100.0 * share);
    }
    Ok(())
}

fn copy(lab: &mut Lab) -> Result<()> {
    let mut task = uniform(lab, KEYS, 16, 0)?;
    // Java's compiler needs a long start.
    task.start_record = task.end_record / 2;
    let mut runs = Client::ALL.map(|_| Vec::new());
    for _ in 0..3 {
        for (client, runs) in Client::ALL.into_iter().zip(&mut runs) {
            let mut task = task.clone();
            if client == Client::ParallelConsumer {
                // Each of its threads waits for the acknowledgement of its output.
                task.concurrency = 1_000;
            }
            runs.push(verified(lab, client, &task)?);
        }
    }
    print_heading(
        "Exactly-once: a plain copy, median of three runs",
        "client | records/s | CPU µs per record",
    );
    let medians = runs.map(|runs| median_by(runs, |a, b| a.cpu.total_cmp(&b.cpu)));
    for (client, median) in Client::ALL.into_iter().zip(&medians) {
        println!("| {} | {} |", client.name(), cells(median));
    }
    let [ours, streams, parallel] = medians;
    let rate = ours.rate / streams.rate.max(parallel.rate);
    let cpu = ours.cpu / streams.cpu.min(parallel.cpu);
    let rate = lab.verdict(&format!("{rate:.2}, at least 1"), rate >= 1.0);
    let cpu = lab.verdict(&format!("{cpu:.2}, at most 1/3"), cpu <= 1.0 / 3.0);
    println!("| ours / the best other | {rate} | {cpu} |");
    Ok(())
}

fn latency(lab: &Lab) -> Result<()> {
    const RECORDS: u64 = 16_000;
    print_heading(
        "Exactly-once: from an input's send to its visible output, at 1,000 records/s",
        "client | median ms | 99th percentile ms",
    );
    for client in Client::ALL {
        let (input, copies) = (new_topic(lab)?, new_topic(lab)?);
        let servers = lab.kafka.bootstrap_servers();
        let mut java = Jars::fetch_streams()?.java();
        java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error");
        java.args(["Visibility", servers, &input, &copies, &RECORDS.to_string()]);
        let mut reader = Program::start(&java, "Visibility")?;
        let task = Task {
            concurrency: 64,
            output: Some(copies),
            linger_ms: 1_000,
            ..Task::whole(servers, input, RECORDS)
        };
        client.run(&task, lab.arguments.peer_buffer)?;
        reader.close(Duration::MAX)?;
        let mut all: Vec<f64> = reader.receive()?;
        // The first half includes the start of the pipeline.
        let latencies = &mut all[RECORDS as usize / 2..];
        latencies.sort_by(f64::total_cmp);
        let [median, tail] = [0.5, 0.99].map(|fraction| percentile(latencies, fraction));
        println!("| {} | {median:.0} | {tail:.0} |", client.name());
    }
    Ok(())
}

fn memory(lab: &mut Lab) -> Result<()> {
    let backlog = uniform(lab, KEYS, 1_000, 0)?;
    lab.fill("idle", 1, vec![Key::Null], vec![b'v'])?;
    let peak = |lab: &Lab, task: Task| -> Result<f64> {
        let topic = new_topic(lab)?;
        let task = Task {
            output: Some(topic.clone()),
            ..task
        };
        let [_, end]: [Sample; 2] = Run::Timed(task).measure()?;
        lab.kafka.delete_topic(&topic)?;
        Ok(end.peak_bytes as f64 / MIB)
    };
    let one_record = Task {
        linger_ms: 1_000,
        ..Task::whole(&backlog.servers, "idle".to_owned(), 1)
    };
    let idle = peak(lab, one_record)?;
    let limit = idle + 1.1 * BUDGET_MIB;
    print_heading(
        &format!("Exactly-once: memory behind a backlog; idle RSS {idle:.1} MiB"),
        "outputs per input | peak RSS MiB | target: idle + 1.1 × budget",
    );
    for copies in [1, 50] {
        let task = Task {
            copies,
            warmup_ms: 0,
            ..backlog.clone()
        };
        let peak = peak(lab, task)?;
        let verdict = lab.verdict(&format!("{limit:.1}"), peak <= limit);
        println!("| {copies} | {peak:.1} | {verdict} |");
    }
    Ok(())
}
