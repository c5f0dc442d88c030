//! A Java consumer that a test drives call by call, so that it can make the same calls as ours.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::error::Result;
use super::helper::{Helper, QUICK};

/// A Java consumer with a manual assignment of one partition. It is closed with its cluster.
#[derive(Debug)]
pub struct JavaConsumer<'a> {
    helper: &'a Helper,
    topic: String,
    number: usize,
}

impl Cluster {
    /// Starts a Java consumer of one partition, with these properties.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) if Java rejects a property.
    pub fn java_consumer(
        &self,
        topic: &str,
        partition: i32,
        properties: &[(&str, &str)],
    ) -> Result<JavaConsumer<'_>> {
        let properties = BTreeMap::from_iter(properties.iter().copied());
        let arguments = json!({"topic": topic, "partition": partition, "properties": properties});
        let number = self.helper.call("open_consumer", topic, arguments, QUICK)?;
        Ok(JavaConsumer {
            helper: &self.helper,
            topic: topic.to_owned(),
            number,
        })
    }
}

impl JavaConsumer<'_> {
    /// Polls once, and returns each record's offset and its value as text.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) with the consumer's exception.
    pub fn poll(&mut self, timeout: Duration) -> Result<Vec<(i64, String)>> {
        self.call("poll", json!({"timeout_ms": timeout.as_millis()}))
    }

    /// Calls `seek` with an offset, and no leader epoch.
    ///
    /// # Errors
    ///
    /// As [`poll`](Self::poll).
    pub fn seek(&mut self, offset: i64) -> Result<()> {
        self.call("seek", json!({"offset": offset}))
    }

    /// Requests the partition's end offset from its leader.
    ///
    /// # Errors
    ///
    /// As [`poll`](Self::poll).
    pub fn end_offset(&mut self) -> Result<i64> {
        self.call("end_offset", json!({}))
    }

    fn call<T: DeserializeOwned>(&self, command: &str, mut arguments: Value) -> Result<T> {
        arguments["consumer"] = json!(self.number);
        self.helper.call(command, &self.topic, arguments, QUICK)
    }
}
