//! Strategies for fetching from a node while some of its partitions have buffered records: the
//! default and, for comparison, the four options considered in KAFKA-17182.

use std::str::FromStr;

/// The planner's strategy for buffered partitions.
///
/// The variants other than [`Policy::ReadAhead`] exist for the benchmark that compares them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Policy {
    /// Fetch from the offset after the buffered records. The partition stays in its session, and
    /// fetching continues (I5).
    #[default]
    ReadAhead,
    /// Leave buffered partitions out of the request, so that the session forgets them (option 1 of
    /// KAFKA-17182, Java before 4.0).
    OmitBuffered,
    /// Send nothing to any node while anything is buffered (option 2 of KAFKA-17182).
    StopWhileBuffered,
    /// Request buffered partitions with a partition limit of one byte (option 3 of KAFKA-17182).
    MaxBytesOne,
    /// Send nothing to a node that leads a buffered partition (option 4 of KAFKA-17182, Java from
    /// 4.0 on).
    SkipNode,
}

impl Policy {
    /// Whether lane 2 is used. The options of KAFKA-17182 are measured as they were proposed, with
    /// one connection per broker.
    pub const fn uses_quick_lane(self) -> bool {
        matches!(self, Self::ReadAhead)
    }

    /// Whether this policy holds back fetches while the reader has leased records, so that the end
    /// of a lease can allow a new request.
    pub(crate) const fn depends_on_leases(self) -> bool {
        !matches!(self, Self::ReadAhead)
    }

    /// Decides how a request treats one partition that is ready to be fetched.
    ///
    /// `buffered` means that this partition has undelivered records, and `any_buffered` that some
    /// assigned partition has.
    pub(crate) const fn treat(self, buffered: bool, any_buffered: bool) -> Treatment {
        match self {
            Self::ReadAhead => Treatment::Ask,
            Self::StopWhileBuffered if any_buffered => Treatment::HoldNode,
            Self::OmitBuffered if buffered => Treatment::LeaveOut,
            Self::MaxBytesOne if buffered => Treatment::AskOneByte,
            Self::SkipNode if buffered => Treatment::HoldNode,
            Self::OmitBuffered | Self::StopWhileBuffered | Self::MaxBytesOne | Self::SkipNode => {
                Treatment::Ask
            }
        }
    }
}

/// How a fetch policy treats one partition ([`Policy::treat`]): it requests the partition normally,
/// requests one byte, leaves it out, or sends nothing to its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Treatment {
    Ask,
    AskOneByte,
    LeaveOut,
    HoldNode,
}

/// The text is not the name of a policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown fetch policy {0:?}: expected one of read-ahead, omit, stop, max-bytes-1, skip-node"
)]
pub struct UnknownPolicy(String);

impl FromStr for Policy {
    type Err = UnknownPolicy;

    fn from_str(name: &str) -> Result<Self, UnknownPolicy> {
        Ok(match name {
            "read-ahead" => Self::ReadAhead,
            "omit" => Self::OmitBuffered,
            "stop" => Self::StopWhileBuffered,
            "max-bytes-1" => Self::MaxBytesOne,
            "skip-node" => Self::SkipNode,
            _ => return Err(UnknownPolicy(name.to_owned())),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fetch_policy_has_its_own_rule_for_fetching_while_records_are_buffered() {
        use Treatment::*;
        // Columns: the policy, then how it treats a partition in three cases: no partition has
        // buffered records, only another one has, and this one has.
        let table = [
            ("read-ahead", [Ask, Ask, Ask]),
            ("omit", [Ask, Ask, LeaveOut]),
            ("stop", [Ask, HoldNode, HoldNode]),
            ("max-bytes-1", [Ask, Ask, AskOneByte]),
            ("skip-node", [Ask, Ask, HoldNode]),
        ];
        for (name, [clean, other, own]) in table {
            let policy: Policy = name.parse().unwrap();
            assert_eq!(policy.treat(false, false), clean, "{name}");
            assert_eq!(policy.treat(false, true), other, "{name}");
            assert_eq!(policy.treat(true, true), own, "{name}");
        }
        assert!(
            "fastest"
                .parse::<Policy>()
                .unwrap_err()
                .to_string()
                .contains("read-ahead")
        );
    }
}
