//! SASL GSSAPI (RFC 4752) on the system's MIT Kerberos library.
//!
//! The library blocks on files, DNS and the KDC, so every step runs on tokio's blocking pool.
//!
//! That library makes `krb5.conf` and ticket caches work as they do for other programs. One
//! `unsafe` function calls `gss_acquire_cred_from`, which libgssapi lacks.

mod error;
mod exchange;
mod store;

use std::sync::Arc;

use kafka_wire::sasl::{AuthenticationError, Conversation, Mechanism, Provider, StepFuture};
use tokio::sync::Mutex;

use self::exchange::Exchange;

/// Where the client's ticket-granting ticket comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TicketSource {
    /// A ticket cache that `kinit` or an agent keeps current; `None` for the default
    /// (`KRB5CCNAME`).
    Cache(Option<String>),
    /// A keytab; `None` for the default client keytab (`KRB5_CLIENT_KTNAME`). Tickets stay in
    /// memory, and the library replaces them after half their lifetime.
    Keytab(Option<String>),
}

/// The GSSAPI mechanism.
#[derive(Debug, Clone)]
pub struct Kerberos {
    service: String,
    principal: Option<String>,
    source: TicketSource,
    fallback: Option<TicketSource>,
    /// Serializes KDC requests: connections share one login, and an unresponsive KDC blocks only
    /// one thread.
    kdc: Arc<Mutex<()>>,
}

impl Kerberos {
    /// Authenticates to brokers whose principals are `service/HOST`.
    pub fn new(service: impl Into<String>, source: TicketSource) -> Self {
        Self {
            service: service.into(),
            principal: None,
            source,
            fallback: None,
            kdc: Arc::default(),
        }
    }

    /// Sets the client's principal. The default is the cache's principal, or the keytab's first.
    #[must_use]
    pub fn with_principal(mut self, principal: impl Into<String>) -> Self {
        self.principal = Some(principal.into());
        self
    }

    /// Sets the source to use when the first one has no valid ticket.
    #[must_use]
    pub fn with_fallback(mut self, source: TicketSource) -> Self {
        self.fallback = Some(source);
        self
    }

    /// Obtains a service ticket and returns the first message. Blocks.
    fn initiate(&self, host: &str) -> Result<(Exchange, Vec<u8>), AuthenticationError> {
        let log_in = |source| store::acquire(source, self.principal.as_deref());
        let credential = match (log_in(&self.source), &self.fallback) {
            (Err(_), Some(fallback)) => log_in(fallback),
            (result, _) => result,
        };
        Exchange::start(credential?, &self.service, host)
    }
}

impl Provider for Kerberos {
    fn mechanism(&self) -> Mechanism {
        Mechanism::Gssapi
    }

    fn start(&self, host: &str) -> Box<dyn Conversation> {
        Box::new(Authentication {
            kerberos: self.clone(),
            host: host.to_owned(),
            exchange: None,
        })
    }
}

struct Authentication {
    kerberos: Kerberos,
    host: String,
    exchange: Option<Exchange>,
}

impl Conversation for Authentication {
    fn step<'a>(&'a mut self, challenge: Option<&'a [u8]>) -> StepFuture<'a> {
        Box::pin(async move {
            let next = if let Some(exchange) = self.exchange.take() {
                let challenge = challenge.unwrap_or_default().to_vec();
                blocking(move || exchange.respond(&challenge)).await?
            } else {
                let kerberos = self.kerberos.clone();
                let host = self.host.clone();
                let kdc_guard = Arc::clone(&kerberos.kdc).lock_owned().await;
                blocking(move || {
                    // The thread holds the lock, because it outlives a connection attempt that
                    // times out.
                    let _kdc_guard = kdc_guard;
                    kerberos.initiate(&host).map(Some)
                })
                .await?
            };
            let (exchange, message) = next.unzip();
            self.exchange = exchange;
            Ok(message)
        })
    }
}

async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> Result<T, AuthenticationError> + Send + 'static,
) -> Result<T, AuthenticationError> {
    let joined = tokio::task::spawn_blocking(call).await;
    joined.map_err(|error| {
        AuthenticationError::ProviderUnavailable(format!(
            "the Kerberos call did not complete: {error}"
        ))
    })?
}
