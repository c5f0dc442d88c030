//! Validates topic names.

use crate::error::{Error, Result};

const MAX_NAME_BYTES: usize = 249;

/// Kafka's rule, from `Topic.validate`.
pub(crate) fn is_topic_name(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.len() <= MAX_NAME_BYTES && !matches!(name, "" | "." | "..") && name.bytes().all(is_legal)
}

/// Checks a name in a subscription. A broker would reject it only later, and with ACLs only as unauthorized.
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
