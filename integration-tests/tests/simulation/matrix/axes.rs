//! The axes of a scenario, and the pairs of values that do not combine.
//!
//! To add a value, name it here, give it its effect where the compiler asks for one, and add a rule
//! if some API cannot express it. The generator then combines it with all other values. The first
//! value of each axis is its default.

use std::time::Duration;

use super::scenario::{Rule, Values, axes, not, of};

axes! {
    /// How the application receives its records.
    api: Api {
        Run,
        /// As a route, its store names the records that it cannot take, like a sink's.
        Batches,
        Stream,
        /// `run_sink`, whose store names the records that it cannot take for now.
        Sink,
        Transform,
        ExactlyOnce,
        ExactlyOnceInOrder,
        /// A poll loop that commits after each poll, and seeks back after a failure.
        Poll,
        /// A `recv` loop that stops in the middle of a fetch to process a few messages, commits its
        /// position, and cancels calls.
        Recv,
        /// Partition streams, whose tasks drop their stream after a failure.
        Streams,
        /// The same with `enable.auto.offset.store=false`.
        StoringStreams,
        ShareRun,
        ShareSink,
        SharePoll,
    }
    subscription: Subscription {
        Names,
        Pattern,
        RouteNames,
        RoutePatterns,
        /// Named routes beside a pattern route. They opt out of the processor's breaker and last
        /// resort if the scenario has none.
        RouteBoth,
    }
    life: Life {
        Service,
        /// A service with `ready_when_caught_up`.
        Ready,
        Job,
        JobOfThree,
        Redrive,
        /// The service restarts more often than any timer of the client fires.
        Restarts,
    }
    group: Group { Range, Cooperative, Kip848, }
    identity: Identity { Dynamic, Static, }
    start: Start {
        NewGroup,
        /// The group has committed offsets, and `auto.offset.reset` is `latest`, which must not
        /// apply to a lost offset.
        Resumed,
        /// A new group with `latest`, whose members start together on topics that have a history.
        AtEnd,
    }
    /// The network between the members and the brokers.
    link: Link {
        /// A round trip of 2 ms.
        Zone,
        /// A round trip of 100 ms.
        Region,
        /// Each read and write takes 300 ms, as with brokers on object storage.
        Storage,
    }
    /// Settings that must change no promise.
    client: Client {
        Plain,
        /// `partitioner=consistent`, and outputs whose keys select their partitions.
        Partitioner,
        /// `ConsumerConfig::librdkafka()` supplies the isolation level and the partitioner.
        Librdkafka,
        NoClusterCheck,
        /// `session.timeout.ms` states the broker's value under KIP-848.
        StatedSession,
    }
    /// How a poll loop commits.
    caller: Caller {
        Awaits,
        /// It also commits each record, and awaits a commit only at a revocation.
        CommitsEachRecord,
    }
    order: Order { Key, Partition, Unordered, NonNullKey, }
    controls: Controls {
        None,
        RateLimit,
        RetryFor,
        HandlerTimeout,
        /// The handler leaves it to the breaker to recognize an outage of all keys.
        Breaker,
        BreakerAndRetryFor,
        Pause,
        RoutePause,
        /// The processor is paused and resumed while one of its routes is paused.
        BothPauses,
    }
    slots: Slots {
        Fixed,
        /// `adaptive_concurrency`, and a handler that reports an outage of all keys as
        /// `Overloaded`.
        Adaptive,
    }
    timing: Timing { AtOnce, Delayed, }
    last_resort: LastResort {
        LetterTopic,
        LetterSink,
        Skip,
        Stop,
        /// A dead-letter topic that another route of the same processor reads. That route takes
        /// single records, whatever the others' kind.
        RetryRoute,
    }
    keys: Keys {
        Even,
        /// One key has nine records in ten.
        Hot,
        Null,
        /// Each record has a key of its own.
        Distinct,
    }
    load: Load {
        Light,
        /// More records than a drain can finish.
        Backlog,
        /// One partition receives nothing after the start.
        Quiet,
        /// Committed and aborted transactions, and one that is open at the start.
        Transactional,
        Large,
        /// Outputs that exceed the budget several times, and one input whose outputs nearly fill
        /// it.
        FanOut,
        /// The least `buffer.memory`, and bursts of large records.
        SmallBudget,
        /// A backlog of small records that exceeds the least `buffer.memory`.
        Flood,
        /// `SmallBudget` with a busy key, beside 1,000 idle partitions.
        Wide,
    }
    cluster: Cluster {
        Current,
        /// `transaction.version` 1, and leaders that do not verify a transaction's partitions, as
        /// before Kafka 3.6.
        OldTransactions,
        /// The producer epoch is exhausted after a few transactions.
        LastEpochs,
        /// `offset.metadata.max.bytes` has room for two ranges.
        ShortMetadata,
        /// It has room for one stuck key, but not for the holes that this key leaves in a backlog.
        KeyMetadata,
        /// The broker closes the connection at a large request, and `max.request.size` is not set.
        RequestLimit,
    }
    handler: Handler {
        None,
        Poison,
        PoisonRun,
        /// Every fifth record fails once.
        Flaky,
        RetryAfter,
        SomeKeysDown,
        AllDown,
        /// The same with plain errors and no breaker, so that the last resort applies to good
        /// records.
        Unmarked,
        /// An outage in which every second record succeeds without the dependency.
        Filtered,
        /// The same, but those records return at once, and the handler does not exclude them from
        /// the breaker.
        FilteredAtOnce,
        Hang,
        /// All calls of one partition hang.
        PartitionHangs,
        /// A few calls take longer than a drain.
        Slow,
        /// Most keys of a partition need one dependency, and a few need another, which recovers
        /// first.
        TwoDependencies,
        /// Every second call of a partition returns at once, and the others are slow.
        CacheHits,
        /// The dependency accepts only a few calls in each second.
        Quota,
        /// One record in a hundred hangs until its `handler_timeout`.
        RareTimeouts,
        /// A fifth of a partition's records meet an outage, under a rate limit.
        FifthDown,
    }
    topic: Topic {
        None,
        InputMissing,
        InputDenied,
        InputLeaderless,
        OutputMissing,
        OutputDenied,
        OutputLeaderless,
        LettersMissing,
        LettersDenied,
        LettersLeaderless,
        /// Every tenth output exceeds `max.message.bytes`.
        RejectedOutputs,
        DeletedRecords,
        Recreated,
        /// The members fail over to a mirror, which has the commits but lacks the latest records of
        /// a partition.
        Mirrored,
    }
    /// `on_unwritable_topic`, where an output or dead-letter topic is missing or denied. No other
    /// scenario sets it.
    unwritable: Unwritable { Wait, FailRecord, Stop, }
    broker: Broker {
        None,
        Quota,
        /// Every write takes half a second, throughout the run.
        Slow,
        /// SyncGroup and KIP-848 heartbeats are late.
        SlowAssignment,
        DamagedConnections,
        /// Requests fail before or after they are applied, lose their responses, or arrive after
        /// their timeouts.
        FailingRequests,
        /// Brokers die, leaders and coordinators move, and transactional ids expire.
        Failovers,
        /// Offsets expire after a minute, and the group is idle for longer.
        ShortRetention,
        /// Each type of request gets the codes with which hosted services report trouble that
        /// passes.
        AmbiguousCodes,
        /// Connections close, and authentications are then refused for a second.
        RefusedLogins,
        /// A response with large records takes longer than the request timeout.
        LowBandwidth,
        /// OffsetFetch fails for longer than `default.api.timeout.ms`, while the members restart.
        LoadingOffsets,
        /// One broker of three has a round trip of 2 s. It leads only the troubled partition.
        SlowNode,
        /// That broker does not respond at all.
        FrozenNode,
    }
    member: Member {
        None,
        Join,
        Leave,
        Crash,
        /// After TxnOffsetCommit, with a transaction timeout that exceeds the session timeout.
        CrashInTransaction,
        /// For longer than the session and transaction timeouts.
        Freeze,
        /// The broker removes it from the group, and it continues until its next heartbeat.
        Expelled,
        /// All members restart with one more topic.
        Resubscribe,
        /// More members join than the range assignor has partitions for.
        Standbys,
        /// Members join and leave every few seconds.
        Churn,
    }
    /// When the trouble begins.
    onset: Onset { AtStart, Later, }
    /// What an operator does shortly before the trouble ends.
    remedy: Remedy { Wait, Skip, DeadLetter, Restart, }
    metadata: Metadata {
        Continue,
        /// `FullMetadata::Wait`, with the broker's limit as `max_commit_metadata`.
        Wait,
    }
    records: Records {
        Decodable,
        /// The handler fails on the poison records with a bare `NotDecodable`.
        Undecodable,
    }
    assignment: Assignment {
        ByGroup,
        /// One process assigns all partitions to itself, and commits them under the group's id.
        Manual,
    }
    /// When a poll loop commits, besides at a revocation.
    commits: Commits {
        EachPoll,
        /// `enable.auto.commit`.
        Automatic,
        /// After one poll in five.
        Seldom,
    }
    fetches: Fetches {
        Default,
        /// Random limits for the bytes and the wait of a fetch, and for the records of a poll.
        Limited,
        /// Three brokers in three racks replicate each partition, and the members read from their
        /// own racks.
        FromFollowers,
    }
    /// What `DamagedConnections` does to the connections.
    damage: Damage {
        Responses,
        /// A member's traffic to one broker or to all is lost, or arrives seconds later, for up to
        /// about a session timeout.
        Cuts,
        /// Fetches and lookups return errors or corrupt batches, and partitions lose their leaders
        /// or change their epochs.
        Reads,
    }
    /// What acknowledges the records under `Api::Stream`.
    receiver: Receiver {
        Tasks,
        /// `start_actor` in place of `stream`, with a supervised actor whose restarts drop replies.
        RestartingActor,
    }
    /// What happens when failures have nearly filled a partition.
    when_full: WhenFull {
        Wait,
        /// `give_up_when_full`.
        GiveUp,
    }
    /// `share.acquire.mode`.
    acquire: Acquire { RecordLimit, BatchOptimized, }
}

pub(super) const TROUBLES: [&str; 4] = ["handler", "topic", "broker", "member"];

/// The values that need many records or partitions. `.ci/full matrix` runs their pairs.
pub(super) fn expensive() -> [Values; 2] {
    [
        of([Load::Flood, Load::Wide]),
        of([Handler::CacheHits, Handler::Quota]),
    ]
}

#[rustfmt::skip]
pub(super) fn rules() -> Vec<Rule> {
    use Api::{Batches, ExactlyOnce, ExactlyOnceInOrder, Poll, Recv, Run, SharePoll, ShareRun, ShareSink, Sink, StoringStreams, Stream, Streams, Transform};
    let plain = of([Poll, Recv, Streams, StoringStreams, SharePoll]);
    let share = of([ShareRun, ShareSink, SharePoll]);
    let share_processor = of([ShareRun, ShareSink]);
    let routes = of([Subscription::RouteNames, Subscription::RoutePatterns, Subscription::RouteBoth]);
    let jobs = of([Life::Job, Life::JobOfThree, Life::Redrive]);
    let outputs = of([Topic::OutputMissing, Topic::OutputDenied, Topic::OutputLeaderless, Topic::RejectedOutputs]);
    let letters = of([Topic::LettersMissing, Topic::LettersDenied, Topic::LettersLeaderless]);
    let no_outputs = not([Transform, ExactlyOnce, ExactlyOnceInOrder]);
    vec![
        // The builder refuses these, and the matrix checks that it gives the reason.
        Rule::refused(of([Stream]), routes, "routes begin with router() and end with run_routes()"),
        Rule::refused(share_processor, routes, "a share group cannot acquire records for one route"),
        Rule::refused(share_processor, of([Subscription::Pattern]), "a share group cannot subscribe to a pattern"),
        Rule::refused(share_processor, jobs, "until_end and redrive need a consumer group"),
        Rule::refused(share_processor, of([Order::Partition, Order::NonNullKey]), "a share group delivers in no order"),
        Rule::refused(of([Stream]), of([Controls::HandlerTimeout]), "handler_timeout cannot cancel the work of a stream"),
        Rule::refused(of([Sink, ShareSink]), of([Slots::Adaptive]), "adaptive_concurrency cannot judge a sink's writes"),
        Rule::refused(share_processor, of([Timing::Delayed]), "delay needs a consumer group"),
        Rule::refused(share_processor, of([Metadata::Wait]), "a share group has no commit metadata"),
        Rule::refused(share_processor, of([WhenFull::GiveUp]), "give_up_when_full needs a consumer group"),
        Rule::refused(of([LastResort::Stop]), of([WhenFull::GiveUp]), "give_up_when_full needs more than one attempt, and dead_letter_topic"),
        Rule::refused(share, of([Life::Ready]), "a share group does not report the ends of its partitions"),
        Rule::refused(share, not([Start::NewGroup]), "set share.auto.offset.reset on the share group"),

        // Only a processor has these settings.
        Rule::meaningless(plain, routes),
        Rule::meaningless(plain, jobs),
        Rule::meaningless(plain, not([Order::Key])),
        Rule::meaningless(plain, not([Controls::None])),
        Rule::meaningless(plain, not([LastResort::LetterTopic])),
        Rule::meaningless(plain, of([Slots::Adaptive])),
        Rule::meaningless(plain, of([Timing::Delayed])),
        Rule::meaningless(plain, of([Metadata::Wait])),
        Rule::meaningless(plain, of([WhenFull::GiveUp])),
        // The setting implies that the partition waits for its metadata.
        Rule::meaningless(of([Metadata::Continue]), of([WhenFull::GiveUp])),
        Rule::meaningless(plain, of([Records::Undecodable])),
        Rule::meaningless(plain, letters),
        Rule::meaningless(plain, of([Handler::RetryAfter])),
        Rule::meaningless(plain, of([Remedy::Skip, Remedy::DeadLetter])),
        Rule::meaningless(not([Group::Kip848]), of([Client::StatedSession])),
        // An actor has the settings of a stream, because the processor cannot cancel the work of
        // either.
        Rule::meaningless(not([Stream]), of([Receiver::RestartingActor])),
        // Only a poll loop makes its own commits.
        Rule::meaningless(not([Poll, Recv]), of([Caller::CommitsEachRecord])),
        Rule::meaningless(not([Poll]), not([Commits::EachPoll])),
        Rule::meaningless(of([Caller::CommitsEachRecord]), not([Commits::EachPoll])),
        // A manual assignment names its partitions, and has no other member.
        Rule::meaningless(not([Poll, Recv, Streams, StoringStreams]), of([Assignment::Manual])),
        Rule::meaningless(not([Subscription::Names]), of([Assignment::Manual])),
        Rule::meaningless(not([Member::None]), of([Assignment::Manual])),
        Rule::meaningless(not([Group::Range]), of([Assignment::Manual])),
        Rule::meaningless(of([Identity::Static]), of([Assignment::Manual])),
        Rule::meaningless(of([Broker::SlowAssignment]), of([Assignment::Manual])),
        Rule::meaningless(not([Broker::DamagedConnections]), not([Damage::Responses])),
        // The others cannot fetch a corrupt batch again. A share group has its own kind of fetch,
        // which only leaders serve.
        Rule::meaningless(not([Poll]), of([Damage::Reads])),
        Rule::meaningless(share, not([Fetches::Default])),
        Rule::meaningless(of([Broker::SlowNode, Broker::FrozenNode]), of([Fetches::FromFollowers])),
        // A share group has one protocol, and neither offsets nor static members.
        Rule::meaningless(of([SharePoll]), of([Subscription::Pattern])),
        Rule::meaningless(not([ShareRun, ShareSink]), of([Acquire::BatchOptimized])),
        Rule::meaningless(share, not([Group::Range])),
        Rule::meaningless(share, of([Identity::Static])),
        Rule::meaningless(share, not([Cluster::Current])),
        Rule::meaningless(share, of([Broker::ShortRetention, Broker::SlowAssignment, Broker::LoadingOffsets])),
        // Each of these needs the thing that it disturbs.
        Rule::meaningless(no_outputs, outputs),
        Rule::meaningless(no_outputs, of([Client::Partitioner])),
        Rule::meaningless(no_outputs, of([Load::FanOut])),
        Rule::meaningless(not([ExactlyOnce, ExactlyOnceInOrder]), of([Member::CrashInTransaction])),
        Rule::meaningless(not([ExactlyOnce, ExactlyOnceInOrder]), of([Cluster::OldTransactions, Cluster::LastEpochs])),
        Rule::meaningless(not([LastResort::LetterTopic]), letters),
        Rule::meaningless(not([Topic::OutputMissing, Topic::OutputDenied, Topic::LettersMissing, Topic::LettersDenied]), not([Unwritable::Wait])),
        Rule::meaningless(of([LastResort::Skip, LastResort::Stop]), of([Remedy::DeadLetter])),
        Rule::meaningless(of([Subscription::Names, Subscription::Pattern]), of([Controls::RoutePause, Controls::BothPauses])),
        Rule::meaningless(not([Run]), of([Controls::RoutePause, Controls::BothPauses])),
        // A call of the others has several records, or does not return the result itself.
        Rule::meaningless(not([Run, ShareRun, Transform, ExactlyOnce, ExactlyOnceInOrder]), of([Handler::FilteredAtOnce])),
        Rule::meaningless(not([Run, Batches, Sink, Transform, ExactlyOnce]), of([LastResort::RetryRoute])),
        Rule::meaningless(of([Subscription::Names, Subscription::Pattern]), of([LastResort::RetryRoute])),
        Rule::meaningless(of([Life::Redrive]), of([LastResort::RetryRoute])),
        Rule::meaningless(of([Handler::Unmarked]), of([Controls::Breaker, Controls::BreakerAndRetryFor])),
        Rule::meaningless(plain, of([Handler::Unmarked])),
        // A job would give up all its records, and end before it has met another trouble.
        Rule::meaningless(jobs, of([Handler::Unmarked])),
        Rule::meaningless(not([Load::Backlog, Load::Flood]), of([Handler::CacheHits, Handler::Quota])),
        Rule::meaningless(not([Controls::HandlerTimeout]), of([Handler::RareTimeouts])),
        Rule::meaningless(not([Controls::RateLimit]), of([Handler::FifthDown])),
        Rule::meaningless(not([Handler::PoisonRun]), of([Records::Undecodable])),
        // A mirror copies neither a share group's state nor open transactions, and a job would lose
        // the end that it waits for.
        Rule::meaningless(share, of([Topic::Mirrored])),
        Rule::meaningless(jobs, of([Topic::Mirrored])),
        Rule::meaningless(of([Load::Transactional]), of([Topic::Mirrored])),
        // A job that starts at the end has no work.
        Rule::meaningless(jobs, of([Start::AtEnd])),
        // A job would have ended by then.
        Rule::meaningless(jobs, of([Onset::Later])),
    ]
}

impl Scenario {
    /// Whether a start that `latest` has chosen is committed. A loop needs automatic commits for
    /// that, so a new group at the end has them besides its own.
    pub(super) fn commits_start(self) -> bool {
        let is_manual =
            matches!(self.api, Api::Poll | Api::Recv) && self.commits != Commits::Automatic;
        !is_manual || self.start.is_at_end()
    }

    /// Whether the handler's trouble concerns a dependency or a slot that all records need.
    pub(super) fn shares_handler(&self) -> bool {
        // A poll loop has one thread, and a sink one write at a time.
        let has_one_slot = self.api.is_sink() || self.api.is_loop();
        self.handler.is_full_outage()
            || matches!(self.handler, Handler::Unmarked | Handler::Quota)
            || has_one_slot && (self.handler.has_long_calls() || self.handler == Handler::CacheHits)
    }

    /// Whether the broker's trouble concerns requests or a link that all partitions need.
    pub(super) const fn shares_broker(&self) -> bool {
        self.broker.loses_requests()
            || matches!(
                self.broker,
                Broker::Quota | Broker::LowBandwidth | Broker::LoadingOffsets
            )
    }

    /// Whether the application has chosen that the troubled outputs fail their inputs.
    pub(super) fn fails_unwritable_outputs(&self) -> bool {
        self.unwritable == Unwritable::FailRecord && self.topic.blocks_outputs()
    }
}

impl Api {
    pub(super) const fn is_share(self) -> bool {
        matches!(self, Self::ShareRun | Self::ShareSink | Self::SharePoll)
    }

    pub(super) const fn is_sink(self) -> bool {
        matches!(self, Self::Sink | Self::ShareSink)
    }

    pub(super) const fn is_streams(self) -> bool {
        matches!(self, Self::Streams | Self::StoringStreams)
    }

    /// Whether one task both receives and processes the records.
    pub(super) const fn is_loop(self) -> bool {
        matches!(self, Self::Poll | Self::Recv | Self::SharePoll)
    }

    pub(super) const fn is_processor(self) -> bool {
        !self.is_streams() && !self.is_loop()
    }

    pub(super) const fn is_exactly_once(self) -> bool {
        matches!(self, Self::ExactlyOnce | Self::ExactlyOnceInOrder)
    }

    pub(super) const fn has_outputs(self) -> bool {
        self.is_exactly_once() || matches!(self, Self::Transform)
    }
}

impl Subscription {
    pub(super) const fn has_routes(self) -> bool {
        !matches!(self, Self::Names | Self::Pattern)
    }

    pub(super) const fn has_pattern(self) -> bool {
        !matches!(self, Self::Names | Self::RouteNames)
    }

    /// Whether the application names the topic that input trouble concerns. A pattern simply does
    /// not match a missing topic.
    pub(super) const fn has_names(self) -> bool {
        !matches!(self, Self::Pattern | Self::RoutePatterns)
    }
}

impl Life {
    pub(super) const fn is_job(self) -> bool {
        matches!(self, Self::Job | Self::JobOfThree | Self::Redrive)
    }
}

impl Start {
    pub(super) const fn is_at_end(self) -> bool {
        matches!(self, Self::AtEnd)
    }
}

impl Link {
    pub(super) const fn round_trip(self) -> Duration {
        Duration::from_millis(match self {
            Self::Zone | Self::Storage => 2,
            Self::Region => 100,
        })
    }

    /// How long the broker needs for a read or a write.
    pub(super) const fn storage_time(self) -> Duration {
        Duration::from_millis(match self {
            Self::Zone | Self::Region => 0,
            Self::Storage => 300,
        })
    }

    pub(super) fn to_broker(self) -> test_broker::Link {
        test_broker::Link::default().round_trip(self.round_trip())
    }
}

impl Cluster {
    /// The brokers' `offset.metadata.max.bytes`. A client with the defaults uses half of the usual
    /// value.
    pub(super) const fn metadata_bytes(self) -> usize {
        match self {
            Self::ShortMetadata => 20,
            Self::KeyMetadata => 104,
            Self::Current | Self::OldTransactions | Self::LastEpochs | Self::RequestLimit => 8192,
        }
    }
}

impl Controls {
    pub(super) const fn has_breaker(self) -> bool {
        matches!(self, Self::Breaker | Self::BreakerAndRetryFor)
    }

    pub(super) const fn has_deadline(self) -> bool {
        matches!(self, Self::RetryFor | Self::BreakerAndRetryFor)
    }
}

impl Handler {
    pub(super) const fn is_poison(self) -> bool {
        matches!(self, Self::Poison | Self::PoisonRun | Self::Unmarked)
    }

    pub(super) const fn is_full_outage(self) -> bool {
        matches!(self, Self::AllDown | Self::Filtered | Self::FilteredAtOnce)
    }

    pub(super) const fn has_long_calls(self) -> bool {
        matches!(
            self,
            Self::Hang | Self::Slow | Self::PartitionHangs | Self::RareTimeouts
        )
    }
}

impl Topic {
    /// The input topic is absent from the member's metadata.
    pub(super) const fn hides_input(self) -> bool {
        matches!(self, Self::InputMissing | Self::InputDenied)
    }

    /// The error with which the broker reports a missing or denied output or dead-letter topic.
    pub(super) const fn unwritable_error(self) -> Option<&'static str> {
        match self {
            Self::OutputMissing | Self::LettersMissing => Some("UNKNOWN_TOPIC_OR_PARTITION"),
            Self::OutputDenied | Self::LettersDenied => Some("TOPIC_AUTHORIZATION_FAILED"),
            _ => None,
        }
    }

    pub(super) const fn blocks_outputs(self) -> bool {
        matches!(
            self,
            Self::OutputMissing | Self::OutputDenied | Self::OutputLeaderless
        )
    }

    pub(super) const fn blocks_letters(self) -> bool {
        matches!(
            self,
            Self::LettersMissing | Self::LettersDenied | Self::LettersLeaderless
        )
    }
}

impl Broker {
    pub(super) const fn is_of_one_node(self) -> bool {
        matches!(self, Self::SlowNode | Self::FrozenNode)
    }

    /// Whether any request can fail or time out, including a final commit.
    pub(super) const fn loses_requests(self) -> bool {
        matches!(
            self,
            Self::DamagedConnections
                | Self::FailingRequests
                | Self::Failovers
                | Self::RefusedLogins
        )
    }
}

impl Member {
    pub(super) const fn is_graceful(self) -> bool {
        !matches!(
            self,
            Self::Crash | Self::CrashInTransaction | Self::Freeze | Self::Expelled
        )
    }
}
