//! Chooses the source of cryptography: the application's provider, then the process's default, then
//! aws-lc-rs.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The provider that the application supplied, if any. A provider is immutable, so the settings
/// that hold one stay unwind safe.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct SuppliedProvider(Option<AssertUnwindSafe<Arc<CryptoProvider>>>);

impl SuppliedProvider {
    pub(super) const NONE: Self = Self(None);

    /// Wraps the application's provider.
    pub const fn new(provider: Arc<CryptoProvider>) -> Self {
        Self(Some(AssertUnwindSafe(provider)))
    }

    /// The provider, if one was supplied.
    pub fn get(&self) -> Option<&Arc<CryptoProvider>> {
        self.0.as_deref()
    }
}

impl Clone for SuppliedProvider {
    fn clone(&self) -> Self {
        self.get().cloned().map_or(Self::NONE, Self::new)
    }
}

impl PartialEq for SuppliedProvider {
    fn eq(&self, other: &Self) -> bool {
        self.get().map(Arc::as_ptr) == other.get().map(Arc::as_ptr)
    }
}

/// The process's provider, which may be FIPS-validated, or else the built-in one.
pub(super) fn default_provider() -> Option<CryptoProvider> {
    let installed = CryptoProvider::get_default().map(|installed| CryptoProvider::clone(installed));
    #[cfg(feature = "tls")]
    let installed = installed.or_else(|| Some(rustls::crypto::aws_lc_rs::default_provider()));
    installed
}
