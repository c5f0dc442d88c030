//! The Java client's assignors, which need no cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::cache::RunFolder;
use super::error::Result;
use super::helper::{Helper, LONG};
use super::jars::Jars;

/// A placeholder for the helper's bootstrap servers. The assignors open no connection.
const NO_CLUSTER: &str = "127.0.0.1:1";

/// A JVM that runs the Java client's assignors. Dropping this kills it.
#[derive(Debug)]
pub struct JavaAssignors {
    helper: Helper,
    // This is dropped after the helper, which writes its log to this folder.
    _run: RunFolder,
}

/// The input of an assignor: the topic metadata and the members' subscriptions.
#[derive(Debug, Clone, Serialize)]
pub struct AssignCase {
    /// The racks of each partition's replicas, by topic name.
    pub topics: BTreeMap<String, Vec<Vec<String>>>,
    /// The members, by member id.
    pub members: BTreeMap<String, CaseMember>,
}

/// A member of a group.
#[derive(Debug, Clone, Serialize)]
pub struct CaseMember {
    /// Its `group.instance.id`, if it is static.
    pub instance_id: Option<String>,
    /// Its serialized subscription, as sent in JoinGroup.
    pub subscription: Vec<u8>,
}

/// The Java assignor's result for one member.
#[derive(Debug, Clone, Deserialize)]
pub struct Assigned {
    /// The serialized assignment, as the group leader sends it in SyncGroup.
    pub assignment: Vec<u8>,
    /// The member's subscription, decoded and encoded again by the Java client.
    pub subscription: Vec<u8>,
}

impl JavaAssignors {
    /// Starts the JVM.
    ///
    /// # Errors
    ///
    /// The errors of [`Jars::fetch`], and [`Error::Io`](super::Error::Io).
    pub fn start() -> Result<Self> {
        let jars = Jars::fetch()?;
        let run = RunFolder::create()?;
        let helper = Helper::start(&jars, NO_CLUSTER, &run.path().join("helper.log"))?;
        Ok(Self { helper, _run: run })
    }

    /// Runs an assignor, named as in `partition.assignment.strategy`, on each case. Returns per
    /// case either the members' assignments or the assignor's exception; the sticky assignors throw
    /// on inconsistent ownership claims.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) with the class of the Java exception.
    pub fn assign(
        &self,
        assignor: &str,
        cases: &[AssignCase],
    ) -> Result<Vec<Result<BTreeMap<String, Assigned>, String>>> {
        let arguments = json!({"assignor": assignor, "cases": cases});
        self.helper.call("assign", assignor, arguments, LONG)
    }
}
