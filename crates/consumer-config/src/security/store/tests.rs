//! The stores were made by `fixtures/make`.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use proptest::prelude::*;

use super::*;

const RIGHT: Passwords<'static> = Passwords {
    store: Some("changeit"),
    key: Some("changeit"),
};
const NONE: Passwords<'static> = Passwords {
    store: None,
    key: None,
};

macro_rules! fixture {
    ($name:literal) => {
        include_bytes!(concat!("fixtures/", $name)).as_slice()
    };
}

fn identity(store: &[u8], passwords: Passwords<'_>) -> Result<Identity, String> {
    identities(store, passwords).map(|mut all| all.remove(0))
}

fn ca_certificate() -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(fixture!("ca.pem")).unwrap()
}

/// The DER bytes of the private key.
fn key(identity: &Identity) -> &[u8] {
    identity.key.secret_der()
}

#[test]
fn trusted_certificates_are_read_from_every_store_format() {
    for (store, passwords) in [
        (fixture!("ca.pem"), NONE),
        (fixture!("keytool-trust.p12"), RIGHT),
        (fixture!("openssl-trust.p12"), RIGHT),
        (fixture!("keytool-trust.jks"), RIGHT),
        // Java also reads a JKS trust store without its password.
        (fixture!("keytool-trust.jks"), NONE),
    ] {
        assert_eq!(trusted(store, passwords).unwrap(), [ca_certificate()]);
    }
}

/// As in Java's `TrustManagerFactory`, the issuer of the client's certificate is not trusted for
/// brokers.
#[test]
fn a_key_store_used_for_trust_trusts_only_the_leaf_certificate() {
    let own = identity(fixture!("plain.pem"), NONE)
        .unwrap()
        .chain
        .remove(0);
    for store in [
        fixture!("openssl.p12"),
        fixture!("keytool.p12"),
        fixture!("keytool.jks"),
    ] {
        assert_eq!(trusted(store, RIGHT).unwrap(), std::slice::from_ref(&own));
    }
}

#[test]
fn a_key_and_its_chain_are_read_from_every_store_format() {
    let plain = identity(fixture!("plain.pem"), NONE).unwrap();
    assert_eq!(plain.chain.len(), 2);
    assert_eq!(plain.chain[1], ca_certificate());
    for store in [
        fixture!("encrypted.pem"),
        fixture!("openssl.p12"),
        fixture!("keytool.p12"),
        fixture!("keytool.jks"),
    ] {
        let found = identity(store, RIGHT).unwrap();
        assert_eq!(found.chain[0], plain.chain[0]);
        assert_eq!(key(&found), key(&plain));
    }
    let sec1 = identity(fixture!("sec1.pem"), NONE).unwrap();
    assert!(matches!(sec1.key, PrivateKeyDer::Sec1(_)));
    let traditional = str::from_utf8(fixture!("old-encrypted.pem")).unwrap();
    for line_end in ["\n", "\r\n", " "] {
        let text = format!("\u{feff}{}", traditional.replace('\n', line_end));
        let found = identity(text.as_bytes(), RIGHT).unwrap();
        assert_eq!((&found.chain, &found.key), (&sec1.chain, &sec1.key));
    }
}

#[test]
fn a_key_in_a_jks_store_may_have_a_password_of_its_own() {
    let store = fixture!("two-passwords.jks");
    let with = |key| Passwords { key, ..RIGHT };
    let found = identity(store, with(Some("anotherone"))).unwrap();
    let expected = identity(fixture!("plain.pem"), NONE).unwrap();
    assert_eq!(key(&found), key(&expected));
    for wrong in [None, Some("changeit")] {
        let error = identity(store, with(wrong)).unwrap_err();
        assert!(error.contains("ssl.key.password"), "{error}");
    }
}

/// The Java client's `DefaultSslEngineFactory` accepts such text, which shells and orchestrators
/// produce.
#[test]
fn pem_text_without_line_breaks_is_read() {
    let text = str::from_utf8(fixture!("encrypted.pem")).unwrap();
    let line = text.replace('\n', " ");
    let found = identity(line.as_bytes(), RIGHT).unwrap();
    let expected = identity(text.as_bytes(), RIGHT).unwrap();
    assert_eq!((found.chain.len(), key(&found)), (2, key(&expected)));
    assert_eq!(trusted(line.as_bytes(), NONE).unwrap().len(), 2);
}

#[test]
fn an_unusable_store_reports_the_cause_and_the_remedy() {
    let wrong = Passwords {
        store: Some("hunter2"),
        key: Some("hunter2"),
    };
    let cases: [(&[u8], Passwords<'_>, &str); 12] = [
        (
            fixture!("encrypted.pem"),
            NONE,
            "encrypted; set ssl.key.password",
        ),
        (
            fixture!("encrypted.pem"),
            wrong,
            "cannot be decrypted with ssl.key.password",
        ),
        (fixture!("old-encrypted.pem"), wrong, "cannot be decrypted"),
        (
            fixture!("keytool.p12"),
            wrong,
            "with the configured password",
        ),
        (
            fixture!("keytool.p12"),
            NONE,
            "with the configured password",
        ),
        (
            fixture!("keytool-trust.p12"),
            RIGHT,
            "no key with a certificate",
        ),
        (
            fixture!("keytool.jks"),
            wrong,
            "with the configured password",
        ),
        (
            fixture!("keytool-trust.jks"),
            RIGHT,
            "no key with a certificate",
        ),
        (b"\xce\xce\xce\xce", RIGHT, "keytool -importkeystore"),
        (fixture!("ca.pem"), NONE, "no private key"),
        (b"", NONE, "neither PEM nor PKCS12"),
        (
            b"-----BEGIN PRIVATE KEY-----\nhunter2",
            NONE,
            "a section has no END line",
        ),
    ];
    for (store, passwords, expected) in cases {
        let error = identity(store, passwords).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    let only_a_key = b"-----BEGIN PRIVATE KEY-----\naGk=\n-----END PRIVATE KEY-----\n";
    assert!(
        trusted(only_a_key, NONE)
            .unwrap_err()
            .contains("no certificate")
    );
    assert!(
        identity(only_a_key, NONE)
            .unwrap_err()
            .contains("no certificate")
    );
}

/// The test raises the PBKDF2 iteration count in a key that `openssl` encrypted.
#[test]
fn an_excessive_key_derivation_cost_is_rejected() {
    let text = str::from_utf8(fixture!("encrypted.pem")).unwrap();
    let encrypted: String = encrypted::body_after(text, "ENCRYPTED PRIVATE KEY-----")
        .unwrap()
        .split_whitespace()
        .collect();
    let mut encrypted = BASE64_STANDARD.decode(encrypted).unwrap();
    let iterations = [0x02, 0x02, 0x08, 0x00]; // 2048
    let at = encrypted
        .windows(4)
        .position(|window| window == iterations)
        .unwrap();
    encrypted.splice(at..at + 4, [0x02, 0x04, 0x05, 0xf5, 0xe1, 0x00]); // 100,000,000
    // The enclosing DER sequences grow by two bytes.
    for (position, byte) in encrypted.clone().iter().enumerate().take(at) {
        let length = usize::from(encrypted[position + 1]);
        let ends = position + 2 + length;
        if *byte == 0x30 && length < 0x80 && ends > at {
            encrypted[position + 1] += 2;
        }
    }
    encrypted[2] += 2;
    let text = format!(
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\n{}\n-----END ENCRYPTED PRIVATE KEY-----\n",
        BASE64_STANDARD.encode(&encrypted)
    );
    let error = private_key(&text, Some("changeit")).unwrap_err();
    assert!(error.contains("derivation cost"), "{error}");
}

#[test]
fn a_truncated_store_is_rejected_at_every_length() {
    for store in [
        fixture!("keytool-trust.jks"),
        fixture!("openssl-trust.p12"),
        fixture!("ca.pem").trim_ascii(),
    ] {
        for length in 0..store.len() {
            for passwords in [NONE, RIGHT] {
                assert!(trusted(&store[..length], passwords).is_err(), "{length}");
            }
        }
    }
}

proptest! {
    /// Any content yields a result or an error, without a panic or an allocation out of proportion
    /// to its size.
    #[test]
    fn a_damaged_store_causes_no_panic(which in 0_usize..5, at: prop::sample::Index, byte: u8, cut: prop::sample::Index) {
        let stores = [fixture!("keytool.jks"), fixture!("keytool.p12"), fixture!("openssl.p12"), fixture!("encrypted.pem"), fixture!("plain.pem")];
        let mut store = stores[which].to_vec();
        let at = at.index(store.len());
        store[at] = byte;
        let _ = identity(&store, NONE);
        store.truncate(cut.index(store.len()));
        let _ = (identity(&store, NONE), trusted(&store, NONE));
    }
}
