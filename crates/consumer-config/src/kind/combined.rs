//! Kinds made of another kind.

use super::{Kind, ParseFailure};

/// A value that is unset by default, like Java's null.
pub(crate) struct Optional<K>(pub(crate) K);

impl<K: Kind> Kind for Optional<K> {
    type Value = Option<K::Value>;

    fn type_name(&self) -> &'static str {
        self.0.type_name()
    }

    fn allowed(&self) -> String {
        self.0.allowed()
    }

    fn parse(&self, text: &str) -> Result<Self::Value, ParseFailure> {
        self.0.parse(text).map(Some)
    }

    fn write(&self, value: &Self::Value) -> Option<String> {
        value.as_ref().and_then(|value| self.0.write(value))
    }
}

/// A comma-separated list, which may be empty.
pub(crate) struct ListOf<K>(pub(crate) K);

impl<K: Kind> Kind for ListOf<K> {
    type Value = Vec<K::Value>;

    fn type_name(&self) -> &'static str {
        "list"
    }

    fn allowed(&self) -> String {
        match self.0.allowed().as_str() {
            "" => String::new(),
            allowed => format!("comma-separated entries that are {allowed}"),
        }
    }

    fn parse(&self, text: &str) -> Result<Self::Value, ParseFailure> {
        if text.is_empty() {
            return Ok(Vec::new());
        }
        text.split(',')
            .map(|item| self.0.parse(item.trim()))
            .collect()
    }

    fn write(&self, value: &Self::Value) -> Option<String> {
        let items = value.iter().filter_map(|item| self.0.write(item));
        Some(items.collect::<Vec<_>>().join(","))
    }
}

/// An optional value for which the empty text means unset.
pub(crate) struct OrEmpty<K>(pub(crate) K);

impl<T, K: Kind<Value = Option<T>>> Kind for OrEmpty<K> {
    type Value = Option<T>;

    fn type_name(&self) -> &'static str {
        self.0.type_name()
    }

    fn allowed(&self) -> String {
        self.0.allowed()
    }

    fn parse(&self, text: &str) -> Result<Option<T>, ParseFailure> {
        if text.is_empty() {
            Ok(None)
        } else {
            self.0.parse(text)
        }
    }

    fn write(&self, value: &Option<T>) -> Option<String> {
        self.0.write(value)
    }
}

/// Optional text that is described as `K`, but is parsed only by the code that uses it.
pub(crate) struct Unchecked<K>(pub(crate) K);

impl<K: Kind> Kind for Unchecked<K> {
    type Value = Option<String>;

    fn type_name(&self) -> &'static str {
        self.0.type_name()
    }

    fn allowed(&self) -> String {
        self.0.allowed()
    }

    fn parse(&self, text: &str) -> Result<Self::Value, ParseFailure> {
        Ok(Some(text.to_owned()))
    }

    fn write(&self, value: &Self::Value) -> Option<String> {
        value.clone()
    }
}
