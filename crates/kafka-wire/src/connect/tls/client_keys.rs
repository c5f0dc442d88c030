//! Chooses the client certificate by the broker's certificate request (RFC 8446, section 4.2.4).

use std::cell::Cell;
use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys, OtherError, SignatureScheme};
use x509_cert::der::Decode;
use x509_cert::name::Name;

use super::certificate::{Certificate, public_key};
use super::explain::listed;
use super::{Identity, LOG_TARGET};

tokio::task_local! {
    /// Carries the outcome to the connection. The resolver cannot store it: all connections share
    /// one resolver, as session resumption requires.
    static WITHHELD: Cell<Option<Withheld>>;
}

/// Why the client sent no certificate although it has one.
#[derive(Debug, thiserror::Error)]
pub(super) enum Withheld {
    #[error(
        "the client certificate is issued by {issuers}, and the broker accepts only {accepted}; use a certificate from one of \
             those CAs, and include its intermediate CAs in the key store"
    )]
    Issuer { issuers: String, accepted: String },
    #[error("the broker supports no signature algorithm of the client key; use another key type")]
    KeyType,
}

impl Withheld {
    /// Runs a handshake, and also returns whether it withheld the client certificate.
    pub(super) async fn capture<F: Future>(handshake: F) -> (F::Output, Option<Self>) {
        let capturing = async { (handshake.await, WITHHELD.with(Cell::take)) };
        WITHHELD.scope(Cell::new(None), capturing).await
    }
}

#[derive(Debug)]
pub(super) struct ClientKeys(Vec<ClientKey>);

impl ClientKeys {
    /// Skips unusable entries, unless all are unusable.
    pub(super) fn new(
        identities: impl Iterator<Item = Identity>,
        provider: &CryptoProvider,
    ) -> Result<Self, Error> {
        let mut keys = Vec::new();
        let mut errors = Vec::new();
        for identity in identities {
            match ClientKey::new(identity, provider) {
                Ok(key) => keys.push(key),
                Err(error) => errors.push(error),
            }
        }
        for error in errors {
            if keys.is_empty() {
                return Err(error);
            }
            tracing::warn!(target: LOG_TARGET, %error, "skipping an unusable key store entry");
        }
        Ok(Self(keys))
    }

    fn choose(
        &self,
        accepted: &[String],
        schemes: &[SignatureScheme],
    ) -> Result<&ClientKey, Withheld> {
        let mut candidates = self
            .0
            .iter()
            .filter(|key| key.chains_to(accepted))
            .peekable();
        if candidates.peek().is_none() {
            let tops = self.0.iter().filter_map(|key| key.chain.last());
            let issuers: Vec<_> = tops.map(|top| top.issuer().to_string()).collect();
            return Err(Withheld::Issuer {
                issuers: listed(&issuers),
                accepted: listed(accepted),
            });
        }
        let now = UnixTime::now();
        candidates
            .filter(|key| key.certified.key.choose_scheme(schemes).is_some())
            // A store may still hold the certificate that a renewal replaced.
            .min_by_key(|key| {
                key.chain
                    .first()
                    .is_some_and(|leaf| leaf.check_validity(now).is_err())
            })
            .ok_or(Withheld::KeyType)
    }
}

impl ResolvesClientCert for ClientKeys {
    fn resolve(
        &self,
        accepted: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        if !self.has_certs() {
            return None;
        }
        let accepted = accepted.iter().filter_map(|der| Name::from_der(der).ok());
        let accepted: Vec<_> = accepted.map(|name| name.to_string()).collect();
        match self.choose(&accepted, schemes) {
            Ok(key) => Some(Arc::clone(&key.certified)),
            Err(reason) => {
                tracing::warn!(target: LOG_TARGET, %reason, "sending no client certificate");
                let _ = WITHHELD.try_with(|withheld| withheld.set(Some(reason)));
                None
            }
        }
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

#[derive(Debug)]
struct ClientKey {
    certified: Arc<CertifiedKey>,
    /// Empty if a certificate cannot be parsed; the decision is then left to the broker.
    chain: Vec<Certificate>,
}

impl ClientKey {
    /// Like `CertifiedKey::from_der`, which rejects X.509 v1.
    fn new(Identity { chain, key }: Identity, provider: &CryptoProvider) -> Result<Self, Error> {
        let parsed: Option<Vec<_>> = chain.iter().map(Certificate::parse).collect();
        let parsed = parsed.unwrap_or_default();
        let key = provider
            .key_provider
            .load_private_key(key)
            .map_err(|error| {
                let weak = parsed.first().and_then(Certificate::weak_key);
                weak.map_or(error, |weak| OtherError(Arc::new(weak)).into())
            })?;
        let expected = public_key(chain.first().ok_or(Error::NoCertificatesPresented)?)?;
        if key.public_key().is_some_and(|actual| actual != expected) {
            return Err(InconsistentKeys::KeyMismatch.into());
        }
        Ok(Self {
            certified: Arc::new(CertifiedKey::new(chain, key)),
            chain: parsed,
        })
    }

    /// An empty list accepts any CA. Subjects count too, since a broker may trust the client
    /// certificate itself. Names are compared as text, so their case and ASN.1 string type do not
    /// matter.
    fn chains_to(&self, accepted: &[String]) -> bool {
        let mut names = self
            .chain
            .iter()
            .flat_map(|link| [link.issuer(), link.subject()])
            .map(Name::to_string);
        accepted.is_empty()
            || self.chain.is_empty()
            || names.any(|name| accepted.iter().any(|ca| ca.eq_ignore_ascii_case(&name)))
    }
}
