//! The results of acknowledgements, by partition.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::{AcknowledgeError, Acknowledged};
use crate::TopicPartition;
use crate::error::unconfirmed::Unconfirmed;

/// For each partition with acknowledgements since the previous commit, `Ok` or the first failure.
/// It dereferences to that map.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
#[must_use = "acknowledgements can fail per partition; call `into_result` or inspect the map"]
pub struct CommitResults(BTreeMap<TopicPartition, Result<(), AcknowledgeError>>);

impl CommitResults {
    pub(super) fn add(
        &mut self,
        Acknowledged {
            partition, result, ..
        }: Acknowledged,
    ) {
        let known = self.0.entry(partition).or_insert(Ok(()));
        if known.is_ok() {
            *known = result;
        }
    }

    /// Succeeds if the brokers confirmed every acknowledgement.
    ///
    /// # Errors
    /// The first partition with a failure.
    pub fn into_result(self) -> Result<(), Unconfirmed> {
        self.0.into_iter().try_for_each(|(partition, result)| {
            result.map_err(|cause| Unconfirmed { partition, cause })
        })
    }
}

impl Deref for CommitResults {
    type Target = BTreeMap<TopicPartition, Result<(), AcknowledgeError>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
