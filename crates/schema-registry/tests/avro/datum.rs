//! What an oracle decoded, and the results that the guide's table derives from it.

use serde_json::{Map, Value, json};

#[derive(Debug, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Datum {
    /// Null, a boolean, an integer or a string.
    Plain(Value),
    /// Numbers are their bits, so that no parser rounds them.
    Float(u32),
    Double(u64),
    Bytes(Vec<u8>),
    Array(Vec<Self>),
    /// A record, a map sorted by key, or a branch of a union with its name.
    Object(Vec<(String, Self)>),
}

impl Datum {
    /// The right result of `to_json`.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Float(bits) if f32::from_bits(*bits).is_finite() => {
                serde_json::to_string(&f32::from_bits(*bits)).unwrap()
            }
            Self::Bytes(bytes) => {
                json!(String::from_iter(bytes.iter().copied().map(char::from))).to_string()
            }
            Self::Array(items) => format!(
                "[{}]",
                Vec::from_iter(items.iter().map(Self::text)).join(",")
            ),
            Self::Object(entries) => {
                let entries = entries
                    .iter()
                    .map(|(key, value)| format!("{}:{}", json!(key), value.text()));
                format!("{{{}}}", Vec::from_iter(entries).join(","))
            }
            _ => self.value().to_string(),
        }
    }

    /// The right result of deserializing a [`Value`].
    pub(crate) fn value(&self) -> Value {
        match self {
            Self::Plain(value) => value.clone(),
            Self::Float(bits) => number(format!("{:e}", f32::from_bits(*bits)).parse().unwrap()),
            Self::Double(bits) => number(f64::from_bits(*bits)),
            Self::Bytes(bytes) => json!(bytes),
            Self::Array(items) => items.iter().map(Self::value).collect(),
            Self::Object(entries) => Map::from_iter(
                entries
                    .iter()
                    .map(|(key, value)| (key.clone(), value.value())),
            )
            .into(),
        }
    }
}

fn number(number: f64) -> Value {
    match number {
        f64::INFINITY => json!("Infinity"),
        f64::NEG_INFINITY => json!("-Infinity"),
        _ if number.is_nan() => json!("NaN"),
        _ => json!(number),
    }
}
