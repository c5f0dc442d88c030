//! Reads the keys of an application's producer. Those that a processor's outputs use too are in [`producer_keys`].

use std::ops::RangeInclusive;
use std::time::Duration;

use consumer_config::internal::{ProducerKey, is_librdkafka, is_set, skips};
use producer_actor::{Partitioner, ProducerConfig, TransactionConfig};

use crate::config::{ConfigError, ConfigErrors};
use crate::producer_keys::{self, Writes};
use crate::{ConsumerConfig, facade};

const MAX_INT: u64 = i32::MAX as u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Plain,
    Transactional,
}

/// What the handle needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Settings {
    pub(super) mode: Mode,
    pub(super) partitioner: Partitioner,
    pub(super) api_timeout: Duration,
    pub(super) max_transaction_block: Duration,
    pub(super) record_memory: usize,
}

/// Collects the errors of all keys.
struct Reader<'a> {
    config: &'a ConsumerConfig,
    errors: ConfigErrors,
}

impl Reader<'_> {
    fn reject(&mut self, key: &'static str, reason: impl Into<String>) {
        self.errors.extend([ConfigError::Unusable {
            key,
            reason: reason.into(),
        }]);
    }

    /// A rule of [`producer_keys`] begins with its key.
    fn checked<T>(&mut self, result: Result<T, &'static str>) -> Option<T> {
        result
            .map_err(|rule| {
                let (key, reason) = rule.split_once(' ').unwrap_or((rule, ""));
                self.reject(key, reason);
            })
            .ok()
    }

    fn parsed<T>(
        &mut self,
        setting: ProducerKey,
        rule: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let (key, text) = self
            .config
            .producer_value(setting)
            .map_err(|error| self.errors.extend([error]))
            .ok()??;
        let value = parse(&text);
        if value.is_none() {
            self.reject(key, rule);
        }
        value
    }

    fn number(&mut self, setting: ProducerKey, range: RangeInclusive<u64>) -> Option<u64> {
        let rule = format!(
            "must be a whole number from {} to {}",
            range.start(),
            range.end()
        );
        self.parsed(setting, &rule, |text| {
            text.parse().ok().filter(|number| range.contains(number))
        })
    }

    fn size(&mut self, setting: ProducerKey, least: u64) -> Option<usize> {
        self.number(setting, least..=MAX_INT)
            .map(|size| size as usize)
    }
}

fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn read(config: &ConsumerConfig) -> Result<(Settings, ProducerConfig), ConfigErrors> {
    let mut reader = Reader {
        config,
        errors: ConfigErrors::default(),
    };
    let mut producer = facade::producer_config(config, Writes::Outputs);
    reader.checked(producer_keys::violation(config, Writes::Outputs).map_or(Ok(()), Err));
    producer.auto_create_topics |= !is_set(config, "allow.auto.create.topics");
    read_sizes(&mut reader, &mut producer);
    read_times(&mut reader, &mut producer);
    read_guarantees(&mut reader, &mut producer);
    let settings = Settings {
        mode: producer
            .transactions
            .as_ref()
            .map_or(Mode::Plain, |_| Mode::Transactional),
        partitioner: producer_keys::partitioner(config).unwrap_or_default(),
        api_timeout: config.default_api_timeout(),
        max_transaction_block: producer.intake.max_transaction_block(),
        record_memory: producer.intake.memory,
    };
    reader.errors.into_result((settings, producer))
}

fn read_sizes(reader: &mut Reader<'_>, producer: &mut ProducerConfig) {
    // A processor skips an invalid value, so `producer_keys` has not checked it.
    reader.size(ProducerKey::MessageMaxBytes, 1);
    producer.batch_size = reader
        .size(ProducerKey::BatchSize, 0)
        .map_or(producer.batch_size, |size| {
            size.clamp(1, producer.max_request_size)
        });
    producer.max_in_flight = reader
        .size(ProducerKey::MaxInFlight, 1)
        .unwrap_or(producer.max_in_flight);
    let memory = reader
        .number(ProducerKey::BufferKibibytes, 2..=MAX_INT)
        .map_or(reader.config.buffer_memory(), |kibibytes| kibibytes << 10);
    let memory = usize::try_from(memory).unwrap_or(usize::MAX);
    producer.max_in_flight_bytes = memory / 4;
    producer.intake.memory = memory - producer.max_in_flight_bytes;
}

fn read_times(reader: &mut Reader<'_>, producer: &mut ProducerConfig) {
    let (intake, is_librdkafka) = (&mut producer.intake, is_librdkafka(reader.config));
    // librdkafka allows fractions of a millisecond.
    let linger = reader.parsed(
        ProducerKey::Linger,
        "must be a number from 0 to 2147483647",
        |text| {
            text.parse()
                .ok()
                .filter(|millis| (0.0..=MAX_INT as f64).contains(millis))
        },
    );
    intake.linger = Duration::from_secs_f64(linger.unwrap_or(0.0) / 1e3);
    intake.max_block = reader
        .number(ProducerKey::MaxBlock, 0..=i64::MAX as u64)
        .map_or(intake.max_block, |millis| {
            Duration::from_millis(millis.min(MAX_INT))
        });
    match reader.number(
        ProducerKey::DeliveryTimeout,
        u64::from(!is_librdkafka)..=MAX_INT,
    ) {
        Some(0) => intake.deadline = None,
        Some(millis) => intake.deadline = Some(Duration::from_millis(millis)),
        None if is_librdkafka => intake.deadline = Some(Duration::from_secs(300)),
        None => {}
    }
    if let Some(deadline) = intake.deadline {
        producer.delivery_timeout = deadline;
        if deadline <= intake.linger {
            reader.reject("delivery.timeout.ms", "must exceed linger.ms");
        }
    }
}

fn read_guarantees(reader: &mut Reader<'_>, producer: &mut ProducerConfig) {
    let config = reader.config;
    let idempotence = reader.parsed(ProducerKey::Idempotence, "must be true or false", flag);
    (producer.idempotence, producer.intake.needs_idempotence) =
        (idempotence != Some(false), idempotence == Some(true));
    for (setting, rule) in [
        (
            ProducerKey::Gapless,
            "must be false; to exclude gaps, await each send or use a transaction",
        ),
        (
            ProducerKey::TwoPhaseCommit,
            "must be false; two-phase commit is not supported",
        ),
    ] {
        reader.parsed(setting, rule, |text| flag(text).filter(|is_on| !is_on));
    }
    for key in producer_keys::JAVA_PARTITIONERS
        .into_iter()
        .filter(|key| skips(config, key))
    {
        reader.reject(
            key,
            "is not supported; choose the partition with Output::partition",
        );
    }
    let Some(id) = config.transactional_id().filter(|id| !id.is_empty()) else {
        return;
    };
    if id.len() > i16::MAX as usize {
        reader.reject("transactional.id", "must have at most 32767 bytes");
    }
    if !producer.idempotence {
        reader.reject(
            "enable.idempotence",
            "must be true if transactional.id is set",
        );
    }
    let timeout = config
        .transaction_timeout_ms()
        .and_then(|_| reader.checked(producer_keys::transaction_timeout(config)));
    producer.transactions = Some(TransactionConfig::new(
        id.into(),
        timeout.unwrap_or(Duration::from_secs(60)),
    ));
}
