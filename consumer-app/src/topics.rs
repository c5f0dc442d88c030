//! The topics of a cluster, as its brokers list them.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use metadata_actor::{ListTopics, TopicInfo};

use crate::consumer::ConsumerHandle;
use crate::error::{Error, Result};

impl ConsumerHandle {
    /// Requests all topics that the client may describe, within `default.api.timeout.ms`; Java's `listTopics`. Not cached.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub fn list_topics(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<Arc<str>, TopicInfo>>> + Send + 'static + use<> {
        let status = self.ports.status.clone();
        let asked = self.ports.metadata.send(ListTopics);
        async move {
            let listed = asked.await.map_err(|_| status.gone())?;
            listed.map_err(|source| {
                source.map_or_else(|| status.gone(), |source| Error::Unreachable { source })
            })
        }
    }
}
