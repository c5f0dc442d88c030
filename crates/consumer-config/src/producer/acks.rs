//! The values of `acks` that a producer can apply.

use crate::key::ConfigKey;
use crate::kind::{Kind, ParseFailure};

pub(super) const KEY: &str = "acks";

/// What the value of `acks` asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcksRequest {
    /// `all` or `-1`.
    All,
    /// `1`.
    Leader,
}

impl AcksRequest {
    fn of(text: &str) -> Option<Self> {
        match text {
            "1" => Some(Self::Leader),
            "-1" => Some(Self::All),
            _ if text.eq_ignore_ascii_case("all") => Some(Self::All),
            _ => None,
        }
    }
}

/// Whether the entry is `acks=all`. Every client writes that way, so none reports it as skipped.
pub(crate) fn asks_for_all_acks(key: &ConfigKey, text: &str) -> bool {
    key.canonical().name == KEY && AcksRequest::of(text) == Some(AcksRequest::All)
}

/// The kind of `acks`.
pub(super) struct Acks;

impl Kind for Acks {
    type Value = AcksRequest;

    fn type_name(&self) -> &'static str {
        "string"
    }

    fn allowed(&self) -> String {
        "all, -1, 1".to_owned()
    }

    fn parse(&self, text: &str) -> Result<AcksRequest, ParseFailure> {
        AcksRequest::of(text).ok_or(None)
    }

    fn write(&self, value: &AcksRequest) -> Option<String> {
        match value {
            AcksRequest::All => Some("all".to_owned()),
            AcksRequest::Leader => Some("1".to_owned()),
        }
    }
}
