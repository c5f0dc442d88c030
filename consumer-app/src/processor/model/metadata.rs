//! The policy for full commit metadata.

/// What a partition does when it has more unfinished records than a commit's metadata can list. See
/// [`Processor::on_full_commit_metadata`](crate::processor::Processor::on_full_commit_metadata).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FullMetadata {
    /// It continues. After a restart or a rebalance, the next owner repeats the finished records
    /// that the commit could not list.
    #[default]
    Continue,
    /// It takes no further records until some have finished, so that every commit lists all
    /// finished ones. A partition then holds 1,000 to 1,500 unfinished records per 4,096 bytes of
    /// metadata, including those that wait for their key or for a batch.
    Wait,
}
