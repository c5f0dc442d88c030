//! Turns a decoded response into the outcome that the buffer receives.

use std::time::Instant;

use actor_kit::Spare;
use buffer_actor::{Ask, MaxWait, Outcome, PartitionReply};

use super::{Answer, AnswerPartition, Effect, Job, RequestStep, SessionMachine, State};
use crate::fetch_session::{AnswerHead, Verdict, Watermarks};

impl SessionMachine {
    /// Handles a decoded response, which holds `received` bytes of memory.
    #[doc(alias = "response")]
    pub fn answer<D>(
        &mut self,
        now: Instant,
        mut response: Answer<D>,
        received: u64,
        effects: &mut Vec<Effect<D>>,
    ) {
        let spares = (&mut Spare::new(), &mut Spare::new());
        self.receive(now, &mut response, received, spares, effects);
    }

    /// Like [`answer`](Self::answer), but leaves the response's vector to the caller. The outcome
    /// uses `replies`, and the grant's list goes to `changes`. Returns the reason if the response
    /// was rejected.
    pub(crate) fn receive<D>(
        &mut self,
        now: Instant,
        response: &mut Answer<D>,
        received: u64,
        (replies, changes): (&mut Spare<PartitionReply<D>>, &mut Spare<Ask>),
        effects: &mut Vec<Effect<D>>,
    ) -> Option<&'static str> {
        if !matches!(self.state, State::Busy(_, RequestStep::Reading { .. })) {
            self.failed(now, "unsolicited response", effects);
            return None;
        }
        self.failures = 0;
        let head = AnswerHead {
            error_code: response.error_code,
            session_id: response.session_id,
            throttled: !response.throttle.is_zero(),
        };
        let mentioned = response.partitions.iter().map(|part| part.partition);
        let has_records = || {
            response
                .partitions
                .iter()
                .any(|part| part.fetched.is_some())
        };
        let had_session = self.session.id().is_some();
        let verdict = self.session.validate(now, head, mentioned, has_records);
        let mut delay = response.throttle;
        let outcome = match verdict {
            Verdict::Accepted => {
                self.rejections = 0;
                // The buffer never sees a parked partition's result, so it grants the same request
                // again. Without a backoff, that is a busy loop until the other lane has its
                // response.
                if self.is_ended_by_parked(&response.partitions) && !has_records() {
                    delay = delay.max(self.config.max_wait(now, MaxWait::Short, None));
                }
                // The metadata actor gets the new leaders before the buffer gets the response. The
                // buffer reacts to leader errors by requesting a metadata refresh, and the new
                // leaders should be known by then.
                if !response.leaders.is_empty() {
                    effects.push(Effect::LeadersTold(std::mem::take(&mut response.leaders)));
                }
                // A throttled response has no partitions (KIP-219). Normally an omitted partition
                // has unchanged watermarks, and the cached ones may be sent to the buffer. That
                // does not hold for a throttled response, so the buffer gets an empty result.
                if response.partitions.is_empty() && !response.throttle.is_zero() {
                    Outcome::Reply(Vec::new())
                } else {
                    Outcome::Reply(self.replies(&mut response.partitions, replies))
                }
            }
            Verdict::Rejected {
                reason,
                refresh_metadata,
            } => {
                // After the first unusable response, typically for a session that the broker
                // evicted, the lane retries at once. Further unusable responses in a row cause a
                // backoff, to avoid a tight loop.
                if let Some(before) = self.rejections.checked_sub(1) {
                    let random = self.jitter.next();
                    delay = delay.max(self.config.reconnect.delay(before, random));
                }
                self.rejections = self.rejections.saturating_add(1);
                if had_session {
                    effects.push(Effect::SessionTrouble(reason));
                }
                if refresh_metadata {
                    effects.push(Effect::RefreshMetadata);
                }
                Outcome::Failed
            }
        };
        if let State::Busy(work, _) = &mut self.state
            && let Job::Fetch(grant) = &mut work.job
        {
            effects.push(Effect::Done(grant.ticket, outcome, received));
            if let Some(used) = grant.changes.take() {
                changes.put(used.asks);
            }
        }
        if delay.is_zero() {
            self.become_idle(now, effects);
        } else {
            self.state = State::Resting { until: now + delay };
        }
        match verdict {
            Verdict::Accepted => None,
            Verdict::Rejected { reason, .. } => Some(reason),
        }
    }

    /// Whether a parked partition has an error or a redirect. A broker returns most of those
    /// without waiting for records.
    fn is_ended_by_parked<D>(&self, partitions: &[AnswerPartition<D>]) -> bool {
        // A touch asks for no partition's records, but a timer sends it, so it cannot form a loop.
        if matches!(&self.state, State::Busy(work, _) if work.job == Job::Touch) {
            return false;
        }
        partitions
            .iter()
            .filter(|part| part.error_code != 0 || part.preferred_replica.is_some())
            .filter_map(|part| part.partition)
            .any(|partition| self.session.asked(partition).is_none())
    }

    fn replies<D>(
        &mut self,
        partitions: &mut Vec<AnswerPartition<D>>,
        spare: &mut Spare<PartitionReply<D>>,
    ) -> Vec<PartitionReply<D>> {
        let mut replies = spare.take(partitions.len());
        for part in partitions.drain(..) {
            let Some(partition) = part.partition else {
                continue;
            };
            if part.error_code == 0 && part.high_watermark >= 0 {
                let watermarks = Watermarks {
                    high: part.high_watermark,
                    last_stable: part.last_stable_offset,
                    log_start: part.log_start_offset,
                };
                self.session.observe(partition, watermarks);
            }
            // The other lane fetches a parked partition, so this lane does not pass that
            // partition's result to the buffer.
            let Some(epoch) = self.session.asked(partition) else {
                continue;
            };
            replies.push(PartitionReply {
                partition,
                epoch,
                error_code: part.error_code,
                high_watermark: part.high_watermark,
                last_stable_offset: part.last_stable_offset,
                log_start_offset: part.log_start_offset,
                preferred_replica: part.preferred_replica,
                diverging: part.diverging,
                fetched: part.fetched,
            });
        }
        for (partition, epoch, watermarks) in self.session.untold() {
            replies.push(PartitionReply {
                partition,
                epoch,
                error_code: 0,
                high_watermark: watermarks.high,
                last_stable_offset: watermarks.last_stable,
                log_start_offset: watermarks.log_start,
                preferred_replica: None,
                diverging: None,
                fetched: None,
            });
        }
        replies
    }
}
