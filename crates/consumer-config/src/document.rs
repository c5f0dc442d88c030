//! Serde support: a configuration as a TOML, JSON or similar table, with flat dotted keys, nested
//! tables, or both.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::ser::Serializer;
use serde::{Deserialize, Serialize};

use super::ConsumerConfig;
use super::error::excerpt;
use super::secret::redacted_token_url;

/// Writes the keys that are set, each value as a string under its dotted key. Secrets are left out,
/// and so is a token URL with a query or an `@`, which may hold one.
impl Serialize for ConsumerConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let shown = self.given_values().filter(|(key, value)| {
            !key.is_secret() && redacted_token_url(key.name, value).is_none()
        });
        serializer.collect_map(shown.map(|(key, value)| (key.name, value)))
    }
}

/// Reads a table. Its values are strings, numbers, booleans, and lists of these; null means unset.
/// The error lists every invalid key and value.
impl<'de> Deserialize<'de> for ConsumerConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_pairs(pairs_of(deserializer)?).map_err(D::Error::custom)
    }
}

impl ConsumerConfig {
    /// Overrides this configuration with a TOML or JSON table. After
    /// [`librdkafka`](Self::librdkafka), it is read in that dialect.
    ///
    /// # Errors
    /// The document is no table, or has invalid keys or values.
    pub fn with_table<'de, D: Deserializer<'de>>(self, table: D) -> Result<Self, D::Error> {
        self.with_pairs(pairs_of(table)?).map_err(D::Error::custom)
    }
}

fn pairs_of<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(String, String)>, D::Error> {
    let mut pairs = Vec::new();
    deserializer.deserialize_map(Level {
        path: "",
        depth: 0,
        pairs: &mut pairs,
    })?;
    let mut seen = BTreeSet::new();
    if let Some((twice, _)) = pairs.iter().find(|(key, _)| !seen.insert(key)) {
        return Err(D::Error::custom(format!("{} is set twice", excerpt(twice))));
    }
    Ok(pairs)
}

/// The nesting limit. No key has more parts, and deeper tables could overflow the stack.
const DEEPEST: usize = 16;

/// Every entry of a table copies the table's path, so a long one would multiply the size of the
/// document.
const LONGEST_PATH: usize = 256;

/// A visitor for the table or value at `path`, which appends its entries to `pairs`.
struct Level<'a> {
    path: &'a str,
    depth: usize,
    pairs: &'a mut Vec<(String, String)>,
}

impl Level<'_> {
    fn check_depth<E: Error>(&self) -> Result<(), E> {
        if self.depth < DEEPEST {
            Ok(())
        } else {
            Err(E::custom(format!(
                "{} is nested too deeply",
                excerpt(self.path)
            )))
        }
    }

    fn scalar<E: Error>(self, value: impl Into<String>) -> Result<(), E> {
        self.pairs.push((self.path.to_owned(), value.into()));
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Level<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Level<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            f.write_str("a table of configuration keys")
        } else {
            write!(
                f,
                "a string, a number, a boolean, a list of these or a table for {}",
                excerpt(self.path)
            )
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut table: A) -> Result<(), A::Error> {
        self.check_depth()?;
        while let Some(name) = table.next_key::<String>()? {
            let path = if self.path.is_empty() {
                name
            } else {
                format!("{}.{name}", self.path)
            };
            if path.len() > LONGEST_PATH {
                return Err(A::Error::custom(format!("{}: unknown key", excerpt(&path))));
            }
            table.next_value_seed(Level {
                path: &path,
                depth: self.depth + 1,
                pairs: self.pairs,
            })?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        self.check_depth()?;
        let mut items = Vec::new();
        while let Some(Scalar(item)) = list.next_element()? {
            items.push(item);
        }
        self.scalar(items.join(","))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.scalar(value)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.scalar(value.to_string())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.scalar(value.to_string())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.scalar(value.to_string())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.scalar(value.to_string())
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }
}

/// An item of a list.
struct Scalar(String);

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut pairs = Vec::new();
        // Starting at the nesting limit makes a table or list within the list an error.
        Level {
            path: "a list item",
            depth: DEEPEST,
            pairs: &mut pairs,
        }
        .deserialize(deserializer)?;
        match pairs.pop() {
            Some((_, item)) => Ok(Self(item)),
            None => Err(D::Error::custom("a list must not contain null")),
        }
    }
}
