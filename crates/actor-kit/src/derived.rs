//! A wrapper for cached state.

use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};

/// A value that is cached only to avoid recomputing it. Equality and hashing ignore it, so two
/// state machines that differ only in such values are equal.
#[doc(alias = "Cached")]
#[derive(Debug, Clone, Default)]
pub struct Derived<T>(pub T);

impl<T> PartialEq for Derived<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Derived<T> {}

impl<T> Hash for Derived<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl<T> Deref for Derived<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Derived<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
