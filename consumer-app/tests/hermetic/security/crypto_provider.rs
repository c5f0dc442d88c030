//! The application's rustls provider supplies all cryptography of TLS.

use std::sync::atomic::{AtomicUsize, Ordering};

use consumer_app::connect::tls::CryptoProvider;
use rustls::crypto::{GetRandomFailed, SecureRandom, aws_lc_rs};

use super::{alice, connection_error, sasl_broker};
use crate::support::{produce, read, run, tp};

#[derive(Debug)]
pub(super) struct CountedRandom(AtomicUsize);

impl CountedRandom {
    pub(super) const fn new() -> Self {
        Self(AtomicUsize::new(0))
    }

    pub(super) fn provider(&'static self) -> CryptoProvider {
        CryptoProvider {
            secure_random: self,
            ..aws_lc_rs::default_provider()
        }
    }

    /// Whether a handshake has used the provider since the last call.
    pub(super) fn take_use(&self) -> bool {
        self.0.swap(0, Ordering::Relaxed) > 0
    }
}

impl SecureRandom for CountedRandom {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        self.0.fetch_add(1, Ordering::Relaxed);
        aws_lc_rs::default_provider().secure_random.fill(bytes)
    }
}

#[test]
fn supplied_provider_serves_the_handshakes_and_survives_later_settings() {
    static RANDOM: CountedRandom = CountedRandom::new();
    run(async {
        let broker = sasl_broker(true, |settings| settings);
        produce(&broker, 0, 2);
        let later = consumer_app::ConsumerConfig::from_properties("max.poll.records=1").unwrap();
        let builder = alice(&broker, "SASL_SSL", "PLAIN")
            .tls_crypto_provider(RANDOM.provider())
            .config(&later);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 2).await, [0, 1]);
        assert!(RANDOM.take_use());
    });
}

#[test]
fn algorithm_that_the_provider_lacks_is_never_used() {
    run(async {
        let broker = sasl_broker(true, |settings| settings);
        let mut provider = aws_lc_rs::default_provider();
        provider.cipher_suites = vec![aws_lc_rs::cipher_suite::TLS13_AES_256_GCM_SHA384];
        let builder = || alice(&broker, "SASL_SSL", "PLAIN");

        let chacha = builder()
            .tls_crypto_provider(provider.clone())
            .set("ssl.cipher.suites", "TLS_CHACHA20_POLY1305_SHA256");
        let error = chacha.spawn_local().unwrap_err().to_string();
        assert!(
            error.ends_with("the crypto provider's cipher suites: TLS_AES_256_GCM_SHA384"),
            "{error}"
        );

        // The broker's certificate can then not be verified.
        provider.signature_verification_algorithms.all = &[];
        let error = connection_error(builder().tls_crypto_provider(provider)).await;
        assert!(error.contains("certificate"), "{error}");
    });
}
