//! The policy for a topic that cannot be written.

/// What a processor does when the topic of an output or of a dead letter is missing, or an ACL
/// denies it. See
/// [`Processor::on_unwritable_topic`](crate::processor::Processor::on_unwritable_topic).
///
/// | | an output | a dead letter |
/// |---|---|---|
/// | [`Stop`](Self::Stop) | stops the processor | stops the processor |
/// | [`FailRecord`](Self::FailRecord) | fails its input | waits |
/// | [`Wait`](Self::Wait) | waits | waits |
///
/// A denial takes effect at once. A topic counts as missing after `default.api.timeout.ms`, because
/// a new one takes time to reach every broker; its records wait until then. A topic that clients
/// may not write, such as `__consumer_offsets`, counts as denied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum UnwritableTopic {
    /// The processor stops with an error that names the topic and the input record, which stays
    /// uncommitted.
    #[default]
    Stop,
    /// The input fails like one with an invalid output: without a retry, it becomes a dead letter,
    /// is skipped, or stops the processor. This suits topics whose names come from the data. **If a
    /// topic that all records need is deleted or denied, all of them fail.**
    FailRecord,
    /// The write is retried with backoff until the topic or the ACL appears, as for a partition
    /// without a leader. The record and those that are ordered after it wait, and all others
    /// continue. The health names the topic and the error, and
    /// [`skip`](crate::processor::ProcessorHandle::skip) or
    /// [`dead_letter`](crate::processor::ProcessorHandle::dead_letter) gives the record up.
    Wait,
}
