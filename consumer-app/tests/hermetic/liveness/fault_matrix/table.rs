//! The cells of the fault matrix.

use std::error::Error;
use std::fmt;

use consumer_app::ErrorCode;
use test_broker::ApiKey;

macro_rules! codes {
    ($($name:ident)*) => { &[$(ErrorCode::$name),*] };
}

// The codes that Kafka documents for each response, and those that the Java consumer handles for
// it.
const API_VERSIONS: &[ErrorCode] = codes![UNSUPPORTED_VERSION INVALID_REQUEST];
const SASL_HANDSHAKE: &[ErrorCode] = codes![UNSUPPORTED_SASL_MECHANISM ILLEGAL_SASL_STATE];
const SASL_AUTHENTICATE: &[ErrorCode] = codes![SASL_AUTHENTICATION_FAILED ILLEGAL_SASL_STATE];
const METADATA: &[ErrorCode] = codes![REBOOTSTRAP_REQUIRED];
const METADATA_TOPIC: &[ErrorCode] = codes![
    LEADER_NOT_AVAILABLE INVALID_TOPIC_EXCEPTION TOPIC_AUTHORIZATION_FAILED INVALID_REPLICATION_FACTOR
];
/// A failure for an assigned partition. A subscription waits for its topics to be created, as in
/// the Java client.
const NO_SUCH_TOPIC: &[ErrorCode] = codes![UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_ID];
const METADATA_PARTITION: &[ErrorCode] =
    codes![LEADER_NOT_AVAILABLE REPLICA_NOT_AVAILABLE LISTENER_NOT_FOUND];
/// Common to all requests to a partition's leader.
const LEADER: &[ErrorCode] = codes![
    TOPIC_AUTHORIZATION_FAILED REPLICA_NOT_AVAILABLE NOT_LEADER_OR_FOLLOWER FENCED_LEADER_EPOCH UNKNOWN_LEADER_EPOCH
    UNKNOWN_TOPIC_OR_PARTITION KAFKA_STORAGE_ERROR LEADER_NOT_AVAILABLE OFFSET_NOT_AVAILABLE
];
const LIST_OFFSETS: &[ErrorCode] =
    codes![UNSUPPORTED_FOR_MESSAGE_FORMAT UNSUPPORTED_VERSION REQUEST_TIMED_OUT];
const FETCH: &[ErrorCode] =
    codes![FETCH_SESSION_ID_NOT_FOUND INVALID_FETCH_SESSION_EPOCH FETCH_SESSION_TOPIC_ID_ERROR];
const FETCH_PARTITION: &[ErrorCode] = codes![
    OFFSET_OUT_OF_RANGE UNSUPPORTED_COMPRESSION_TYPE CORRUPT_MESSAGE UNKNOWN_TOPIC_ID INCONSISTENT_TOPIC_ID
];
/// Common to all requests about a group.
const GROUP: &[ErrorCode] = codes![
    COORDINATOR_LOAD_IN_PROGRESS COORDINATOR_NOT_AVAILABLE NOT_COORDINATOR GROUP_AUTHORIZATION_FAILED
];
const FIND_COORDINATOR: &[ErrorCode] = codes![INVALID_REQUEST];
const MEMBER: &[ErrorCode] = codes![UNKNOWN_MEMBER_ID FENCED_INSTANCE_ID];
const GENERATION: &[ErrorCode] = codes![ILLEGAL_GENERATION REBALANCE_IN_PROGRESS];
const JOIN_GROUP: &[ErrorCode] = codes![
    INCONSISTENT_GROUP_PROTOCOL INVALID_SESSION_TIMEOUT INVALID_GROUP_ID GROUP_MAX_SIZE_REACHED MEMBER_ID_REQUIRED
    REBALANCE_IN_PROGRESS UNSUPPORTED_VERSION
];
const SYNC_GROUP: &[ErrorCode] = codes![INCONSISTENT_GROUP_PROTOCOL];
const CONSUMER_GROUP_HEARTBEAT: &[ErrorCode] = codes![
    INVALID_REQUEST FENCED_MEMBER_EPOCH UNSUPPORTED_ASSIGNOR UNRELEASED_INSTANCE_ID GROUP_MAX_SIZE_REACHED
    TOPIC_AUTHORIZATION_FAILED INVALID_REGULAR_EXPRESSION GROUP_ID_NOT_FOUND UNSUPPORTED_VERSION
];
const OFFSET_COMMIT: &[ErrorCode] = codes![
    UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_ID REQUEST_TIMED_OUT OFFSET_METADATA_TOO_LARGE INVALID_COMMIT_OFFSET_SIZE
    TOPIC_AUTHORIZATION_FAILED GROUP_ID_NOT_FOUND STALE_MEMBER_EPOCH
];
const OFFSET_FETCH: &[ErrorCode] = codes![UNKNOWN_MEMBER_ID STALE_MEMBER_EPOCH];
const OFFSET_FETCH_PARTITION: &[ErrorCode] = codes![
    UNKNOWN_TOPIC_OR_PARTITION TOPIC_AUTHORIZATION_FAILED UNSTABLE_OFFSET_COMMIT
];
// The codes that Java's `TransactionManager` and `Sender` handle, in the classes of KIP-1050.
// `Cell::reaction` uses the classes.
const RETRIABLE_AT_COORDINATOR: &[ErrorCode] = codes![
    COORDINATOR_LOAD_IN_PROGRESS COORDINATOR_NOT_AVAILABLE NOT_COORDINATOR REQUEST_TIMED_OUT
];
const RETRIABLE_AT_LEADER: &[ErrorCode] = codes![
    NOT_LEADER_OR_FOLLOWER NOT_ENOUGH_REPLICAS NOT_ENOUGH_REPLICAS_AFTER_APPEND REQUEST_TIMED_OUT KAFKA_STORAGE_ERROR
    CORRUPT_MESSAGE
];
const CONCURRENT: &[ErrorCode] = codes![CONCURRENT_TRANSACTIONS];
const ABORTABLE: &[ErrorCode] =
    codes![TRANSACTION_ABORTABLE INVALID_TXN_STATE INVALID_PRODUCER_ID_MAPPING];
const FENCED: &[ErrorCode] = codes![PRODUCER_FENCED INVALID_PRODUCER_EPOCH];
const SEQUENCE: &[ErrorCode] = codes![OUT_OF_ORDER_SEQUENCE_NUMBER UNKNOWN_PRODUCER_ID];
const INPUT_OFFSETS: &[ErrorCode] = codes![
    ILLEGAL_GENERATION UNKNOWN_MEMBER_ID FENCED_INSTANCE_ID OFFSET_METADATA_TOO_LARGE INVALID_COMMIT_OFFSET_SIZE
];
const MISSING_TOPIC: &[ErrorCode] = codes![UNKNOWN_TOPIC_OR_PARTITION];
const BAD_RECORD: &[ErrorCode] =
    codes![MESSAGE_TOO_LARGE RECORD_LIST_TOO_LARGE INVALID_RECORD INVALID_TIMESTAMP];
// The class of invalid configurations, by the requests that can return them.
const ID_ACL: &[ErrorCode] = codes![TRANSACTIONAL_ID_AUTHORIZATION_FAILED];
const GROUP_ACL: &[ErrorCode] = codes![GROUP_AUTHORIZATION_FAILED];
const TOPIC_ACL: &[ErrorCode] = codes![TOPIC_AUTHORIZATION_FAILED];
const CLUSTER_ACL: &[ErrorCode] = codes![CLUSTER_AUTHORIZATION_FAILED];
const INIT_PRODUCER_ID: &[ErrorCode] = codes![INVALID_TRANSACTION_TIMEOUT];
const PRODUCE: &[ErrorCode] =
    codes![INVALID_TOPIC_EXCEPTION INVALID_REQUIRED_ACKS UNSUPPORTED_COMPRESSION_TYPE];
/// Possible in any response. Kafka has not assigned the second code.
const ANY: &[ErrorCode] = &[ErrorCode::UNKNOWN_SERVER_ERROR, ErrorCode(30_000)];

/// Which requests fail, and where in the response the error code is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Request,
    Topic,
    Partition,
    LeaderNode,
    CoordinatorNode,
}

/// How the consumer gets its partition: by manual assignment or by one of the group protocols. A
/// pipeline is in a classic group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Assigned,
    Classic,
    Consumer,
    Pipeline(Writes),
}

/// How a pipeline writes: at least once, or in the transactions of a protocol version (KIP-890).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Writes {
    Idempotent,
    V1,
    V2,
}

/// What a pipeline must do about a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reaction {
    /// It sends the request again, and one failure aborts no transaction.
    Resend,
    /// It continues, after an abort if necessary. A Java application would abort, or create a new
    /// producer.
    Recover,
    /// It stops with `CannotWrite`, and names the cause.
    Stop,
    /// It stops with `RecordFailed`, and names the cause.
    FailRecord,
    /// Kafka leaves the choice to the client.
    RecoverOrStop,
}

/// What the consumer is doing when the fault begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Activity {
    Starting,
    Reading,
    Reconnecting,
    /// Validating its position after a leader change.
    Validating,
    /// Leaving the group and joining it again.
    Resubscribing,
    ManualCommit,
    AutoCommit,
    Writing,
    /// Aborting a transaction and bumping the producer's epoch.
    Recovering,
    /// Looking for a transaction coordinator that has moved.
    Relocating,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    Code(ErrorCode),
    Disconnect,
    /// The response is late, but within the request timeout.
    Delay,
    NoResponse,
    /// The node closes the connection at the request and then rejects the login.
    Authentication,
    /// The node applies the request, and yet returns this code.
    CodeAfterApplying(ErrorCode),
    DisconnectAfterApplying,
    NoResponseAfterApplying,
    /// The node applies the request after the client has given up on it.
    LateRequest,
}

impl Failure {
    /// Whether the error identifies this failure: by Kafka's name, by a variant of its own, or in
    /// words.
    pub(super) fn is_cause_of(self, error: &impl Error) -> bool {
        let text = format!("{error} {error:?}");
        let signs: &[&str] = match self {
            Self::CodeAfterApplying(code) => return Self::Code(code).is_cause_of(error),
            Self::Code(code) if text.contains(&code.to_string()) => return true,
            Self::Code(ErrorCode::SASL_AUTHENTICATION_FAILED) | Self::Authentication => &[
                "reason: Refused",
                "reason: TemporarilyRefused",
                "SASL_AUTHENTICATION_FAILED",
            ],
            Self::Code(ErrorCode::UNSUPPORTED_SASL_MECHANISM) => &["reason: Mechanism"],
            Self::Code(ErrorCode::ILLEGAL_SASL_STATE) => &["reason: NotWanted"],
            Self::Code(ErrorCode::UNSUPPORTED_VERSION) => &["Unsupported"],
            Self::Code(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => &["TopicAuthorization"],
            Self::Code(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID) => {
                &["UnknownPartition"]
            }
            Self::Code(ErrorCode::INVALID_TOPIC_EXCEPTION) => &["InvalidTopic"],
            Self::Code(ErrorCode::CORRUPT_MESSAGE) => &["CorruptMessage"],
            Self::Code(ErrorCode::FENCED_INSTANCE_ID) => &["Fenced"],
            // Brokers before Kafka 2.7 send this code in place of PRODUCER_FENCED.
            Self::Code(ErrorCode::INVALID_PRODUCER_EPOCH) => &["PRODUCER_FENCED"],
            Self::Code(ErrorCode::REBALANCE_IN_PROGRESS) => &["Rebalanc"],
            Self::Code(_) => &[],
            Self::Disconnect | Self::DisconnectAfterApplying => &["closed the connection"],
            Self::Delay | Self::NoResponse | Self::NoResponseAfterApplying | Self::LateRequest => {
                &["Timeout", "TimedOut", "REQUEST_TIMED_OUT"]
            }
        };
        signs.iter().any(|sign| text.contains(sign))
    }

    /// Another process uses this member's `group.instance.id`. Rejoining would fence that process
    /// in turn.
    pub(super) const fn is_fatal(self) -> bool {
        matches!(
            self,
            Self::Code(ErrorCode::FENCED_INSTANCE_ID | ErrorCode::UNRELEASED_INSTANCE_ID)
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Frequency {
    Once,
    Permanent,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Cell {
    pub(super) api: ApiKey,
    pub(super) scope: Scope,
    pub(super) mode: Mode,
    pub(super) activity: Activity,
    pub(super) failure: Failure,
    pub(super) frequency: Frequency,
}

impl Cell {
    /// A pipeline has so many connections that their logins would be a large part of its cell's
    /// cost.
    pub(super) fn uses_sasl(self) -> bool {
        !matches!(self.mode, Mode::Pipeline(_)) || self.failure == Failure::Authentication
    }

    pub(super) fn reaction(self) -> Reaction {
        let code = match self.failure {
            Failure::Code(code) | Failure::CodeAfterApplying(code) => code,
            Failure::Authentication => return Reaction::RecoverOrStop,
            // Its epoch bump fences the retry's epoch.
            Failure::LateRequest if self.api == ApiKey::InitProducerId => return Reaction::Recover,
            _ => return Reaction::Resend,
        };
        let is_in = |classes: &[&[ErrorCode]]| classes.iter().any(|class| class.contains(&code));
        let (is_once, is_recovering) = (
            self.frequency == Frequency::Once,
            self.activity == Activity::Recovering,
        );
        match self.api {
            _ if is_in(&[RETRIABLE_AT_COORDINATOR, RETRIABLE_AT_LEADER, CONCURRENT]) => {
                Reaction::Resend
            }
            // KIP-1050 counts an unexpected code as application-recoverable, which allows a
            // restart.
            _ if is_in(&[ANY]) => Reaction::RecoverOrStop,
            _ if is_in(&[BAD_RECORD]) => Reaction::FailRecord,
            ApiKey::Produce if is_in(&[MISSING_TOPIC]) && is_once => Reaction::Resend,
            // The metadata still lists the topic.
            ApiKey::Produce if is_in(&[MISSING_TOPIC]) => Reaction::RecoverOrStop,
            // No other instance has a random id, so a coordinator's own abort must have made the
            // epoch stale.
            ApiKey::InitProducerId if is_in(&[FENCED]) && is_once => Reaction::Recover,
            ApiKey::InitProducerId if is_in(&[FENCED]) => Reaction::Stop,
            _ if is_in(&[ABORTABLE, FENCED, SEQUENCE, INPUT_OFFSETS, MISSING_TOPIC]) => {
                Reaction::Recover
            }
            // The epoch bump that follows makes up for a failed abort.
            ApiKey::EndTxn if is_recovering && is_once => Reaction::Recover,
            _ => Reaction::Stop,
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} {:?} {:?} {:?} {:?} ",
            self.api, self.scope, self.mode, self.activity, self.frequency
        )?;
        match self.failure {
            Failure::Code(code) => f.write_str(code.name().unwrap_or("UnknownCode")),
            Failure::CodeAfterApplying(code) => {
                write!(f, "{} AfterApplying", code.name().unwrap_or("UnknownCode"))
            }
            other => write!(f, "{other:?}"),
        }
    }
}

pub(super) fn cells() -> Vec<Cell> {
    use Activity::{
        AutoCommit, ManualCommit, Reading, Reconnecting, Recovering, Relocating, Resubscribing,
        Starting, Validating, Writing,
    };
    use Mode::{Assigned, Classic, Consumer, Pipeline};
    use Scope::{CoordinatorNode, LeaderNode, Partition, Request, Topic};
    type Row<'a> = (
        ApiKey,
        Scope,
        &'a [Mode],
        &'a [Activity],
        &'a [&'a [ErrorCode]],
    );
    const BOTH: &[Mode] = &[Classic, Consumer];
    const IDEMPOTENT: &[Mode] = &[Pipeline(Writes::Idempotent)];
    const V1: &[Mode] = &[Pipeline(Writes::V1)];
    const V2: &[Mode] = &[Pipeline(Writes::V2)];
    const V1_AND_V2: &[Mode] = &[Pipeline(Writes::V1), Pipeline(Writes::V2)];

    #[rustfmt::skip]
    let rows: &[Row<'_>] = &[
        (ApiKey::ApiVersions,            Request,         &[Assigned], &[Starting],                 &[API_VERSIONS]),
        (ApiKey::ApiVersions,            LeaderNode,      &[Assigned], &[Reconnecting],             &[API_VERSIONS]),
        (ApiKey::ApiVersions,            CoordinatorNode, BOTH,        &[Starting],                 &[API_VERSIONS]),
        (ApiKey::SaslHandshake,          Request,         &[Assigned], &[Starting],                 &[SASL_HANDSHAKE]),
        (ApiKey::SaslHandshake,          LeaderNode,      &[Assigned], &[Reconnecting],             &[SASL_HANDSHAKE]),
        (ApiKey::SaslHandshake,          CoordinatorNode, BOTH,        &[Starting],                 &[SASL_HANDSHAKE]),
        (ApiKey::SaslAuthenticate,       Request,         &[Assigned], &[Starting],                 &[SASL_AUTHENTICATE]),
        (ApiKey::SaslAuthenticate,       LeaderNode,      &[Assigned], &[Reconnecting],             &[SASL_AUTHENTICATE]),
        (ApiKey::SaslAuthenticate,       CoordinatorNode, BOTH,        &[Starting],                 &[SASL_AUTHENTICATE]),
        (ApiKey::Metadata,               Request,         &[Assigned], &[Starting, Reading],        &[METADATA]),
        (ApiKey::Metadata,               Request,         BOTH,        &[Starting],                 &[METADATA]),
        (ApiKey::Metadata,               Topic,           &[Assigned], &[Starting, Reading],        &[METADATA_TOPIC, NO_SUCH_TOPIC]),
        (ApiKey::Metadata,               Topic,           BOTH,        &[Starting, Reading],        &[METADATA_TOPIC]),
        (ApiKey::Metadata,               Partition,       &[Assigned], &[Starting, Reading],        &[METADATA_PARTITION]),
        (ApiKey::ListOffsets,            Request,         &[Assigned], &[Starting],                 &[LEADER, LIST_OFFSETS]),
        (ApiKey::OffsetForLeaderEpoch,   Request,         &[Assigned], &[Validating],               &[LEADER]),
        (ApiKey::Fetch,                  Request,         &[Assigned], &[Starting, Reading],        &[FETCH]),
        (ApiKey::Fetch,                  Partition,       &[Assigned], &[Reading],                  &[LEADER, FETCH_PARTITION]),
        (ApiKey::FindCoordinator,        Request,         BOTH,        &[Starting],                 &[GROUP, FIND_COORDINATOR]),
        (ApiKey::JoinGroup,              Request,         &[Classic],  &[Starting],                 &[GROUP, MEMBER, JOIN_GROUP]),
        (ApiKey::SyncGroup,              Request,         &[Classic],  &[Starting],                 &[GROUP, MEMBER, GENERATION, SYNC_GROUP]),
        (ApiKey::Heartbeat,              Request,         &[Classic],  &[Reading],                  &[GROUP, MEMBER, GENERATION]),
        (ApiKey::LeaveGroup,             Request,         &[Classic],  &[Resubscribing],            &[GROUP, MEMBER]),
        (ApiKey::ConsumerGroupHeartbeat, Request,         &[Consumer], &[Starting, Reading],        &[GROUP, MEMBER, CONSUMER_GROUP_HEARTBEAT]),
        (ApiKey::OffsetCommit,           Request,         BOTH,        &[ManualCommit, AutoCommit], &[GROUP, MEMBER, GENERATION, OFFSET_COMMIT]),
        (ApiKey::OffsetFetch,            Request,         BOTH,        &[Starting],                 &[GROUP, OFFSET_FETCH]),
        (ApiKey::OffsetFetch,            Partition,       BOTH,        &[Starting],                 &[OFFSET_FETCH_PARTITION]),
        (ApiKey::FindCoordinator,        Request,         V2,          &[Relocating],               &[RETRIABLE_AT_COORDINATOR, ID_ACL, FIND_COORDINATOR]),
        (ApiKey::InitProducerId,         Request,         IDEMPOTENT,  &[Starting],                 &[RETRIABLE_AT_COORDINATOR, CLUSTER_ACL]),
        (ApiKey::InitProducerId,         Request,         V2,          &[Starting],                 &[RETRIABLE_AT_COORDINATOR, CONCURRENT, FENCED, ID_ACL, CLUSTER_ACL, INIT_PRODUCER_ID]),
        (ApiKey::InitProducerId,         Request,         V1_AND_V2,   &[Recovering],               &[RETRIABLE_AT_COORDINATOR, CONCURRENT, FENCED, ID_ACL]),
        (ApiKey::AddPartitionsToTxn,     Request,         V1,          &[Writing],                  &[RETRIABLE_AT_COORDINATOR, CONCURRENT, ABORTABLE, FENCED, ID_ACL]),
        (ApiKey::AddPartitionsToTxn,     Partition,       V1,          &[Writing],                  &[MISSING_TOPIC, TOPIC_ACL]),
        (ApiKey::AddOffsetsToTxn,        Request,         V1,          &[Writing],                  &[RETRIABLE_AT_COORDINATOR, CONCURRENT, ABORTABLE, FENCED, ID_ACL, GROUP_ACL]),
        (ApiKey::Produce,                LeaderNode,      IDEMPOTENT,  &[Writing],                  &[RETRIABLE_AT_LEADER, SEQUENCE, MISSING_TOPIC, BAD_RECORD, TOPIC_ACL, CLUSTER_ACL, PRODUCE]),
        (ApiKey::Produce,                LeaderNode,      V1_AND_V2,   &[Writing],                  &[RETRIABLE_AT_LEADER, CONCURRENT, ABORTABLE, FENCED, SEQUENCE, MISSING_TOPIC, BAD_RECORD, ID_ACL, TOPIC_ACL, PRODUCE]),
        (ApiKey::TxnOffsetCommit,        Request,         V1_AND_V2,   &[Writing],                  &[RETRIABLE_AT_COORDINATOR, CONCURRENT, ABORTABLE, FENCED, INPUT_OFFSETS, MISSING_TOPIC, ID_ACL, GROUP_ACL, TOPIC_ACL]),
        (ApiKey::EndTxn,                 Request,         V1_AND_V2,   &[Writing, Recovering],      &[RETRIABLE_AT_COORDINATOR, CONCURRENT, ABORTABLE, FENCED, ID_ACL]),
    ];
    let mut cells = Vec::new();
    for &(api, scope, modes, activities, codes) in rows {
        let codes = codes.iter().copied().flatten().chain(ANY);
        let mut failures: Vec<_> = codes.copied().map(Failure::Code).collect();
        // These affect a whole request, so the API's other row has them.
        if !matches!(scope, Topic | Partition) {
            failures.extend([
                Failure::Disconnect,
                Failure::Delay,
                Failure::NoResponse,
                Failure::Authentication,
            ]);
            // Only a write can have an effect that its retry must not repeat.
            if matches!(modes, [Pipeline(_), ..]) && api != ApiKey::FindCoordinator {
                let retriable = match api {
                    ApiKey::Produce => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                    _ => ErrorCode::NOT_COORDINATOR,
                };
                failures.extend([
                    Failure::CodeAfterApplying(retriable),
                    Failure::CodeAfterApplying(ErrorCode::UNKNOWN_SERVER_ERROR),
                    Failure::DisconnectAfterApplying,
                    Failure::NoResponseAfterApplying,
                    Failure::LateRequest,
                ]);
            }
        }
        for &mode in modes {
            for &activity in activities {
                for &failure in &failures {
                    let cell = |frequency| Cell {
                        api,
                        scope,
                        mode,
                        activity,
                        failure,
                        frequency,
                    };
                    cells.extend([Frequency::Once, Frequency::Permanent].map(cell));
                }
            }
        }
    }
    cells
}
