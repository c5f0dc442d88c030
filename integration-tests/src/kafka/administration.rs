//! Single calls of Java's admin client, and ACLs.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::error::Result;
use super::helper::QUICK;

/// # Java's admin client
impl Cluster {
    /// Makes the call that Java's `Admin` names so, for a topic or a group.
    /// `java/Administration.java` has the calls and the formats of their results. A rejection is
    /// the result `{"error": NAME}`.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) for an unknown call.
    pub fn java_admin(&self, call: &str, name: &str, settings: &[(&str, &str)]) -> Result<Value> {
        let settings = BTreeMap::from_iter(settings.iter().copied());
        let arguments = json!({"call": call, "name": name, "settings": settings});
        self.helper.call("admin", name, arguments, QUICK)
    }

    /// Denies one operation, such as `DELETE`, on a `TOPIC`, a `GROUP` or the `CLUSTER`, and allows
    /// the others.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) if the cluster has no authorizer.
    pub fn deny(&self, resource_type: &str, name: &str, operation: &str) -> Result<()> {
        let arguments = json!({"type": resource_type, "name": name, "operation": operation});
        self.helper.call("deny", name, arguments, QUICK)
    }
}
