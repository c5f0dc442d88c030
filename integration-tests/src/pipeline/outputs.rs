//! Compares a pipeline's outputs with its inputs, both as the Java consumer reads them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};

use super::{DEAD_LETTERS, OUTPUTS, is_poison, outputs_of};
use crate::kafka::{Cluster, Codec, ConsumeSpec, ExplicitRecord, Isolation};

/// The key of each input, by partition and offset.
type Inputs = BTreeMap<(i32, i64), String>;
/// The input partition, input offset and index of each key's outputs, in order.
type Sequences<'a> = BTreeMap<&'a str, Vec<(i32, i64, i64)>>;

/// Requires each output and dead letter once, the outputs in key order and in Java's partition, and
/// at least one aborted output.
///
/// # Errors
/// The first rule that is broken.
pub fn check_outputs(kafka: &Cluster, input_topic: &str) -> Result<()> {
    let inputs = kafka.java_texts(input_topic)?.into_iter();
    let inputs: Inputs = inputs
        .map(|input| ((input.partition, input.offset), input.key))
        .collect();
    let (mut attempts, mut committed, mut written) = (BTreeMap::new(), 0, 0);
    for topic in OUTPUTS {
        let outputs = kafka.java_texts(read_committed(topic))?;
        let expected = expected(&inputs, topic);
        let partitions = java_partitions(kafka, topic, inputs.values())?;
        let mut found = Sequences::new();
        for output in &outputs {
            let fields: Vec<_> = output.value.split(' ').collect();
            let [partition, offset, index, attempt] = fields[..] else {
                bail!("{topic}: a malformed output: {output:?}");
            };
            let (partition, offset) = (partition.parse()?, offset.parse()?);
            found
                .entry(&output.key)
                .or_default()
                .push((partition, offset, index.parse()?));
            let first = attempts
                .entry((partition, offset))
                .or_insert_with(|| attempt.to_owned());
            ensure!(
                first == attempt,
                "{topic}: {output:?} follows an output of attempt {first}"
            );
            let java = partitions.get(output.key.as_str());
            ensure!(
                java == Some(&output.partition),
                "{topic}: Java chooses {java:?} for {output:?}"
            );
        }
        for key in partitions.keys() {
            let (found, expected) = (found.get(key), expected.get(key));
            ensure!(
                found == expected,
                "{topic}, key {key}: found {found:?}, expected {expected:?}"
            );
        }
        committed += outputs.len() as u64;
        written += kafka.java_consume(topic)?.total.records;
    }
    let letters = check_dead_letters(kafka, &inputs)?;
    ensure!(written > committed, "no fault has aborted an output");
    println!(
        "{committed} outputs and {letters} dead letters, each once; {} aborted outputs",
        written - committed
    );
    Ok(())
}

fn read_committed(topic: &str) -> ConsumeSpec {
    ConsumeSpec {
        isolation: Isolation::ReadCommitted,
        ..ConsumeSpec::new(topic)
    }
}

fn expected<'a>(inputs: &'a Inputs, topic: &str) -> Sequences<'a> {
    let mut sequences = Sequences::new();
    for (&(partition, offset), key) in inputs {
        for (index, _) in outputs_of(offset).filter(|(_, to)| *to == topic) {
            sequences
                .entry(key)
                .or_default()
                .push((partition, offset, index));
        }
    }
    sequences
}

/// Returns the partition to which Java's producer sends each key, in a topic with as many
/// partitions as `topic`.
fn java_partitions<'a>(
    kafka: &Cluster,
    topic: &str,
    keys: impl Iterator<Item = &'a String>,
) -> Result<BTreeMap<&'a str, i32>> {
    let keys: BTreeSet<&str> = keys.map(String::as_str).collect();
    let twin = format!("{topic}-of-java");
    kafka.create_topic(&twin, kafka.end_offsets(topic)?.len().try_into()?, 1, &[])?;
    let records = keys.iter().map(|&key| ExplicitRecord {
        key: Some(key.into()),
        ..ExplicitRecord::default()
    });
    let places = kafka.produce_records(&twin, Codec::None, &records.collect::<Vec<_>>())?;
    Ok(keys
        .into_iter()
        .zip(places.iter().map(|place| place.partition))
        .collect())
}

/// Requires one dead letter for each poison record, and returns their number.
fn check_dead_letters(kafka: &Cluster, inputs: &Inputs) -> Result<usize> {
    let mut found: Vec<(i32, i64)> = Vec::new();
    for letter in kafka.java_records(read_committed(DEAD_LETTERS))? {
        let header = |name: &str| -> Result<&str> {
            let header = letter.headers.iter().find(|(key, _)| key == name);
            let value = header.and_then(|(_, value)| value.as_deref());
            Ok(std::str::from_utf8(value.context("a header is missing")?)?)
        };
        found.push((
            header("__dlq.errors.partition")?.parse()?,
            header("__dlq.errors.offset")?.parse()?,
        ));
    }
    found.sort_unstable();
    let poison = inputs
        .keys()
        .copied()
        .filter(|&(_, offset)| is_poison(offset));
    let poison: Vec<_> = poison.collect();
    ensure!(
        found == poison,
        "dead letters: found {found:?}, expected {poison:?}"
    );
    Ok(found.len())
}
