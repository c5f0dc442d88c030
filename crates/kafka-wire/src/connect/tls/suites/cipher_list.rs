//! OpenSSL's cipher list syntax, `ciphers(1)`, which librdkafka uses for `ssl.cipher.suites`.

use rustls::{CipherSuite, SupportedCipherSuite};

use super::iana_name;

/// Applies `list` to the available suites. Fails with the part that cannot be met.
///
/// As in OpenSSL, unknown words match nothing. All TLS 1.3 suites stay enabled unless the list
/// names some.
pub(super) fn select(
    list: &str,
    available: &[SupportedCipherSuite],
) -> Result<Vec<SupportedCipherSuite>, String> {
    let mut allowed = available.to_vec();
    let mut selected = Vec::new();
    let separated = list.replace('@', ":@");
    for rule in separated.split([':', ',', ';', ' ']) {
        let words = rule.trim_start_matches(['!', '-', '+']).split('+');
        let matches =
            |suite: &SupportedCipherSuite| words.clone().all(|word| describes(word, suite));
        match rule.chars().next() {
            Some('@') => match rule {
                "@STRENGTH" => selected.sort_by_key(|suite| describes("AES128", suite)),
                // The client always meets level 2.
                "@SECLEVEL=0" | "@SECLEVEL=1" | "@SECLEVEL=2" => {}
                _ => return Err(rule.to_owned()),
            },
            Some('!') => {
                allowed.retain(|suite| !matches(suite));
                selected.retain(|suite| !matches(suite));
            }
            Some('-') => selected.retain(|suite| !matches(suite)),
            Some('+') => selected.sort_by_key(matches),
            _ => {
                for suite in &allowed {
                    if matches(suite) && !selected.contains(suite) {
                        selected.push(*suite);
                    }
                }
            }
        }
    }
    if selected.is_empty() {
        return Err(list.to_owned());
    }
    if selected.iter().all(|suite| suite.tls13().is_none()) {
        allowed.retain(|suite| suite.tls13().is_some());
        selected.splice(..0, allowed);
    }
    Ok(selected)
}

fn describes(word: &str, suite: &SupportedCipherSuite) -> bool {
    let name = openssl_name(suite.suite());
    let has = |part| name.is_some_and(|name| name.contains(part));
    match word {
        "ALL" | "DEFAULT" | "HIGH" | "TLSv1.2" => name.is_some(),
        "ECDH" | "ECDHE" | "EECDH" | "kECDHE" | "kEECDH" => has("ECDHE"),
        // A bare "RSA" means RSA key exchange.
        "aRSA" => has("RSA"),
        "aECDSA" => has("ECDSA"),
        "AESGCM" | "FIPS" => has("GCM"),
        "ECDSA" | "AES" | "AES128" | "AES256" | "CHACHA20" => has(word),
        _ => name == Some(word) || iana_name(suite) == word,
    }
}

const fn openssl_name(suite: CipherSuite) -> Option<&'static str> {
    use CipherSuite::*;
    Some(match suite {
        TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 => "ECDHE-ECDSA-AES128-GCM-SHA256",
        TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 => "ECDHE-ECDSA-AES256-GCM-SHA384",
        TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256 => "ECDHE-ECDSA-CHACHA20-POLY1305",
        TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 => "ECDHE-RSA-AES128-GCM-SHA256",
        TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 => "ECDHE-RSA-AES256-GCM-SHA384",
        TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256 => "ECDHE-RSA-CHACHA20-POLY1305",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use rustls::crypto::aws_lc_rs::DEFAULT_CIPHER_SUITES;

    use super::*;

    /// The expected values are the ECDHE suites with AES-GCM or ChaCha20 in the output of
    /// `openssl ciphers LIST` (3.0), sorted and shortened.
    #[test]
    fn lists_select_what_openssl_selects() {
        for (list, expected) in [
            (
                "HIGH:!aNULL:!MD5:!RSA:!SHA256:!AES256",
                "ECDSA-AES128 ECDSA-CHACHA20 RSA-AES128 RSA-CHACHA20",
            ),
            ("EECDH+AESGCM+aRSA", "RSA-AES128 RSA-AES256"),
            (
                "DEFAULT:!ECDSA@SECLEVEL=1",
                "RSA-AES128 RSA-AES256 RSA-CHACHA20",
            ),
            (
                "ALL:-AES:AES128:@STRENGTH",
                "ECDSA-AES128 ECDSA-CHACHA20 RSA-AES128 RSA-CHACHA20",
            ),
            ("!AES ALL,AES128", "ECDSA-CHACHA20 RSA-CHACHA20"),
            ("FIPS:!aRSA:+AES256", "ECDSA-AES128 ECDSA-AES256"),
            ("TLSv1.2+CHACHA20", "ECDSA-CHACHA20 RSA-CHACHA20"),
            ("kECDHE:!ECDH:RSA", ""),
            (
                "AES128-SHA:ECDHE-RSA-AES256-GCM-SHA384:unknown",
                "RSA-AES256",
            ),
        ] {
            let selected = select(list, DEFAULT_CIPHER_SUITES).unwrap_or_default();
            let names = selected
                .iter()
                .filter_map(|suite| openssl_name(suite.suite()));
            let mut names: Vec<_> = names
                .map(|name| name.split('-').collect::<Vec<_>>()[1..3].join("-"))
                .collect();
            names.sort_unstable();
            assert_eq!(names.join(" "), expected, "{list}");
        }
    }

    #[test]
    fn an_unsatisfiable_cipher_list_is_an_error() {
        for (list, part) in [("HIGH:@SECLEVEL=3", "@SECLEVEL=3"), ("HIHG", "HIHG")] {
            assert_eq!(select(list, DEFAULT_CIPHER_SUITES).unwrap_err(), part);
        }
    }
}
