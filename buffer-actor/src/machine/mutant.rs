//! Faults that tests inject into the machine, to show that the explorer of `fetch-actor` finds them. They are compiled
//! only with the feature `mutants`, which only tests enable.

/// A fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mutant {
    /// A grant takes no custody (I1).
    NoCustody,
    /// A session partition at its credit is left out of lane 1's request (I5).
    LeavesOutAtCredit,
    /// No response may overdraw the budget.
    NoOverdraw,
    /// A response may overdraw the budget only if no other request has a reservation.
    OverdrawWaitsForReservations,
    /// A pause does not re-examine the standing reservations (I8).
    PauseLooksNotAgain,
    /// A lease that brings a partition below its credit does not re-examine the standing reservations.
    LeaseLooksNotAgain,
    /// A release of memory does not re-examine the standing reservations.
    ReleaseLooksNotAgain,
    /// A seek does not re-examine the standing reservations.
    SeekLooksNotAgain,
    /// A resume does not make lane 2 fetch the partition at once.
    ResumeIsNoEvent,
    /// After an empty response, lane 2 leaves a partition to lane 1, however long lane 1's poll lasts.
    LeavesToLongPoll,
    /// Lane 2 does not substitute for lane 1 during an extended long poll.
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
    /// A take may wait in the take slot although records are ready (I8).
    TakesWaitThoughReady,
    /// A take may wait in the take slot although a request needs the memory of the reader's leases (I8).
    TakesWaitThoughMemoryIsShort,
}
