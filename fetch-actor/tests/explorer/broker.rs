//! A model of two brokers as a consumer sees them: the logs, the leaders and each node's fetch
//! session cache (KIP-227). The behaviour was measured on Apache Kafka 4.4.

use session_actor::fetch_session::Plan;

pub(crate) const NODES: usize = 2;
pub(crate) const PARTITIONS: usize = 2;
/// The number of records in a batch.
pub(crate) const BATCH: i64 = 2;

pub(crate) mod code {
    pub(crate) const OFFSET_OUT_OF_RANGE: i16 = 1;
    pub(crate) const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    pub(crate) const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
    pub(crate) const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
    pub(crate) const FENCED_LEADER_EPOCH: i16 = 74;
    pub(crate) const UNKNOWN_LEADER_EPOCH: i16 = 75;
}

/// One partition of a Fetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Wanted {
    pub(crate) partition: usize,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) max_bytes: i32,
}

/// A partition in a broker's fetch session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Cached {
    wanted: Wanted,
    /// The high watermark that the broker last returned for the partition. A value of -1 makes the
    /// next response include the partition.
    high_watermark: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Session {
    id: i32,
    /// The fetch session epoch that the broker expects in the session's next request.
    epoch: i32,
    parts: Vec<Cached>,
}

/// A Fetch request that the simulated broker has received and not yet responded to.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Pending {
    /// For an incremental Fetch request, the session id and the session's epoch after the broker
    /// accepted the request. It is `None` for a full Fetch request.
    session: Option<(i32, i32)>,
    begins_session: bool,
    parts: Vec<Wanted>,
    max_bytes: i64,
    may_wait: bool,
}

/// A Fetch response in transit.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Reply {
    pub(crate) error_code: i16,
    pub(crate) session_id: i32,
    pub(crate) parts: Vec<ReplyPart>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct ReplyPart {
    pub(crate) partition: usize,
    pub(crate) error_code: i16,
    pub(crate) high_watermark: i64,
    /// The first offset and the end offset (exclusive) of the returned batches.
    pub(crate) records: Option<(i64, i64)>,
    pub(crate) bytes: u32,
    pub(crate) largest_batch: u32,
}

/// The partitions' logs and leaders, which both simulated brokers share.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Logs {
    /// The number of batches in each partition.
    pub(crate) batches: [i64; PARTITIONS],
    /// For each partition, the size in bytes of its even-numbered batches and of its odd-numbered
    /// batches.
    pub(crate) sizes: [[u32; 2]; PARTITIONS],
    /// For each partition, the index of the broker that leads it.
    pub(crate) leaders: [usize; PARTITIONS],
    pub(crate) leader_epochs: [i32; PARTITIONS],
}

impl Logs {
    pub(crate) fn end(&self, partition: usize) -> i64 {
        self.batches[partition] * BATCH
    }

    fn batch_size(&self, partition: usize, batch: i64) -> u32 {
        self.sizes[partition][(batch % 2) as usize]
    }

    fn error(&self, node: usize, wanted: Wanted) -> i16 {
        let p = wanted.partition;
        if self.leaders[p] != node {
            code::NOT_LEADER_OR_FOLLOWER
        } else if wanted.leader_epoch < self.leader_epochs[p] {
            code::FENCED_LEADER_EPOCH
        } else if wanted.leader_epoch > self.leader_epochs[p] {
            code::UNKNOWN_LEADER_EPOCH
        } else if wanted.offset > self.end(p) {
            code::OFFSET_OUT_OF_RANGE
        } else {
            0
        }
    }
}

/// One node's fetch session cache.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Broker {
    sessions: Vec<Session>,
    /// Whether the cache is full, so that the next attempt to create a session is refused.
    pub(crate) refuses: bool,
    /// The number of fetch sessions that this broker has created so far.
    pub(crate) begun: i32,
}

/// The broker's reaction to a Fetch request: an immediate response, or a long poll that waits for
/// data.
pub(crate) enum Received {
    Response(Reply),
    Wait(Pending),
}

impl Broker {
    /// Handles a Fetch request at the simulated broker: updates the fetch session, and then either
    /// responds at once or holds the request as a long poll.
    pub(crate) fn receive(
        &mut self,
        node: usize,
        logs: &Logs,
        plan: &Plan,
        max_bytes: u32,
        may_wait: bool,
    ) -> Received {
        let named = plan.named.iter().map(|named| Wanted {
            partition: named.index as usize,
            offset: named.sent.offset,
            leader_epoch: named.sent.leader_epoch,
            max_bytes: named.sent.max_bytes,
        });
        let failed = |error_code| {
            Received::Response(Reply {
                error_code,
                session_id: 0,
                parts: Vec::new(),
            })
        };
        let pending = if plan.session_epoch <= 0 {
            self.sessions
                .retain(|session| session.id != plan.session_id);
            Pending {
                session: None,
                begins_session: plan.session_epoch == 0,
                parts: named.collect(),
                max_bytes: i64::from(max_bytes),
                may_wait,
            }
        } else {
            let Some(index) = self.find(plan.session_id) else {
                return failed(code::FETCH_SESSION_ID_NOT_FOUND);
            };
            let session = &mut self.sessions[index];
            if session.epoch != plan.session_epoch {
                return failed(code::INVALID_FETCH_SESSION_EPOCH);
            }
            for wanted in named {
                match session.position(wanted.partition) {
                    Some(at) => session.parts[at].wanted = wanted,
                    None => session.parts.push(Cached {
                        wanted,
                        high_watermark: -1,
                    }),
                }
            }
            for gone in &plan.forgotten {
                session
                    .parts
                    .retain(|part| part.wanted.partition != gone.index as usize);
            }
            if session.parts.is_empty() {
                self.sessions.remove(index);
                return Received::Response(Reply {
                    error_code: 0,
                    session_id: 0,
                    parts: Vec::new(),
                });
            }
            session.epoch += 1;
            Pending {
                session: Some((session.id, session.epoch)),
                begins_session: false,
                parts: session.parts.iter().map(|part| part.wanted).collect(),
                max_bytes: i64::from(max_bytes),
                may_wait,
            }
        };
        if self.is_due(node, logs, &pending, true) {
            Received::Response(self.respond(node, logs, &pending))
        } else {
            Received::Wait(pending)
        }
    }

    /// Whether the broker must respond to a Fetch request now instead of holding it as a long poll.
    /// It must if the request allows no wait, or if a partition has an error or records to return.
    ///
    /// A partition with a byte limit of 0 counts only when the request arrives (`arrives`), because
    /// Kafka then sends the first batch regardless of the limit. Records produced to it during the
    /// long poll do not end the wait.
    pub(crate) fn is_due(
        &self,
        node: usize,
        logs: &Logs,
        pending: &Pending,
        arrives: bool,
    ) -> bool {
        !pending.may_wait
            || pending.parts.iter().any(|&wanted| {
                let readable =
                    wanted.offset < logs.end(wanted.partition) && (arrives || wanted.max_bytes > 0);
                readable || logs.error(node, wanted) != 0
            })
    }

    pub(crate) fn respond(&mut self, node: usize, logs: &Logs, pending: &Pending) -> Reply {
        let index = match pending.session {
            None => None,
            // If the session was evicted during the long poll, the request is still served, from
            // the list of partitions that was saved when it arrived.
            Some((id, _)) => self.find(id),
        };
        if let (Some(index), Some((_, epoch))) = (index, pending.session)
            && self.sessions[index].epoch != epoch
        {
            return Reply {
                error_code: code::INVALID_FETCH_SESSION_EPOCH,
                session_id: 0,
                parts: Vec::new(),
            };
        }
        let all = read(node, logs, pending);
        let session_id = match pending.session {
            Some((id, _)) => id,
            None if pending.begins_session => self.begin(pending, &all),
            None => 0,
        };
        let mut parts = Vec::with_capacity(all.len());
        for part in all {
            let changed = match index {
                Some(index) => self.sessions[index].update_cached(&part),
                None => true,
            };
            if changed {
                parts.push(part);
            }
        }
        Reply {
            error_code: 0,
            session_id,
            parts,
        }
    }

    fn begin(&mut self, pending: &Pending, parts: &[ReplyPart]) -> i32 {
        if std::mem::take(&mut self.refuses) {
            return 0;
        }
        self.begun += 1;
        // The session id is made large so that the model checker hashes its exact value. In the
        // hash of a state, small integers are taken for counters, and only their relative order is
        // hashed.
        let id = 1_000_000 + self.begun;
        let cached = |(&wanted, part): (&Wanted, &ReplyPart)| Cached {
            wanted,
            high_watermark: part.high_watermark,
        };
        self.sessions.push(Session {
            id,
            epoch: 1,
            parts: pending.parts.iter().zip(parts).map(cached).collect(),
        });
        id
    }

    fn find(&self, id: i32) -> Option<usize> {
        self.sessions.iter().position(|session| session.id == id)
    }

    pub(crate) fn has_session(&self) -> bool {
        !self.sessions.is_empty()
    }

    /// Evicts every session.
    pub(crate) fn evict(&mut self) {
        self.sessions.clear();
    }

    pub(crate) fn close(&mut self, id: i32) {
        self.sessions.retain(|session| session.id != id);
    }

    /// Returns the partitions in the broker's fetch session with this id, with the offset and byte
    /// limit stored for each.
    pub(crate) fn parts_of(&self, id: i32) -> impl Iterator<Item = Wanted> {
        let session = self.find(id).map(|index| &self.sessions[index]);
        session
            .into_iter()
            .flat_map(|session| session.parts.iter().map(|part| part.wanted))
    }
}

impl Session {
    fn position(&self, partition: usize) -> Option<usize> {
        self.parts
            .iter()
            .position(|part| part.wanted.partition == partition)
    }

    /// Returns whether an incremental Fetch response must include the partition: it must if the
    /// partition has records, an error or a changed high watermark. Also stores the high watermark
    /// in the session, and moves a partition that returned records to the end of the order in which
    /// the session's partitions are read (KAFKA-12330).
    fn update_cached(&mut self, part: &ReplyPart) -> bool {
        let Some(at) = self.position(part.partition) else {
            return true;
        };
        let cached = &mut self.parts[at];
        let changed = part.records.is_some()
            || part.error_code != 0
            || cached.high_watermark != part.high_watermark;
        // After an error the cached high watermark is -1, so the partition's next successful result
        // differs from the cache and is included in the response.
        cached.high_watermark = part.high_watermark;
        if part.records.is_some() {
            let last = self.parts.remove(at);
            self.parts.push(last);
        }
        changed
    }
}

/// Builds each partition's part of a Fetch response, in the request's order. The first batch of the
/// first partition with data is sent even if it exceeds the byte limits (KIP-74). Every other batch
/// is sent only if it fits the limits whole.
fn read(node: usize, logs: &Logs, pending: &Pending) -> Vec<ReplyPart> {
    let mut left = pending.max_bytes;
    let mut first = true;
    let mut parts = Vec::with_capacity(pending.parts.len());
    for &wanted in &pending.parts {
        let p = wanted.partition;
        let mut part = ReplyPart {
            partition: p,
            error_code: logs.error(node, wanted),
            high_watermark: -1,
            records: None,
            bytes: 0,
            largest_batch: 0,
        };
        if part.error_code == 0 {
            part.high_watermark = logs.end(p);
            let limit = left.min(i64::from(wanted.max_bytes));
            // As in Kafka, the response begins with the whole batch that contains the fetch offset,
            // including its records before that offset.
            let begin = wanted.offset / BATCH;
            let mut end = begin;
            while end < logs.batches[p] {
                let size = logs.batch_size(p, end);
                let fits = i64::from(part.bytes) + i64::from(size) <= limit;
                let ignores_limit = first && end == begin;
                if !(fits || ignores_limit) {
                    break;
                }
                part.bytes += size;
                part.largest_batch = part.largest_batch.max(size);
                end += 1;
                if !fits {
                    break;
                }
            }
            if end > begin {
                part.records = Some((begin * BATCH, end * BATCH));
                first = false;
                left = (left - i64::from(part.bytes)).max(0);
            }
        }
        parts.push(part);
    }
    parts
}
