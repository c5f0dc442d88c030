//! Faults that tests inject into the state machine, to show that the interleaving explorer in the tests of
//! `fetch-actor` detects them. They are compiled only with the feature `mutants`, which only tests enable.

/// A fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mutant {
    /// Injected fault: a granted request does not take custody of its partitions (I1).
    NoCustody,
    /// Injected fault: lane 1 sends a request that omits a partition whose credit is used up, instead of waiting (I5).
    LeavesOutAtCredit,
    /// Injected fault: an oversized response is never allowed to exceed the budget.
    NoOverdraw,
    /// A response may overdraw the budget only if no other request has a reservation.
    OverdrawWaitsForReservations,
    /// Injected fault: after a pause, the waiting reservations are not checked for a possible grant (I8).
    PauseLooksNotAgain,
    /// Injected fault: after a lease has freed a partition's credit, the waiting reservations are not checked for a
    /// possible grant.
    LeaseLooksNotAgain,
    /// Injected fault: after a release of memory, the waiting reservations are not checked for a possible grant.
    ReleaseLooksNotAgain,
    /// Injected fault: after a seek, the waiting reservations are not checked for a possible grant.
    SeekLooksNotAgain,
    /// A resume does not make lane 2 fetch the partition at once.
    ResumeIsNoEvent,
    /// Injected fault: after an empty response, lane 2 stops polling for a partition, which then waits until lane 1's
    /// long poll ends.
    LeavesToLongPoll,
    /// Injected fault: lane 2 does not poll for the remaining partitions while lane 1 is in a poll longer than
    /// `fetch.max.wait.ms`.
    NobodyStandsIn,
    /// A response is matched by its requested offset instead of its epoch (I3).
    JudgesByOffset,
    /// A seek begins no new epoch (I3).
    SeekKeepsEpoch,
    /// A committed offset is applied although the application has called seek since the lookup (I3).
    CommittedAfterSeek,
    /// A leader change does not invalidate the request in flight (I3).
    MoveKeepsEpoch,
    /// The reader is notified of only the first change after each take (I6).
    TellsOfOneChange,
    /// Unread records that the reader returns are dropped (I6).
    DropsWhatIsGivenBack,
    /// Records of paused partitions are not evicted for a response that waits for memory.
    PausedDataStays,
    /// A discarded response leaves its ticket live (I4).
    DiscardKeepsTicket,
    /// Injected fault: the reader may leave a take in the `TakeSlot`, without waking the buffer, although records are
    /// ready (I8).
    TakesWaitThoughReady,
    /// Injected fault: the reader may leave a take in the `TakeSlot`, without waking the buffer, although a request
    /// waits for the memory of the leases that this take would end (I8).
    TakesWaitThoughMemoryIsShort,
}
