//! A Java producer that continues after errors, to show how Java classifies them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::cluster::Cluster;
use super::error::Result;
use super::helper::LONG;

/// Records that a producer writes in rounds. Their keys are empty.
#[derive(Clone, Debug, Serialize)]
pub struct Rounds {
    /// The topic.
    pub topic: String,
    /// The partition and the value of each record, by round.
    pub rounds: Vec<Vec<(i32, String)>>,
    /// The producer's properties.
    pub properties: BTreeMap<String, String>,
}

/// How a transaction has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// The commit has succeeded.
    Committed,
    /// The transaction has failed, and its abort has succeeded.
    Aborted,
    /// The producer cannot continue.
    Fatal,
}

/// # Producing through errors
impl Cluster {
    /// Sends the records, with a flush after each round. Returns each record's offset, or `None` if
    /// it has failed.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) if Java rejects a property.
    pub fn java_send(&self, rounds: &Rounds) -> Result<Vec<Option<i64>>> {
        self.helper.call("send", &rounds.topic, json!(rounds), LONG)
    }

    /// Writes each round in a transaction, and stops at a fatal error. Transaction `n` also commits
    /// offset 1 for partition `n` of `input`, in the group with the name of the output topic.
    ///
    /// # Errors
    ///
    /// As [`java_send`](Self::java_send).
    pub fn java_transact(&self, rounds: &Rounds, input: &str) -> Result<Vec<Ending>> {
        let mut arguments = json!(rounds);
        arguments["input"] = json!(input);
        self.helper.call("transact", &rounds.topic, arguments, LONG)
    }
}
