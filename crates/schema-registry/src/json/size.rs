//! Bounds the memory of validation before any is allocated.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::unique;
use crate::Error;

/// Validation may take this many bytes, plus [`FACTOR`] times the text's length.
const BASE: usize = 32 << 20;
const FACTOR: usize = 12;
/// A text up to this length cannot exceed the limit.
const SMALL: usize = 128 << 10;

/// The validator's index takes this much for each token.
const TOKEN_BYTES: usize = 32;
/// The validator reserves one token for this many bytes of text, and doubles its index if those
/// tokens do not suffice.
const TEXT_PER_TOKEN: usize = 4;
/// To find repeated keys, the validator builds two lists and a hash table for the members of one
/// object at a time.
const MEMBER_BYTES: usize = 112;
/// To explain a mismatch, the validator may build the value as a tree.
const EXPLAINED_TOKENS: usize = 128 << 10;
/// To explain a failed `anyOf` or `oneOf`, the validator stores an error for each branch and token.
const EXPLAINED_TOKENS_WITH_BRANCHES: usize = 16 << 10;

/// Which of the keywords that need memory a schema uses.
#[derive(Clone, Copy, Default)]
pub(super) struct Keywords {
    has_unique_items: bool,
    has_branches: bool,
}

impl Keywords {
    pub(super) fn note(&mut self, schema: &Map<String, Value>) {
        self.has_unique_items |= schema.contains_key("uniqueItems");
        self.has_branches |= schema.contains_key("anyOf") || schema.contains_key("oneOf");
    }
}

/// Returns the text to validate, or an error if validation would exceed the limit.
pub(super) fn prepare(text: &str, keywords: Keywords) -> Result<Cow<'_, str>, Error> {
    if text.len() <= SMALL {
        return Ok(text.into());
    }
    // This also finds syntax errors, for which the validator would build a whole tree.
    let shape: Shape = serde_json::from_str(text).map_err(Error::malformed)?;
    let length = text.len().max(shape.tokens.saturating_mul(TEXT_PER_TOKEN));
    let index_bytes = (length / TEXT_PER_TOKEN).saturating_mul(TOKEN_BYTES);
    let member_bytes = shape.most_members.saturating_mul(MEMBER_BYTES);
    let mut needed = index_bytes.saturating_add(member_bytes);
    if length > text.len() {
        // Padding the text, as below, takes a copy.
        needed = needed.saturating_add(length);
    }
    if keywords.has_unique_items {
        let item_bytes = shape.most_items.saturating_mul(unique::ITEM_BYTES);
        needed = needed.saturating_add(item_bytes);
    }
    let limit = text.len().saturating_mul(FACTOR).saturating_add(BASE);
    if needed > limit {
        return Err(Error::malformed(format_args!(
            "this dense JSON needs {needed} bytes, which exceeds the validation limit of {limit}; set json.fail.invalid.schema=false"
        )));
    }
    if length == text.len() {
        return Ok(text.into());
    }
    // Trailing spaces make the validator reserve the exact index, which takes far less memory than
    // doubling it.
    Ok([text, &" ".repeat(length - text.len())].concat().into())
}

/// Whether the place of a mismatch can be found within the limit.
pub(super) fn can_explain(text: &str, keywords: Keywords) -> bool {
    let limit = if keywords.has_branches {
        EXPLAINED_TOKENS_WITH_BRANCHES
    } else {
        EXPLAINED_TOKENS
    };
    serde_json::from_str(text).is_ok_and(|shape: Shape| shape.tokens <= limit)
}

/// What the memory for validating a value depends on.
#[derive(Clone, Copy)]
struct Shape {
    /// The number of scalars, keys and brackets.
    tokens: usize,
    /// The length of the longest array.
    most_items: usize,
    /// The length of the longest object.
    most_members: usize,
}

impl Shape {
    const SCALAR: Self = Self {
        tokens: 1,
        most_items: 0,
        most_members: 0,
    };
    const BRACKETS: Self = Self {
        tokens: 2,
        ..Self::SCALAR
    };

    fn add(&mut self, inner: Self) {
        self.tokens += inner.tokens;
        self.most_items = self.most_items.max(inner.most_items);
        self.most_members = self.most_members.max(inner.most_members);
    }
}

impl<'de> Deserialize<'de> for Shape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::SCALAR)
    }
}

impl<'de> Visitor<'de> for Shape {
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
        let mut shape = Self::BRACKETS;
        let mut count = 0;
        while let Some(item) = items.next_element()? {
            shape.add(item);
            count += 1;
        }
        shape.most_items = shape.most_items.max(count);
        Ok(shape)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        let mut shape = Self::BRACKETS;
        let mut count = 0;
        while let Some((key, value)) = members.next_entry()? {
            shape.add(key);
            shape.add(value);
            count += 1;
        }
        shape.most_members = shape.most_members.max(count);
        Ok(shape)
    }
}
