//! Kinds that serve one key.

use super::{Kind, ListOf, OneOf, ParseFailure};
use crate::bootstrap::{BootstrapServers, HostPort};
use crate::choice::{Assignor, Choice, SecurityProtocol};
use crate::feature::Feature;
use crate::offset_reset::OffsetReset;

const NOT_YET: &str = " (not supported yet)";

/// `partition.assignment.strategy`: the assignors' own names, or the Java classes of them.
pub(crate) struct Assignors;

impl Assignors {
    const CLASSES: [(&'static str, Assignor); 4] = [
        (
            "org.apache.kafka.clients.consumer.RangeAssignor",
            Assignor::Range,
        ),
        (
            "org.apache.kafka.clients.consumer.RoundRobinAssignor",
            Assignor::RoundRobin,
        ),
        (
            "org.apache.kafka.clients.consumer.StickyAssignor",
            Assignor::Sticky,
        ),
        (
            "org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
            Assignor::CooperativeSticky,
        ),
    ];
}

impl Kind for Assignors {
    type Value = Vec<Assignor>;

    fn type_name(&self) -> &'static str {
        "list"
    }

    fn allowed(&self) -> String {
        let names = OneOf::<Assignor>::exactly().allowed();
        format!("one or more of {names}, or their Java classes, no duplicates")
    }

    fn parse(&self, text: &str) -> Result<Self::Value, ParseFailure> {
        let mut assignors = Vec::new();
        for item in text.split(',').map(str::trim) {
            let of_class = Self::CLASSES
                .iter()
                .find(|(class, _)| *class == item)
                .map(|(_, assignor)| *assignor);
            let assignor = of_class.map_or_else(|| OneOf::exactly().parse(item), Ok)?;
            if assignors.contains(&assignor) {
                return Err(Some(format!("{assignor} is listed twice")));
            }
            assignors.push(assignor);
        }
        Ok(assignors)
    }

    fn write(&self, value: &Self::Value) -> Option<String> {
        ListOf(OneOf::exactly()).write(value)
    }
}

/// `auto.offset.reset`.
pub(crate) struct Reset;

impl Kind for Reset {
    type Value = OffsetReset;

    fn type_name(&self) -> &'static str {
        "string"
    }

    fn allowed(&self) -> String {
        "latest, earliest, none, by_duration:PnDTnHnMn.nS; librdkafka's largest, end, smallest, beginning, error".to_owned()
    }

    fn parse(&self, text: &str) -> Result<OffsetReset, ParseFailure> {
        OffsetReset::parse(text).ok_or(None)
    }

    fn write(&self, value: &OffsetReset) -> Option<String> {
        Some(value.to_string())
    }
}

/// `security.protocol`.
pub(crate) struct Protocol;

impl Kind for Protocol {
    type Value = SecurityProtocol;

    fn type_name(&self) -> &'static str {
        "string"
    }

    fn allowed(&self) -> String {
        let described = SecurityProtocol::ALL.iter().map(|protocol| {
            let is_built = protocol.features().all(Feature::is_built);
            format!("{protocol}{}", if is_built { "" } else { NOT_YET })
        });
        described.collect::<Vec<_>>().join(", ")
    }

    fn parse(&self, text: &str) -> Result<SecurityProtocol, ParseFailure> {
        OneOf::in_any_case().parse(text)
    }

    fn write(&self, value: &SecurityProtocol) -> Option<String> {
        OneOf::in_any_case().write(value)
    }
}

/// `bootstrap.servers`.
pub(crate) struct Servers;

impl Kind for Servers {
    type Value = BootstrapServers;

    fn type_name(&self) -> &'static str {
        "list"
    }

    fn allowed(&self) -> String {
        "host:port or [IPv6 address]:port, comma-separated".to_owned()
    }

    fn parse(&self, text: &str) -> Result<BootstrapServers, ParseFailure> {
        BootstrapServers::parse(text).map_err(Some)
    }

    fn write(&self, value: &BootstrapServers) -> Option<String> {
        value
            .iter()
            .next()
            .map(|_first: &HostPort| value.to_string())
    }
}
