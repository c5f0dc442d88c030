//! Attributes the outcome of a transaction to records, to partitions or to its size.
//!
//! A *selection* has the records that one partition contributes to a transaction. Outputs are
//! *accepted* if brokers took them in a transaction that another record's rejection then aborted. A
//! record that has timed out alone *rests* before its next transaction, so that the other records
//! get time too.

use std::time::{Duration, Instant};

use actor_kit::{Backoff, earlier};
use kafka_types::{ErrorCode, TopicPartition};
use producer_actor::{AbortCause, ProduceError, TransactionError, TransientCause, WriteReport};

use super::{Cutoff, Scope, TransactionPlanner};
use crate::scheduler::Selection;
use crate::segments::Receipt;

/// For how long transactions omit a partition whose topic the coordinator does not know, so that
/// the others can commit.
const UNKNOWN_TOPIC_BACKOFF: Duration = Duration::from_secs(5);

/// A record fails when it has timed out alone this often.
const MAX_TIMEOUTS: u8 = 3;

/// Replaces [`MAX_TIMEOUTS`] under a quota, which other clients may have used up for a while.
const MAX_THROTTLED_TIMEOUTS: u8 = 5;

/// A record counts as alone if the others have at most one part in this many of the transaction's
/// bytes.
const COMPANY: u64 = 16;

/// After a search for rejections that left outputs unwritten, the size limit keeps at least one
/// part in this many of the written bytes.
const LEAST_SEARCH_PARTS: u64 = 16;

const BACKOFF: Backoff = Backoff {
    base: Duration::from_millis(20),
    max: Duration::from_secs(1),
};

/// How a transaction has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// The transaction has committed, or had nothing to commit.
    Committed,
    /// The transaction could not finish within its timeout.
    TimedOut,
    /// The group coordinator has rejected the membership.
    Fenced,
    /// The group coordinator does not know the topics of these input partitions, or denies them.
    UnknownInputs(Vec<TopicPartition>),
    /// Any other abort. The [`WriteReport`] has the rejected records and the unavailable
    /// partitions.
    Aborted,
}

impl Ending {
    /// Classifies a transaction's error, if it has one.
    pub fn of(error: Option<&TransactionError>) -> Self {
        match error {
            None => Self::Committed,
            Some(TransactionError::Aborted(AbortCause::Transient(
                TransientCause::TimedOut { .. } | TransientCause::Throttled { .. },
            ))) => Self::TimedOut,
            Some(TransactionError::Aborted(AbortCause::Membership(_))) => Self::Fenced,
            Some(TransactionError::Aborted(AbortCause::Offsets(codes))) => {
                let gone = codes.iter().filter(|(_, code)| {
                    matches!(
                        **code,
                        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID
                    )
                });
                Self::UnknownInputs(gone.map(|(partition, _)| partition.clone()).collect())
            }
            Some(_) => Self::Aborted,
        }
    }
}

/// When the next transaction should begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NextTransaction {
    /// The transaction has left nothing to commit but the [held](TransactionPlanner::held) records,
    /// whose retry is due at this time.
    Complete(Option<Instant>),
    /// At once: the transaction has left records out, or was aborted for a cause that the next one
    /// omits.
    Now,
    /// At this time, and no earlier.
    Backoff(Instant),
}

/// What follows from a transaction.
#[derive(Debug)]
#[non_exhaustive]
pub struct Conclusion {
    /// When the next transaction begins.
    pub next: NextTransaction,
    /// The records whose outputs cannot be written, in the order of the transaction.
    pub rejections: Vec<Rejection>,
}

/// A record to pass to [`Scheduler::reject`](crate::Scheduler::reject).
#[derive(Debug)]
#[non_exhaustive]
pub struct Rejection {
    /// The index of the record's selection.
    pub selection: usize,
    /// The record.
    pub receipt: Receipt,
    /// Why the record fails.
    pub cause: RejectionCause,
}

/// Why the outputs of a record cannot be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RejectionCause {
    /// One of the outputs is invalid.
    #[error(transparent)]
    Output(ProduceError),
    /// The outputs take longer than the timeout, even in a transaction of their own.
    #[error(
        "its {outputs} outputs of {bytes} bytes were not written within {} ms (transaction.timeout.ms) in {attempts} transactions \
         of their own; raise that timeout{}, or return fewer outputs",
        timeout.as_millis(),
        if *is_throttled { " or the quota that throttles Produce" } else { "" }
    )]
    #[non_exhaustive]
    TooSlow {
        /// The number of outputs.
        outputs: usize,
        /// The size of the outputs.
        bytes: usize,
        /// The transaction timeout.
        timeout: Duration,
        /// The transactions that had no other record.
        attempts: u8,
        /// Whether a broker throttled the last of those transactions.
        is_throttled: bool,
    },
}

/// How far the writes of an aborted transaction have come, in the bytes that its records count.
#[derive(Debug, Default)]
struct WriteProgress {
    /// The bytes of all records, each in proportion to its outputs that got a result.
    written: u64,
    /// The bytes of each partition's records before its first unwritten output.
    leading: u64,
    rejections: Vec<Rejection>,
}

impl TransactionPlanner {
    /// Ends a transaction that wrote the outputs of `selections` in this order. The caller then
    /// passes them back to the scheduler.
    pub fn end<T>(
        &mut self,
        selections: &mut [&mut Selection<T>],
        ending: &Ending,
        report: &WriteReport,
        now: Instant,
    ) -> Conclusion {
        let bytes = selections.iter().map(|selection| selection.bytes()).sum();
        let progress = match ending {
            Ending::Committed => WriteProgress::default(),
            _ => attribute(selections, report),
        };
        let mut rejections = progress.rejections;
        // An abort is corrected if the next transaction leaves out its cause.
        let mut is_corrected = self.outages.end(report, now);
        self.size.note_throttle(report, now);
        if self.draft.records == 0 {
            // No other record uses the time.
            self.rest_until = self.rest_until.min(now);
        }
        let accepted_before = std::mem::take(&mut self.accepted);
        // Only a transaction that the size limit has cut short, and nothing else, tests that limit.
        let is_filled =
            self.draft.cutoff == Some(Cutoff::SizeLimit) && self.draft.scope == Scope::All;
        match ending {
            // The rejected records leave, and the next transaction commits the accepted ones.
            _ if !rejections.is_empty() => {
                self.accepted = count_accepted(selections);
                is_corrected = true;
                for rejection in &rejections {
                    let partition = selections[rejection.selection].owner.partition;
                    self.failed_partitions
                        .add(partition, accepted_before > 0, now);
                }
                // The producer limits the time in which it searches for rejected outputs. Outputs
                // beyond that limit would be written needlessly, again and again.
                if !report.unwritten.is_empty() && report.requests > 0 {
                    self.size
                        .lower_to(progress.leading.max(progress.written / LEAST_SEARCH_PARTS));
                } else if report.unwritten.is_empty() && is_filled {
                    self.size.searched(report);
                }
            }
            Ending::Committed if is_filled => self.size.filled(bytes, report, now),
            // Accepted records can remain, because the later records of a partition wait until its
            // rejected ones have been given up. They keep their precedence while each commit takes
            // some.
            Ending::Committed if accepted_before > 0 => {
                let committed = count_accepted(selections);
                if committed > 0 {
                    self.accepted = accepted_before.saturating_sub(committed);
                }
            }
            Ending::TimedOut => {
                self.size.timed_out(bytes, progress.written, report);
                self.has_timed_out = report.throttle_time.is_zero();
                rejections.extend(self.blame_lone_record(selections, bytes, report, now));
            }
            Ending::Fenced => self.fenced_at = Some(now),
            Ending::UnknownInputs(gone) => {
                let until = now + UNKNOWN_TOPIC_BACKOFF;
                self.omitted_until
                    .extend(gone.iter().map(|gone| (gone.clone(), until)));
                is_corrected |= !gone.is_empty();
            }
            Ending::Committed | Ending::Aborted => {}
        }
        let next = self.next(*ending == Ending::Committed, is_corrected, now);
        Conclusion { next, rejections }
    }

    /// When the next transaction begins. `is_corrected` says that it leaves out the cause of this
    /// one's abort, and so needs no backoff.
    fn next(&mut self, is_committed: bool, is_corrected: bool, now: Instant) -> NextTransaction {
        if !is_committed && !is_corrected {
            let delay = BACKOFF.delay(self.failures, self.jitter.next());
            self.failures = self.failures.saturating_add(1);
            return NextTransaction::Backoff(now + delay);
        }
        self.failures = 0;
        // After an abort, a cutoff or a transaction of accepted outputs, further records may be
        // ready.
        if !is_committed || self.draft.cutoff.is_some() || self.draft.scope == Scope::Accepted {
            return NextTransaction::Now;
        }
        let rest_end = self.draft.is_resting.then_some(self.rest_until);
        NextTransaction::Complete(earlier(rest_end, self.outages.next_retry()))
    }

    /// Counts a timeout against the record that has nearly all `bytes` of the transaction, if the
    /// brokers were taking its outputs without an error. From then on, that record gets a
    /// transaction of its own. Returns its rejection once it has timed out too often.
    fn blame_lone_record<T>(
        &mut self,
        selections: &mut [&mut Selection<T>],
        bytes: u64,
        report: &WriteReport,
        now: Instant,
    ) -> Option<Rejection> {
        // The record is at fault only if its writes took the time. If they all succeeded, they must
        // have needed several requests and more than half of the timeout.
        let was_writing = if report.unwritten.is_empty() {
            report.requests > 1 && report.write_time > Some(report.timeout / 2)
        } else {
            report.requests > 0
        };
        let is_healthy = !report.has_retried && report.unavailable.is_empty();
        if !was_writing || !is_healthy {
            return None;
        }
        let (selection, record) =
            selections
                .iter_mut()
                .enumerate()
                .find_map(|(index, selection)| {
                    let mut records = selection.taken.iter_mut();
                    let lone = records.find(|record| record.bytes >= bytes - bytes / COMPANY)?;
                    Some((index, lone))
                })?;
        record.outputs.timeouts += 1;
        let is_throttled = !report.throttle_time.is_zero();
        let most = if is_throttled {
            MAX_THROTTLED_TIMEOUTS
        } else {
            MAX_TIMEOUTS
        };
        if record.outputs.timeouts < most {
            self.rest_until = now + report.total_time.min(report.timeout) + report.throttle_left;
            return None;
        }
        let outputs = record.outputs.messages.to_messages();
        Some(Rejection {
            selection,
            receipt: record.receipt,
            cause: RejectionCause::TooSlow {
                outputs: outputs.len(),
                bytes: outputs.iter().map(|output| output.size()).sum(),
                timeout: report.timeout,
                attempts: record.outputs.timeouts,
                is_throttled,
            },
        })
    }
}

fn count_accepted<T>(selections: &[&mut Selection<T>]) -> usize {
    let records = selections.iter().flat_map(|selection| &selection.taken);
    records.filter(|record| record.outputs.is_accepted).count()
}

/// Finds the records to which the report's rejected and unwritten outputs belong. After a
/// rejection, also marks the records whose outputs were all accepted.
fn attribute<T>(selections: &mut [&mut Selection<T>], report: &WriteReport) -> WriteProgress {
    let mut progress = WriteProgress::default();
    let mut end = 0;
    let mut rejected = &report.rejected[..];
    let mut unwritten = &report.unwritten[..];
    for (index, selection) in selections.iter_mut().enumerate() {
        let mut is_leading = true;
        for record in &mut selection.taken {
            let outputs = record.outputs.messages.count();
            // The report numbers the outputs of the whole transaction. Those of this record are the
            // last ones below `end`.
            end += outputs;
            let failure_count = rejected.partition_point(|failure| failure.index < end);
            let failures = &rejected[..failure_count];
            rejected = &rejected[failure_count..];
            let missing = unwritten.partition_point(|output| *output < end);
            unwritten = &unwritten[missing..];

            if missing > 0 {
                is_leading = false;
            }
            if is_leading {
                progress.leading += record.bytes;
            }
            let done = outputs.saturating_sub(missing) as u64;
            progress.written += record.bytes / outputs.max(1) as u64 * done;
            if let Some(failure) = failures.first() {
                progress.rejections.push(Rejection {
                    selection: index,
                    receipt: record.receipt,
                    cause: RejectionCause::Output(failure.error.clone()),
                });
            } else if !report.rejected.is_empty() && missing == 0 {
                record.outputs.is_accepted = true;
            }
        }
    }
    progress
}
