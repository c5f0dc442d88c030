//! Faults that tests inject into the state machine, to show that the interleaving explorer in the
//! tests of `fetch-actor` detects them. They are compiled only with the feature `mutants`, which
//! only tests enable.

/// A fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mutant {
    /// Injected fault: a granted request does not take custody of its partitions (I1).
    NoCustody,
    /// Injected fault: lane 1 sends a request that omits a partition whose credit is used up,
    /// instead of waiting (I5).
    LeavesOutAtCredit,
    /// Injected fault: an oversized response is never allowed to exceed the budget.
    NoOverdraw,
    /// Injected fault: a response may exceed the budget only if no other request is in flight, so
    /// two oversized responses wait for each other.
    OverdrawWaitsForReservations,
    /// Injected fault: after a pause, the machine does not check whether an idle lane can now be
    /// granted a request (I8).
    PauseLooksNotAgain,
    /// Injected fault: after the reader has taken records of a partition that was at its prefetch
    /// limit, the machine does not check whether an idle lane can now be granted a request.
    LeaseLooksNotAgain,
    /// Injected fault: after memory was freed, the machine does not check whether an idle lane can
    /// now be granted a request.
    ReleaseLooksNotAgain,
    /// Injected fault: after a seek, the machine does not check whether an idle lane can now be
    /// granted a request.
    SeekLooksNotAgain,
    /// Injected fault: lane 2 does not fetch a resumed partition at once.
    ResumeIsNoEvent,
    /// Injected fault: after an empty response, lane 2 stops polling for a partition, which then
    /// waits until lane 1's long poll ends.
    LeavesToLongPoll,
    /// Injected fault: while lane 1 is in a long poll that exceeds `fetch.max.wait.ms`, lane 2 does
    /// not keep polling for the partitions that are missing from that long poll.
    NobodyStandsIn,
    /// Injected fault: a response is accepted if its requested offset equals the fetch position,
    /// even if its fetch epoch is stale (I3).
    JudgesByOffset,
    /// Injected fault: a seek does not raise the partition's epochs, so responses to earlier
    /// requests are still accepted (I3).
    SeekKeepsEpoch,
    /// Injected fault: a committed offset is applied although the application has called seek since
    /// the lookup began (I3).
    CommittedAfterSeek,
    /// Injected fault: a leader change does not invalidate the request in flight (I3).
    MoveKeepsEpoch,
    /// Injected fault: the reader is notified of only the first seek, pause or assignment change
    /// after each take (I6).
    TellsOfOneChange,
    /// Injected fault: the buffer discards the undelivered records that the reader hands back after
    /// a pause (I6).
    DropsWhatIsGivenBack,
    /// Injected fault: records of paused partitions are not evicted for a response that waits for
    /// memory.
    PausedDataStays,
    /// Injected fault: a request whose response was discarded never ends, so it keeps custody of
    /// its partitions (I4).
    DiscardKeepsTicket,
    /// Injected fault: the buffer lets the reader store a take in shared memory without waking the
    /// actor, although records are ready. The take then waits needlessly (I8).
    TakesWaitThoughReady,
    /// Injected fault: the buffer lets the reader store a take in shared memory without waking the
    /// actor, although a request waits for memory. The buffer then does not learn that the reader
    /// has finished its records, and the request keeps waiting (I8).
    TakesWaitThoughMemoryIsShort,
}
