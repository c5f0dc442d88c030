use thiserror::Error;

/// Assignors are incompatible or failed, or a subscription or assignment cannot be encoded or
/// decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AssignError {
    /// The configured assignors have no rebalance protocol in common.
    #[error(
        "the assignors {assignors:?} have no rebalance protocol in common: configure `partition.assignment.strategy` with at least one assignor, \
         and with eager or with cooperative ones only"
    )]
    NoCommonProtocol {
        /// The assignors' names.
        assignors: Vec<String>,
    },
    /// An assignor returned an invalid assignment.
    #[doc(alias = "InvalidAssignment")]
    #[error(
        "the assignor {assignor} failed: {reason}; fix it, or remove it from `partition.assignment.strategy`"
    )]
    Nonsense {
        /// The assignor's name.
        assignor: String,
        /// A description of what was wrong with the assignor's result, or that the assignor
        /// panicked.
        reason: String,
    },
    /// An encoded subscription or assignment ends before one of its fields is complete.
    #[error(
        "{message} is truncated in its {field}: it needs {needed} bytes, {left} are left; the client that wrote it does not follow the consumer protocol"
    )]
    Truncated {
        /// The kind of message that was being decoded: `Subscription` or `Assignment`.
        message: &'static str,
        /// The name of the field that is incomplete.
        field: &'static str,
        /// The minimum number of bytes that the incomplete field needs.
        needed: usize,
        /// The number of bytes that remained in the input.
        left: usize,
    },
    /// An encoded subscription or assignment has a negative length or count where none is allowed.
    #[error(
        "{message} has a length of {length} for its {field}; the client that wrote it does not follow the consumer protocol"
    )]
    NegativeLength {
        /// The kind of message that was being decoded: `Subscription` or `Assignment`.
        message: &'static str,
        /// The name of the field whose length is negative.
        field: &'static str,
        /// The negative length that was read.
        length: i32,
    },
    /// A string in an encoded subscription or assignment is not valid UTF-8.
    #[error(
        "the {field} in {message} is not UTF-8; the client that wrote it does not follow the consumer protocol"
    )]
    NotUtf8 {
        /// The kind of message that was being decoded: `Subscription` or `Assignment`.
        message: &'static str,
        /// The name of the field that is not valid UTF-8.
        field: &'static str,
    },
    /// The version of a subscription or assignment is negative, or encoding was requested in a
    /// version newer than this client knows. Newer versions can still be decoded.
    #[error("unsupported {message} version {version}")]
    UnsupportedVersion {
        /// The kind of message that was being encoded or decoded: `Subscription` or `Assignment`.
        message: &'static str,
        /// The version that is not supported.
        version: i16,
    },
    /// A subscription or assignment cannot be encoded, for example because a string is too long.
    #[error(
        "cannot encode {message}: {reason}; topic names have at most 249 characters, rack ids at most 32767 bytes"
    )]
    Unwritable {
        /// The kind of message that was being encoded: `Subscription` or `Assignment`.
        message: &'static str,
        /// The encoder's error message.
        reason: String,
    },
}
