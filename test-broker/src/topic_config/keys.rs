//! Kafka 4.4's topic configs, with their defaults and valid values.

use self::Values::{Boolean, GzipLevel, Int, Long, Ratio, Replicas, Word, Words};

const NO_LIMIT: &str = "9223372036854775807";

/// Unlike in Kafka, `segment.bytes` has no minimum, so that a test needs no large batch.
#[rustfmt::skip]
pub(crate) const KEYS: [Key; 37] = [
    key("cleanup.policy", "delete", Words(&["compact", "delete"])),
    key("compression.gzip.level", "-1", GzipLevel),
    key("compression.lz4.level", "9", Int(1, 17)),
    key("compression.type", "producer", Word(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])),
    key("compression.zstd.level", "3", Int(-131_072, 22)),
    key("delete.retention.ms", "86400000", Long(0)),
    key("errors.deadletterqueue.group.enable", "false", Boolean),
    key("file.delete.delay.ms", "60000", Long(0)),
    key("flush.messages", NO_LIMIT, Long(1)),
    key("flush.ms", NO_LIMIT, Long(0)),
    key("follower.replication.throttled.replicas", "", Replicas),
    key("index.interval.bytes", "4096", Int(0, i32::MAX)),
    key("leader.replication.throttled.replicas", "", Replicas),
    key("local.retention.bytes", "-2", Long(-2)),
    key("local.retention.ms", "-2", Long(-2)),
    key("max.compaction.lag.ms", NO_LIMIT, Long(1)),
    key("max.decompressed.message.bytes", "2147483639", Int(1, 2_147_483_639)),
    key("max.message.bytes", "1048588", Int(0, i32::MAX)),
    key("message.timestamp.after.max.ms", "3600000", Long(0)),
    key("message.timestamp.before.max.ms", NO_LIMIT, Long(0)),
    key("message.timestamp.type", "CreateTime", Word(&["CreateTime", "LogAppendTime"])),
    key("min.cleanable.dirty.ratio", "0.5", Ratio),
    key("min.compaction.lag.ms", "0", Long(0)),
    key("min.insync.replicas", "1", Int(1, i32::MAX)),
    key("preallocate", "false", Boolean),
    key("remote.copy.lag.bytes", "-1", Long(-1)),
    key("remote.copy.lag.ms", "0", Long(-1)),
    key("remote.log.copy.disable", "false", Boolean),
    key("remote.log.delete.on.disable", "false", Boolean),
    key("remote.storage.enable", "false", Boolean),
    key("retention.bytes", "-1", Long(i64::MIN)),
    key("retention.ms", "604800000", Long(-1)),
    key("segment.bytes", "1073741824", Int(0, i32::MAX)),
    key("segment.index.bytes", "10485760", Int(4, i32::MAX)),
    key("segment.jitter.ms", "0", Long(0)),
    key("segment.ms", "604800000", Long(1)),
    key("unclean.leader.election.enable", "false", Boolean),
];

#[derive(Debug)]
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) default: &'static str,
    values: Values,
}

#[derive(Clone, Copy, Debug)]
enum Values {
    Boolean,
    /// A 32-bit number between these bounds.
    Int(i32, i32),
    /// A 64-bit number with this minimum.
    Long(i64),
    GzipLevel,
    Ratio,
    Word(&'static [&'static str]),
    /// A list of these words.
    Words(&'static [&'static str]),
    /// `*`, or a list of `partition:broker`.
    Replicas,
}

const fn key(name: &'static str, default: &'static str, values: Values) -> Key {
    Key {
        name,
        default,
        values,
    }
}

pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    let items = (!list.is_empty()).then(|| list.split(',').map(str::trim));
    items.into_iter().flatten()
}

impl Key {
    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.name == name)
    }

    /// The code of the type in DescribeConfigs.
    pub(crate) const fn type_code(&self) -> i8 {
        match self.values {
            Boolean => 1,
            Word(_) => 2,
            Int(..) | GzipLevel => 3,
            Long(_) => 5,
            Ratio => 6,
            Words(_) | Replicas => 7,
        }
    }

    pub(crate) const fn is_list(&self) -> bool {
        matches!(self.values, Words(_) | Replicas)
    }

    /// Returns the value as Kafka reports it, or else what is allowed.
    pub(super) fn parse(&self, value: &str) -> Result<String, String> {
        let value = value.trim();
        let number = |is_valid: &dyn Fn(i64) -> bool| {
            let number = value.parse().ok().filter(|number| is_valid(*number));
            number.map(|number| number.to_string())
        };
        let list = |is_valid: &dyn Fn(&str) -> bool| {
            (items(value).all(is_valid)).then(|| Vec::from_iter(items(value)).join(","))
        };
        match self.values {
            Boolean => (value.to_ascii_lowercase().parse::<bool>().ok())
                .map(|flag| flag.to_string())
                .ok_or_else(|| "true or false".to_owned()),
            Int(min, max) => number(&|number| (min.into()..=max.into()).contains(&number))
                .ok_or_else(|| format!("a number from {min} to {max}")),
            Long(min) => {
                number(&|number| number >= min).ok_or_else(|| format!("a number, at least {min}"))
            }
            GzipLevel => number(&|level| matches!(level, -1 | 1..=9))
                .ok_or_else(|| "a number from 1 to 9, or -1".to_owned()),
            Ratio => (value.parse::<f64>().ok())
                .filter(|ratio| (0.0..=1.0).contains(ratio))
                .map(|ratio| format!("{ratio:?}"))
                .ok_or_else(|| "a number from 0 to 1".to_owned()),
            Word(words) => (words.contains(&value).then(|| value.to_owned()))
                .ok_or_else(|| format!("one of {}", words.join(", "))),
            Words(words) => list(&|item| words.contains(&item))
                .ok_or_else(|| format!("a list of {}", words.join(", "))),
            Replicas => list(&|item| value == "*" || is_replica(item))
                .ok_or_else(|| "*, or a list of partition:broker".to_owned()),
        }
    }
}

fn is_replica(item: &str) -> bool {
    let ids = item.split_once(':');
    ids.is_some_and(|ids| [ids.0, ids.1].iter().all(|id| id.parse::<u32>().is_ok()))
}
