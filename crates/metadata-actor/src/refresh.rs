//! Chooses the broker and the time for the next Metadata request. A *round* tries each known broker
//! in turn, then the bootstrap servers (KIP-899). Rounds without a response are separated by an
//! exponential backoff.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::{Address, ClusterSnapshot, Peer};

/// How long the first Metadata request waits before another broker is tried, so that a hung broker
/// does not delay a refresh for `request.timeout.ms`.
///
/// All brokers may be slow, so this timeout grows: it is at least twice the recent response time,
/// and doubles for each address already tried in the current pass over the addresses and for each
/// failed pass. If there is only one address, `request.timeout.ms` applies instead.
pub(crate) const FIRST_LIMIT: Duration = Duration::from_secs(2);

/// Keeps the doubling of [`FIRST_LIMIT`] from overflowing.
const MAX_DOUBLINGS: u32 = 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RefreshSchedule {
    retry: Backoff,
    reconnect: Backoff,
    request_timeout: Duration,
    jitter: Jitter,
    wanted: bool,
    in_flight: bool,
    not_before: Option<Instant>,
    /// The addresses that were tried in the current round, which is one pass over all known brokers
    /// and bootstrap servers.
    tried: HashSet<Address>,
    /// The addresses that may be down, which are tried last.
    suspects: HashSet<Address>,
    /// The brokers' addresses that have led to another node or cluster in the current round. Each
    /// is tried again if it is also a bootstrap server, which may lead to any node.
    misrouted: HashSet<Address>,
    /// The number of consecutive rounds (passes over all addresses) in which no broker responded.
    failed_rounds: u32,
    /// When the oldest Metadata request since the last successful response was sent.
    /// `metadata.recovery.rebootstrap.trigger.ms` is measured from this time.
    waiting_since: Option<Instant>,
    /// The number of consecutive responses that lacked a needed topic or leader. It sets the retry
    /// backoff.
    incomplete_responses: u32,
    /// The number of consecutive responses that changed nothing. It raises the retry backoff too,
    /// because a broker can keep rejecting requests while complete metadata names it as the leader
    /// (KIP-580).
    equal_responses: u32,
    /// The index of the broker that the next refresh tries first. It rotates from a random start,
    /// so that clients spread their Metadata requests over the brokers.
    turn: usize,
    /// Where the latest request went, and when.
    last_sent: Option<(Peer, Instant)>,
    /// The longest recent response time of a Metadata request. Each response lowers the value by a
    /// quarter, or replaces it with its own response time if that is higher.
    latency: Duration,
}

/// The destination and timeout of one Metadata request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MetadataAttempt {
    pub(super) peer: Peer,
    pub(super) limit: Duration,
}

impl RefreshSchedule {
    pub(super) fn new(
        retry: Backoff,
        reconnect: Backoff,
        request_timeout: Duration,
        seed: u64,
    ) -> Self {
        Self {
            retry,
            reconnect,
            request_timeout,
            jitter: Jitter::new(seed),
            wanted: false,
            in_flight: false,
            not_before: None,
            tried: HashSet::new(),
            suspects: HashSet::new(),
            misrouted: HashSet::new(),
            failed_rounds: 0,
            waiting_since: None,
            incomplete_responses: 0,
            equal_responses: 0,
            turn: seed as usize,
            last_sent: None,
            latency: Duration::ZERO,
        }
    }

    /// Sets whether a Metadata request is needed.
    pub(super) const fn want(&mut self, wanted: bool) {
        self.wanted = wanted;
    }

    /// Ends the backoff that follows a response. The backoff after a round without any response
    /// stays.
    pub(super) const fn skip_retry_backoff(&mut self) {
        self.forget_equal_responses();
        if self.failed_rounds == 0 {
            self.not_before = None;
        }
    }

    /// Marks an address as possibly down. It is tried last until any broker responds.
    pub(super) fn suspect(&mut self, address: Address) {
        self.suspects.insert(address);
    }

    /// Notes that the latest request has not reached the broker that it was meant for.
    pub(super) fn misrouted(&mut self) {
        if let Some((peer, _)) = &self.last_sent
            && peer.node.is_some()
        {
            self.tried.remove(&peer.address);
            self.misrouted.insert(peer.address.clone());
        }
    }

    /// Returns how many rounds (passes over all addresses) have failed since the last Metadata
    /// response.
    pub(super) const fn failed_rounds(&self) -> u32 {
        self.failed_rounds
    }

    /// Returns the destination and timeout of the next Metadata request, or `None` if none should
    /// be sent now. Known brokers are normally tried before the bootstrap servers. Once no broker
    /// has responded for the duration `trigger`, the bootstrap servers come first (KIP-1102),
    /// because waiting for many brokers to time out takes long.
    pub(super) fn next(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
        bootstrap: &[Address],
        trigger: Duration,
    ) -> Option<MetadataAttempt> {
        if !self.wanted || self.in_flight || self.not_before.is_some_and(|at| at > now) {
            return None;
        }
        let known: Vec<Peer> = snapshot
            .brokers
            .iter()
            .map(|(node, address)| Peer {
                node: Some(node.0),
                address: address.clone(),
            })
            .collect();
        let servers = bootstrap.iter().map(|address| Peer {
            node: None,
            address: address.clone(),
        });
        let waited = self.waiting_since.map(|since| now - since);
        let overdue = waited.is_some_and(|waited| waited > trigger);
        let start = self.turn.checked_rem(known.len()).unwrap_or(0);
        let mut candidates: Vec<Peer> = known[start..]
            .iter()
            .chain(&known[..start])
            .filter(|peer| !self.misrouted.contains(&peer.address))
            .cloned()
            .chain(servers)
            .filter(|peer| !self.tried.contains(&peer.address))
            .collect();
        // Addresses that may be down move to the end. The sort is stable, so the other addresses
        // keep their round-robin order.
        candidates.sort_by_key(|peer| self.suspects.contains(&peer.address));
        if overdue {
            candidates.sort_by_key(|peer| peer.node.is_some());
        }
        let peer = candidates.into_iter().next()?;
        self.waiting_since.get_or_insert(now);
        let tries = u32::try_from(self.tried.len()).unwrap_or(u32::MAX);
        let doublings = tries.saturating_add(self.failed_rounds).min(MAX_DOUBLINGS);
        self.tried.insert(peer.address.clone());
        self.in_flight = true;
        self.wanted = false;
        self.last_sent = Some((peer.clone(), now));
        let mut addresses = snapshot.brokers.values().chain(bootstrap);
        let limit = if addresses.all(|address| *address == peer.address) {
            self.request_timeout
        } else {
            let first_limit = FIRST_LIMIT.max(self.latency * 2);
            let doubled = first_limit * 2u32.pow(doublings);
            doubled.min(self.request_timeout)
        };
        Some(MetadataAttempt { peer, limit })
    }

    /// Returns the destination of the latest request.
    pub(super) fn last_peer(&self) -> Option<&Peer> {
        self.last_sent.as_ref().map(|(peer, _)| peer)
    }

    /// Notes that the next request is no retry, so that an unchanged response does not raise the
    /// backoff.
    pub(super) const fn forget_equal_responses(&mut self) {
        self.equal_responses = 0;
    }

    /// Records a Metadata response. `is_complete` means that it had every needed topic and leader,
    /// and `is_equal` that it left the snapshot unchanged. After a complete response with a change,
    /// the backoff returns to its minimum.
    pub(super) fn succeeded(&mut self, now: Instant, is_complete: bool, is_equal: bool) {
        self.in_flight = false;
        if let Some((_, sent)) = self.last_sent {
            self.latency = (now - sent).max(self.latency * 3 / 4);
        }
        self.failed_rounds = 0;
        self.waiting_since = None;
        self.tried.clear();
        self.suspects.clear();
        self.misrouted.clear();
        self.turn = self.turn.wrapping_add(1);
        let streak = |count: u32, continues| {
            if continues {
                count.saturating_add(1)
            } else {
                0
            }
        };
        self.incomplete_responses = streak(self.incomplete_responses, !is_complete);
        self.equal_responses = streak(self.equal_responses, is_equal);
        let attempt = self
            .incomplete_responses
            .max(self.equal_responses)
            .saturating_sub(1);
        self.not_before = Some(now + self.retry.delay(attempt, self.jitter.next()));
    }

    /// Records a failed Metadata request. The next address is tried at once, or after a backoff if
    /// all addresses have been tried.
    pub(super) fn failed(
        &mut self,
        now: Instant,
        snapshot: &ClusterSnapshot,
        bootstrap: &[Address],
    ) {
        self.in_flight = false;
        self.wanted = true;
        let exhausted = snapshot
            .brokers
            .values()
            .filter(|address| !self.misrouted.contains(address))
            .chain(bootstrap)
            .all(|address| self.tried.contains(address));
        if exhausted {
            self.misrouted.clear();
            self.tried.clear();
            self.turn = self.turn.wrapping_add(1);
            let delay = self.reconnect.delay(self.failed_rounds, self.jitter.next());
            self.failed_rounds = self.failed_rounds.saturating_add(1);
            self.not_before = Some(now + delay);
        }
    }

    /// Marks all known brokers as already tried, so that the next Metadata request goes to a
    /// bootstrap server.
    pub(super) fn skip_known_brokers(&mut self, snapshot: &ClusterSnapshot) {
        self.tried.extend(snapshot.brokers.values().cloned());
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        if !self.wanted || self.in_flight {
            return None;
        }
        self.not_before
    }
}
