//! Counters and samples of a consumer's Fetch requests, readable at any time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use actor_kit::{Sampled, Samples};

/// Monotonic counters that all lanes of a consumer share.
#[derive(Debug, Default)]
pub struct FetchStats {
    requests: AtomicU64,
    touches: AtomicU64,
    responses: AtomicU64,
    responses_with_data: AtomicU64,
    bytes_received: AtomicU64,
    sessions_lost: AtomicU64,
    connections: AtomicU64,
    messages: AtomicU64,
    /// The latency, size and throttle time of the last minute's responses. A lane takes the lock
    /// once per response.
    recent: Mutex<Recent>,
}

#[derive(Debug, Default)]
struct Recent {
    latency: Samples,
    size: Samples,
    throttle: Samples,
}

/// Fetch response statistics for the last minute.
#[derive(Debug, Clone, Copy, Default)]
pub struct FetchSamples {
    /// Milliseconds from request to complete response, including the long poll.
    pub latency: Sampled,
    /// The size in bytes of the records in each response that had any.
    pub size: Sampled,
    /// Broker throttle time in milliseconds, usually 0 (KIP-219).
    pub throttle: Sampled,
}

/// The measurements of one response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResponseFacts {
    /// The time since the request was written.
    pub(crate) latency: Duration,
    /// The size of the response, including its length prefix.
    pub(crate) bytes: u64,
    /// The size of the records in the response.
    pub(crate) records_bytes: u64,
    pub(crate) throttle: Duration,
}

/// The values of the [`FetchStats`] counters at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FetchCounts {
    /// Fetch requests sent, touches included.
    pub requests: u64,
    /// Requests that only kept a session alive.
    pub touches: u64,
    /// The number of Fetch responses that were read, including the responses to touches.
    pub responses: u64,
    /// Responses that brought records.
    pub responses_with_data: u64,
    /// Bytes of all fetch responses, their length fields included.
    pub bytes_received: u64,
    /// The number of times that a fetch session was reset, because a response had a top-level error
    /// or did not match its request, or because the connection failed during a request.
    pub sessions_lost: u64,
    /// Connections made for fetching.
    pub connections: u64,
    /// The number of `StartJob` and `MemoryDecision` messages that the session actors have handled.
    pub messages: u64,
}

impl FetchStats {
    /// Returns the current value of every counter.
    pub fn counts(&self) -> FetchCounts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        FetchCounts {
            requests: read(&self.requests),
            touches: read(&self.touches),
            responses: read(&self.responses),
            responses_with_data: read(&self.responses_with_data),
            bytes_received: read(&self.bytes_received),
            sessions_lost: read(&self.sessions_lost),
            connections: read(&self.connections),
            messages: read(&self.messages),
        }
    }

    pub(crate) fn request(&self, touch: bool) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.touches.fetch_add(u64::from(touch), Ordering::Relaxed);
    }

    /// Returns the statistics of the last minute's responses.
    pub fn recent(&self, now: Instant) -> FetchSamples {
        let recent = self.lock();
        FetchSamples {
            latency: recent.latency.read(now),
            size: recent.size.read(now),
            throttle: recent.throttle.read(now),
        }
    }

    pub(crate) fn response(&self, now: Instant, facts: ResponseFacts) {
        let with_data = facts.records_bytes > 0;
        self.responses.fetch_add(1, Ordering::Relaxed);
        self.bytes_received
            .fetch_add(facts.bytes, Ordering::Relaxed);
        self.responses_with_data
            .fetch_add(u64::from(with_data), Ordering::Relaxed);
        let mut recent = self.lock();
        recent.latency.record_time(now, facts.latency);
        recent.throttle.record_time(now, facts.throttle);
        if with_data {
            recent.size.record(now, facts.records_bytes as f64);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn session_lost(&self) {
        self.sessions_lost.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn connection(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn message(&self) {
        self.messages.fetch_add(1, Ordering::Relaxed);
    }
}
