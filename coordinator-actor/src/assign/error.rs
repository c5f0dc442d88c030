use thiserror::Error;

/// Assignors are incompatible or failed, or a subscription or assignment cannot be encoded or decoded.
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
        /// The problem.
        reason: String,
    },
    /// Fewer bytes than a field needs.
    #[error(
        "{message} is truncated in its {field}: it needs {needed} bytes, {left} are left; the client that wrote it does not follow the consumer protocol"
    )]
    Truncated {
        /// `Subscription` or `Assignment`.
        message: &'static str,
        /// The field.
        field: &'static str,
        /// The minimum number of bytes needed.
        needed: usize,
        /// The number of bytes left.
        left: usize,
    },
    /// A negative length or count where none is allowed.
    #[error(
        "{message} has a length of {length} for its {field}; the client that wrote it does not follow the consumer protocol"
    )]
    NegativeLength {
        /// `Subscription` or `Assignment`.
        message: &'static str,
        /// The field.
        field: &'static str,
        /// The length.
        length: i32,
    },
    /// A string is not valid UTF-8.
    #[error(
        "the {field} in {message} is not UTF-8; the client that wrote it does not follow the consumer protocol"
    )]
    NotUtf8 {
        /// `Subscription` or `Assignment`.
        message: &'static str,
        /// The field.
        field: &'static str,
    },
    /// A version that does not exist; newer ones than are known can be read, but not written.
    #[error("unsupported {message} version {version}")]
    UnsupportedVersion {
        /// `Subscription` or `Assignment`.
        message: &'static str,
        /// The version.
        version: i16,
    },
    /// A value cannot be encoded.
    #[error(
        "cannot encode {message}: {reason}; topic names have at most 249 characters, rack ids at most 32767 bytes"
    )]
    Unwritable {
        /// `Subscription` or `Assignment`.
        message: &'static str,
        /// The encoder's error message.
        reason: String,
    },
}
