//! Bounds the memory of validation before any is allocated.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::Error;

/// A text up to this length needs no check.
pub(super) const SMALL: usize = 128 << 10;
/// A text of any length may have this many tokens. A longer one may have one for each four bytes, which the validator
/// reserves in any case. It stores 32 bytes per token.
const TOKENS: usize = 1 << 21;

/// Returns an upper bound for the number of tokens in the validator's index of `text`.
pub(super) fn check(text: &str) -> Result<usize, Error> {
    if text.len() <= SMALL {
        return Ok(text.len());
    }
    // This also finds syntax errors, for which the validator would build a whole tree.
    let Tokens(count) = serde_json::from_str(text).map_err(Error::malformed)?;
    let limit = TOKENS.max(text.len() / 4);
    if count > limit {
        return Err(Error::malformed(format_args!(
            "{count} JSON tokens exceed the validation limit of {limit}; set json.fail.invalid.schema=false"
        )));
    }
    Ok(count)
}

/// The number of scalars, keys and brackets in a value.
struct Tokens(usize);

impl<'de> Deserialize<'de> for Tokens {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(1))
    }
}

impl<'de> Visitor<'de> for Tokens {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        let mut count = 2;
        while let Some(Self(item)) = items.next_element()? {
            count += item;
        }
        Ok(Self(count))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        let mut count = 2;
        while let Some((Self(key), Self(value))) = members.next_entry()? {
            count += key + value;
        }
        Ok(Self(count))
    }
}
