//! What a producer has reported for each record, and the rules that compare that with the log:
//!
//! - A record is in the log at most once, and only if it was admitted.
//! - A receipt names the record's place, and a record that has failed as `NotWritten` is nowhere.
//! - If one record was admitted before another was sent, it precedes that one in their partition.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use consumer_app::producer::{Outcome, SendError, SendErrorKind, Written};

use super::outputs::{Logged, OutputId};
use super::states::RareState;
use super::world::World;

/// A time, and a position among all events, which orders those that have the same time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) time: Duration,
    position: u64,
}

#[derive(Debug)]
pub(super) struct Send {
    pub(super) called: Moment,
    pub(super) admitted: Option<Moment>,
    pub(super) result: Option<(Duration, Result<Written, Failure>)>,
}

/// A [`SendError`] without its record, which may be large.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) kind: SendErrorKind,
    pub(super) outcome: Outcome,
    pub(super) message: String,
}

#[derive(Default)]
pub(super) struct Sends {
    sends: Mutex<BTreeMap<OutputId, Send>>,
    events: Mutex<u64>,
}

impl Sends {
    fn now(&self, world: &World) -> Moment {
        let mut events = self.events.lock().unwrap();
        *events += 1;
        Moment {
            time: world.now(),
            position: *events,
        }
    }

    pub(super) fn all(&self) -> MutexGuard<'_, BTreeMap<OutputId, Send>> {
        self.sends.lock().unwrap()
    }

    /// Notes that a record is about to be sent, and returns its id.
    pub(super) fn begin(&self, world: &World) -> OutputId {
        let mut sends = self.all();
        let id = sends.len();
        let send = Send {
            called: self.now(world),
            admitted: None,
            result: None,
        };
        sends.insert(id, send);
        id
    }

    pub(super) fn admitted(&self, world: &World, id: OutputId) {
        let (now, mut sends) = (self.now(world), self.all());
        let send = sends.get_mut(&id).unwrap();
        send.admitted = Some(now);
        // Only the lack of memory makes an admission wait, but threads can also be preempted.
        if now.time - send.called.time > world.clock.choose(Duration::ZERO, Duration::MAX) {
            world.reach(RareState::FullMemory);
        }
    }

    pub(super) fn ended(&self, world: &World, id: OutputId, result: Result<Written, SendError>) {
        let result = result.map_err(|error| Failure {
            kind: error.kind(),
            outcome: error.outcome(),
            message: error.to_string(),
        });
        if let Err(failure) = &result {
            tracing::debug!(at = ?world.now(), id, failure.message);
            match failure.kind {
                SendErrorKind::Full => world.reach(RareState::FullMemory),
                SendErrorKind::TimedOut => world.reach(RareState::ExpiredRecord),
                _ => {}
            }
            if failure.outcome == Outcome::Unknown {
                world.reach(RareState::UnknownOutcome);
            }
        }
        self.all().get_mut(&id).unwrap().result = Some((world.now(), result));
    }

    /// Checks the rules, and returns the place of each record in the logs.
    pub(super) fn compare(&self, logs: &[Vec<Logged>]) -> Result<BTreeMap<OutputId, Logged>> {
        let (sends, mut places) = (self.all(), BTreeMap::new());
        for log in logs {
            let mut latest_call = 0;
            for logged in log {
                let send = &sends[&logged.id];
                if let Some(first) = places.insert(logged.id, *logged) {
                    bail!("{first:?} is repeated as {logged:?}: {send:?}");
                }
                let Some(admitted) = send.admitted else {
                    bail!("{logged:?} was not admitted: {send:?}");
                };
                ensure!(
                    admitted.position > latest_call,
                    "{logged:?} follows a record that was sent after its admission: {send:?}"
                );
                latest_call = latest_call.max(send.called.position);
                let is_true = match &send.result {
                    Some((_, Ok(written))) => {
                        written.partition == logged.partition
                            && written.offset.is_none_or(|own| own == logged.offset)
                    }
                    Some((_, Err(failure))) => failure.outcome == Outcome::Unknown,
                    None => true,
                };
                ensure!(is_true, "{logged:?} has a wrong result: {send:?}");
            }
        }
        Ok(places)
    }
}
