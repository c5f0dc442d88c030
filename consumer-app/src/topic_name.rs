//! Validates topic names.

use crate::error::{Error, Result};

const MAX_NAME_BYTES: usize = 249;

/// Kafka's rule, from `Topic.validate`.
pub(crate) fn is_topic_name(name: &str) -> bool {
    // A producer checks the name of each record, and a table needs no branch.
    static LEGAL: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0_u8;
        while byte.is_ascii() {
            table[byte as usize] =
                byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
            byte += 1;
        }
        table
    };
    let is_legal = |byte: u8| LEGAL[usize::from(byte)];
    name.len() <= MAX_NAME_BYTES && !matches!(name, "" | "." | "..") && name.bytes().all(is_legal)
}

/// Checks a name in a subscription. A broker would reject it only later, and with ACLs only as
/// unauthorized.
pub(crate) fn check_subscribed_name(name: &str) -> Result<()> {
    if name.trim().is_empty() {
        Err(Error::BlankTopic)
    } else if is_topic_name(name) {
        Ok(())
    } else {
        let topic = name[..name.floor_char_boundary(MAX_NAME_BYTES + 1)].into();
        Err(Error::InvalidTopicName { topic })
    }
}
