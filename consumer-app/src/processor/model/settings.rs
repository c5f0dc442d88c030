//! The processor's settings, their defaults and their limits.
//!
//! A *route* is a set of topics with one handler; a processor without `router()` has exactly one. A
//! *sink* is the handler of `run_sink`. A *violation* is the text of a rule that the settings
//! break, which fails the start.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actor_kit::Backoff;
use processor_machine::{
    LONGEST_METADATA, Limits, MAX_METADATA_LENGTH, MAX_ROUTES, Rate, RouteId, RouteLimits, Source,
    WallTime, WhenFull, WriteLimits,
};
use tracing::error;

use super::dead_letter::Destination;
use super::metadata::FullMetadata;
use super::topics::Topics;
use super::unwritable_topic::UnwritableTopic;
use crate::producer_keys::Writes;
use crate::topic_name::is_topic_name;
use crate::wall_clock;

/// Longer durations are shortened to this, so that deadlines cannot overflow.
pub(crate) const FOREVER: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The memory that an unfinished record takes besides its data, unless it is packed: its
/// allocations, and entries in half-full collections.
///
/// The tuning guide rounds the following overheads, which a record counts besides its key, value
/// and headers:
///
/// | record | bytes |
/// |---|--:|
/// | an input of up to 2 KiB for a handler of single records, outside share groups and redrives | 352 |
/// | the same while its outputs are written, unless it has failed before | 61 |
/// | any other input | 480, or 736 in a share group |
/// | an output, or a dead letter for a topic | about 100, or up to about 350 with `exactly_once()` |
/// | a dead letter for a `DeadLetterSink` | 2,500, besides its input |
///
/// The outputs' batches are not counted. Each partition that is being written has up to six, which
/// take about 1 KB each besides their records, and have up to 1 KiB of spare room. Above 16 KiB,
/// the newest can have as much spare room as records. If a partition's outputs alternate between
/// having their own timestamp and having none, each takes up to 200 bytes more.
pub(crate) const RECORD_OVERHEAD: u64 = 480;

/// The memory of a record's entries in the share group's feed and in the share actor.
pub(crate) const LOCK_OVERHEAD: u64 = 256;

/// The number of topics or partitions that one line names.
pub(crate) const NAMES_SHOWN: usize = 10;

/// The limit for the final commit after a full drain, and again for leaving the group.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

const DEFAULT_CONCURRENCY: usize = 16;

/// The attempts of a record, unless `max_attempts` or `retry_for` is set.
const DEFAULT_ATTEMPTS: u32 = 5;

/// Which records are handled one after another, in offset order. Different partitions are always
/// independent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Order {
    /// Records with the same key. Records without a key count as one key.
    #[default]
    Key,
    /// All records of a partition.
    Partition,
    /// None.
    Unordered,
    /// Records with the same key. Records with a null key are unordered; an empty key is a key.
    NonNullKey,
}

/// The action after a record's last failed attempt.
#[derive(Debug, Clone)]
pub(crate) enum LastResort {
    Stop,
    Skip,
    DeadLetter(Destination),
}

/// How the records reach the application.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum EntryPoint {
    /// One handler is called for all topics.
    #[default]
    Handler,
    /// The application takes the records from a stream.
    Stream,
    /// Each route has its own handler.
    Routes,
}

/// What a route's handler takes and returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandlerKind {
    /// Takes one record.
    Record,
    /// Takes up to this many records of one partition.
    Batch(usize),
    /// Takes up to this many records of any partitions, and waits at most this long for them.
    Sink(usize, Duration),
    /// Takes one record, and returns outputs to write.
    Transform,
}

impl HandlerKind {
    pub(crate) const fn batch_size(self) -> usize {
        match self {
            Self::Record | Self::Transform => 1,
            Self::Batch(records) | Self::Sink(records, _) => records,
        }
    }

    pub(crate) const fn is_sink(self) -> bool {
        matches!(self, Self::Sink(..))
    }
}

/// How outputs and offsets are committed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Guarantee {
    #[default]
    AtLeastOnce,
    ExactlyOnce,
    ExactlyOnceInOrder,
}

/// The settings that a route can override. `None` means the processor's value, or the default.
#[derive(Debug, Clone, Default)]
pub(crate) struct Policy {
    pub(crate) order: Option<Order>,
    pub(crate) concurrency: Option<usize>,
    /// The highest acceptable median call time, from `adaptive_concurrency`.
    pub(crate) target_call_time: Option<Duration>,
    pub(crate) delay: Option<Duration>,
    pub(crate) max_attempts: Option<u32>,
    pub(crate) retry_for: Option<Duration>,
    pub(crate) backoff: Option<Backoff>,
    pub(crate) handler_timeout: Option<Duration>,
    /// Whether the circuit breaker is on.
    pub(crate) breaker: Option<bool>,
    pub(crate) last_resort: Option<LastResort>,
}

impl Policy {
    pub(crate) fn set_backoff(&mut self, initial: Duration, max: Duration) {
        self.backoff = Some(Backoff {
            base: initial.min(FOREVER),
            max: max.min(FOREVER),
        });
    }

    pub(crate) fn set_dead_letter_topic(&mut self, topic: &str) {
        self.last_resort = Some(LastResort::DeadLetter(Destination::Topic(topic.into())));
    }

    /// Fills in what is not set. The attempts and the deadline are inherited together, since either
    /// one limits the other.
    pub(crate) fn inherit(&mut self, processor: &Self) {
        if self.max_attempts.is_none() && self.retry_for.is_none() {
            self.max_attempts = processor.max_attempts;
            self.retry_for = processor.retry_for;
        }
        self.order = self.order.or(processor.order);
        self.concurrency = self.concurrency.or(processor.concurrency);
        self.target_call_time = self.target_call_time.or(processor.target_call_time);
        self.delay = self.delay.or(processor.delay);
        self.backoff = self.backoff.or(processor.backoff);
        self.handler_timeout = self.handler_timeout.or(processor.handler_timeout);
        self.breaker = self.breaker.or(processor.breaker);
        if self.last_resort.is_none() {
            self.last_resort.clone_from(&processor.last_resort);
        }
    }

    pub(crate) fn concurrency(&self) -> usize {
        self.concurrency.unwrap_or(DEFAULT_CONCURRENCY)
    }

    pub(crate) fn has_breaker(&self) -> bool {
        self.breaker == Some(true)
    }

    /// The delay, if there is one. Zero means none, so that a route can override the processor's
    /// delay.
    pub(crate) fn delay(&self) -> Option<Duration> {
        self.delay.filter(|delay| !delay.is_zero())
    }

    pub(crate) fn max_attempts(&self) -> u32 {
        match (self.max_attempts, self.retry_for) {
            (Some(attempts), _) => attempts,
            (None, Some(_)) => u32::MAX,
            (None, None) => DEFAULT_ATTEMPTS,
        }
    }

    pub(crate) fn backoff(&self) -> Backoff {
        self.backoff.unwrap_or(Backoff {
            base: Duration::from_millis(200),
            max: Duration::from_secs(30),
        })
    }

    pub(crate) fn last_resort(&self) -> &LastResort {
        self.last_resort.as_ref().unwrap_or(&LastResort::Stop)
    }

    /// Whether `give_up_when_full` can make room in this route. Stopping the processor makes none,
    /// and a record with one attempt never waits for a retry.
    fn can_give_up_early(&self) -> bool {
        !matches!(self.last_resort(), LastResort::Stop) && self.max_attempts() > 1
    }

    pub(crate) fn dead_letter_topic(&self) -> Option<&Arc<str>> {
        match self.last_resort() {
            LastResort::DeadLetter(Destination::Topic(topic)) => Some(topic),
            _ => None,
        }
    }

    fn violation(&self) -> Option<&'static str> {
        let letters = self.dead_letter_topic();
        if letters.is_some_and(|topic| !is_topic_name(topic)) {
            Some(TOPIC_NAME_RULE)
        } else if !is_concurrency(self.concurrency()) {
            Some(CONCURRENCY_RULE)
        } else if self.target_call_time == Some(Duration::ZERO) {
            Some("the call time of adaptive_concurrency must not be zero")
        } else if self.max_attempts() == 0 {
            Some("max_attempts must be at least 1")
        } else if self.retry_for == Some(Duration::ZERO) {
            Some("retry_for must not be zero")
        } else if self.backoff().base > self.backoff().max {
            Some("the initial retry_backoff must not exceed the maximum")
        } else if self.handler_timeout == Some(Duration::ZERO) {
            Some("handler_timeout must not be zero")
        } else {
            None
        }
    }
}

#[derive(Debug)]
pub(crate) struct RouteSettings {
    pub(crate) topics: Topics,
    pub(crate) kind: HandlerKind,
    pub(crate) policy: Policy,
    /// The route's rate limit, which applies in addition to the processor's.
    pub(crate) rate: Option<Rate>,
}

impl RouteSettings {
    pub(crate) fn new(topics: Topics) -> Self {
        Self {
            topics,
            kind: HandlerKind::Record,
            policy: Policy::default(),
            rate: None,
        }
    }

    /// Fills in the processor's settings. A sink runs one write at a time, unless its route or the
    /// processor sets a concurrency.
    pub(crate) fn inherit(&mut self, processor: &Policy) {
        self.policy.inherit(processor);
        if self.kind.is_sink() {
            self.policy.concurrency.get_or_insert(1);
        }
    }

    fn violation(&self) -> Option<&'static str> {
        if !self.topics.listed().iter().all(|name| is_topic_name(name)) {
            Some(TOPIC_NAME_RULE)
        } else if !is_rate(self.rate) {
            Some(RATE_RULE)
        } else if self.kind.batch_size() == 0 {
            Some("the batch size must be at least 1")
        } else if self.kind.is_sink() && self.policy.target_call_time.is_some() {
            Some(
                "adaptive_concurrency cannot judge a sink's writes, whose time depends on their size; use concurrency, or run_batches",
            )
        } else {
            self.policy.violation()
        }
    }

    /// The route's settings in the form that the scheduler takes.
    pub(crate) fn limits(&self, processor: &Settings) -> RouteLimits {
        let mut limits = RouteLimits::new(self.policy.concurrency(), self.policy.backoff());
        limits.rate = self.rate;
        limits.target_call_time = self.policy.target_call_time;
        limits.delay = self.policy.delay();
        limits.max_attempts = self.policy.max_attempts();
        limits.retry_for = self.policy.retry_for;
        limits.has_breaker = self.policy.has_breaker();
        if self.policy.can_give_up_early() {
            limits.when_full = processor.when_full;
        }
        limits.batch_size = Some(self.kind.batch_size());
        if let HandlerKind::Sink(_, wait) = self.kind {
            // The scheduler counts a record with its overhead, which `max_batch_bytes` excludes.
            let overhead = if processor.is_share_group() {
                RECORD_OVERHEAD + LOCK_OVERHEAD
            } else {
                RECORD_OVERHEAD
            };
            let bytes = processor.batch_bytes.unwrap_or(u64::MAX);
            limits.writes = Some(WriteLimits::new(wait.min(FOREVER), bytes, overhead));
        }
        limits
    }
}

/// Who requests a shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stopper {
    Application,
    /// The application does not learn of the signal, except through the processor's result.
    OperatingSystem,
}

#[derive(Debug, Default)]
pub(crate) struct Settings {
    /// The topics of the processor's own handler come first, unless it has only routes.
    pub(crate) routes: Vec<RouteSettings>,
    /// What the routes inherit at the start.
    pub(crate) policy: Policy,
    pub(crate) rate: Option<Rate>,
    pub(crate) entry_point: EntryPoint,
    pub(crate) guarantee: Guarantee,
    /// Whether the records come from a consumer group or a share group.
    pub(crate) source: Source,
    /// The limit of a sink's write, from `max_batch_bytes`.
    pub(crate) batch_bytes: Option<u64>,
    pub(crate) commit_interval: Option<Duration>,
    /// The longest metadata of a commit, in bytes.
    pub(crate) max_metadata: usize,
    pub(crate) on_full_metadata: FullMetadata,
    /// Whether failed records that fill a partition are given up early (`give_up_when_full`).
    pub(crate) when_full: WhenFull,
    pub(crate) drain_timeout: Duration,
    pub(crate) unwritable_topic: UnwritableTopic,
    /// The processor is a job, which stops at the end of its topics (`until_end`).
    pub(crate) is_bounded: bool,
    /// The topics have dead letters, which are delivered as their original records.
    pub(crate) is_redrive: bool,
    /// The span of a call is a child of the span that produced its record (`continue_traces`).
    #[cfg(feature = "opentelemetry")]
    pub(crate) continues_traces: bool,
    /// The processor starts no threads, and runs in the caller's `LocalSet`.
    pub(crate) is_local: bool,
    /// The application has a rebalance listener, which may block and seek.
    pub(crate) has_listener: bool,
    /// Replaces the system clock in simulations.
    pub(crate) wall_clock: Option<fn() -> SystemTime>,
}

impl Settings {
    pub(crate) fn new(topics: Option<Topics>) -> Self {
        Self {
            routes: topics.map(RouteSettings::new).into_iter().collect(),
            drain_timeout: Duration::from_secs(15),
            max_metadata: MAX_METADATA_LENGTH,
            ..Self::default()
        }
    }

    /// The scheduler's limits for all routes together. `bytes` is the memory for unfinished
    /// records, and `poll_records` is `max.poll.records`.
    pub(crate) fn limits(&self, bytes: u64, poll_records: usize) -> Limits {
        let mut limits = Limits::new(bytes, poll_records);

        limits.rate = self.rate;
        // With `binding_metadata`, a partition holds only as many records as a commit can list. A
        // transaction needs no such limit, because it leaves out the records that it cannot list.
        if self.waits_for_metadata() && !self.is_transactional() {
            limits.binding_metadata = Some(self.max_metadata);
        }
        limits.metadata = self.max_metadata;
        limits.is_bounded = self.is_bounded;
        limits.source = self.source;
        limits
    }

    /// Whether a partition stops taking records when its commit metadata is full.
    pub(crate) fn waits_for_metadata(&self) -> bool {
        self.on_full_metadata == FullMetadata::Wait || self.gives_up_when_full()
    }

    pub(crate) fn gives_up_when_full(&self) -> bool {
        self.when_full == WhenFull::GiveUp
    }

    #[inline]
    pub(crate) fn is_share_group(&self) -> bool {
        self.source == Source::ShareGroup
    }

    /// The concurrency of all routes together, at the start.
    pub(crate) fn slots(&self) -> usize {
        self.routes
            .iter()
            .map(|route| route.policy.concurrency())
            .sum()
    }

    pub(crate) fn has_delay(&self) -> bool {
        self.routes
            .iter()
            .any(|route| route.policy.delay().is_some())
    }

    pub(crate) fn policy_of(&self, route: RouteId) -> &Policy {
        &self.routes[route.index()].policy
    }

    pub(crate) fn wall_time(&self) -> WallTime {
        match self.wall_clock {
            Some(now) => WallTime::of(now()),
            None => wall_clock::now(),
        }
    }

    pub(crate) fn kind_of(&self, route: RouteId) -> HandlerKind {
        self.routes[route.index()].kind
    }

    fn has_kind(&self, is_wanted: fn(HandlerKind) -> bool) -> bool {
        self.routes.iter().any(|route| is_wanted(route.kind))
    }

    #[inline]
    pub(crate) fn is_transactional(&self) -> bool {
        self.guarantee != Guarantee::AtLeastOnce
    }

    /// What the producer is used for. Unless a handler returns outputs, that is only dead letters.
    pub(crate) fn writes(&self) -> Writes {
        match self.guarantee {
            _ if !self.has_kind(|kind| kind == HandlerKind::Transform) => Writes::DeadLetters,
            Guarantee::AtLeastOnce => Writes::Outputs,
            Guarantee::ExactlyOnce | Guarantee::ExactlyOnceInOrder => Writes::Transactions,
        }
    }

    /// Outputs become visible only with their commit, so transactions are more frequent than other
    /// commits by default.
    pub(crate) fn commit_interval(&self) -> Duration {
        let default = Duration::from_millis(if self.is_transactional() { 100 } else { 1_000 });
        self.commit_interval.unwrap_or(default)
    }

    /// The name by which a handle and the metrics identify a route: its topic or pattern, or
    /// nothing in a processor without routes.
    pub(crate) fn name_of(&self, route: RouteId) -> String {
        match self.entry_point {
            EntryPoint::Routes => self.routes[route.index()].topics.to_string(),
            _ => String::new(),
        }
    }

    /// The first route that names the topic, or else the first whose pattern matches it.
    pub(crate) fn route_for(&self, topic: &str) -> Option<RouteId> {
        let topics = || self.routes.iter().map(|route| &route.topics);
        let named = topics().position(|own| own.names(topic));
        let index = named.or_else(|| topics().position(|own| own.matches(topic)));
        index.map(RouteId::new)
    }

    /// Whether this route's dead letters lead into a cycle of routes that read each other's
    /// letters. A record that every handler rejects would then circulate indefinitely.
    fn has_letter_cycle(&self, route: &RouteSettings) -> bool {
        let next = |route: &&RouteSettings| {
            let reader = self.route_for(route.policy.dead_letter_topic()?)?;
            self.routes.get(reader.index())
        };
        // A path with more steps than there are routes has visited one of them twice.
        std::iter::successors(Some(route), next)
            .nth(self.routes.len())
            .is_some()
    }

    /// The first rule that the settings break. `routed` is the number of routes that have their own
    /// handler.
    pub(crate) fn violation(&self, routed: usize) -> Option<&'static str> {
        let routes = || self.routes.iter();
        let names = BTreeSet::from_iter(routes().map(|route| route.topics.to_string()));
        let has_routes = self.entry_point == EntryPoint::Routes;
        let expected = if has_routes { self.routes.len() } else { 0 };
        let invalid_route =
            || routes().find_map(|route| route.violation().map(|rule| (route, rule)));
        if routed != expected {
            Some("routes begin with router() and end with run_routes()")
        } else if self.routes.is_empty() || routes().any(|route| route.topics.is_empty()) {
            Some("at least one topic is required")
        } else if self.routes.len() > MAX_ROUTES {
            Some("a processor has at most 64 routes")
        } else if names.len() < self.routes.len() {
            Some("two routes have the same topic or pattern")
        } else if !self.is_redrive && routes().any(|route| self.has_letter_cycle(route)) {
            Some(
                "dead_letter_topic must not be one of the processed topics, unless another route reads it and its letters do not return",
            )
        } else if !is_rate(self.rate) {
            Some(RATE_RULE)
        } else if self.batch_bytes == Some(0) {
            Some("max_batch_bytes must be at least 1")
        } else if self.commit_interval().is_zero() {
            Some("commit_interval must not be zero")
        } else if self.max_metadata > LONGEST_METADATA {
            Some("max_commit_metadata must not exceed 32767 bytes")
        } else if let Some((route, rule)) = invalid_route() {
            // The error holds only a static text, so the log names the route.
            if has_routes {
                error!(route = ?route.topics.to_string(), rule, "a route has an invalid setting");
            }
            Some(rule)
        } else {
            self.conflict()
        }
    }

    /// Why the kind of group, the guarantee and the entry point do not combine with each other, or
    /// with another setting.
    fn conflict(&self) -> Option<&'static str> {
        let has_batches =
            self.has_kind(|kind| matches!(kind, HandlerKind::Batch(..) | HandlerKind::Sink(..)));
        let can_give_up_early = self
            .routes
            .iter()
            .any(|route| route.policy.can_give_up_early());
        if self.is_transactional() && (has_batches || self.writes() != Writes::Transactions) {
            Some("exactly_once covers only the outputs of run_transform")
        } else if self.batch_bytes.is_some() && !self.has_kind(HandlerKind::is_sink) {
            Some("max_batch_bytes applies only to run_sink")
        } else if self.gives_up_when_full() && self.is_share_group() {
            Some(
                "a share group acquires only the records that it can handle, so no partition fills; give_up_when_full needs a consumer group",
            )
        } else if self.gives_up_when_full() && !can_give_up_early {
            Some(
                "give_up_when_full needs more than one attempt, and dead_letter_topic, dead_letter_sink or skip_failed",
            )
        } else if self.is_share_group() {
            self.share_group_conflict()
        } else {
            None
        }
    }

    /// Why a setting needs a consumer group, although the processor has a share group.
    fn share_group_conflict(&self) -> Option<&'static str> {
        if self.is_transactional() {
            Some(
                "a share group cannot acknowledge records in a transaction; exactly_once needs a consumer group",
            )
        } else if self.entry_point == EntryPoint::Routes {
            Some(
                "a share group cannot acquire records for one route; use a processor for each topic, or a consumer group",
            )
        } else if !matches!(self.policy.order, None | Some(Order::Unordered)) {
            Some("a share group delivers in no order; use Order::Unordered, or a consumer group")
        } else if self.routes.iter().any(|route| route.topics.is_pattern()) {
            Some(
                "a share group cannot subscribe to a pattern; name the topics, or use a consumer group",
            )
        } else if self.is_bounded {
            Some(
                "a share group has no position that could reach an end; until_end and redrive need a consumer group",
            )
        } else if self.policy.delay().is_some() {
            Some(
                "a share group's record would spend its lock and its delivery attempts while it waits; delay needs a consumer group",
            )
        } else if self.max_metadata != MAX_METADATA_LENGTH
            || self.on_full_metadata != FullMetadata::Continue
        {
            Some("a share group has no commit metadata; its settings need a consumer group")
        } else {
            None
        }
    }
}

const TOPIC_NAME_RULE: &str =
    "a topic name must have 1 to 249 of the characters a-z, A-Z, 0-9, '.', '_' and '-'";
pub(crate) const CONCURRENCY_RULE: &str = "concurrency must be from 1 to 100000";
pub(crate) const RATE_RULE: &str =
    "a rate limit needs at least 1 call, and a period that is not zero";

pub(crate) fn is_concurrency(calls: usize) -> bool {
    (1..=100_000).contains(&calls)
}

pub(crate) fn rate(calls: u32, period: Duration) -> Option<Rate> {
    Some(Rate::new(calls, period.min(FOREVER)))
}

pub(crate) fn is_rate(rate: Option<Rate>) -> bool {
    rate.is_none_or(|rate| rate.calls > 0 && !rate.period.is_zero())
}
