use std::sync::Arc;

use kafka_types::Peer;
use tokio::time::advance;

use super::*;
use crate::connect::Refusal;
use crate::sasl::{AuthenticationError, Mechanism};

const SECOND: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(60);

fn address(port: u16) -> Address {
    Address::new("broker", port)
}

/// A client whose bootstrap servers have the ports 1 and 2.
fn client(patience: Patience) -> Logins {
    Logins::new(LoginPolicy {
        bootstrap: [address(1), address(2)].into(),
        backoff: SECOND,
        max_backoff: 4 * SECOND,
        patience,
    })
}

fn peer() -> Peer {
    Peer {
        node: None,
        address: address(1),
    }
}

fn sasl(reason: AuthenticationError) -> WireError {
    WireError::Authentication {
        peer: peer(),
        mechanism: Mechanism::Plain,
        reason,
    }
}

fn wrong_password() -> WireError {
    sasl(AuthenticationError::Refused("wrong".to_owned()))
}

fn rejections() -> [WireError; 5] {
    let source = Arc::new(Refusal::error("bad certificate"));
    [
        wrong_password(),
        sasl(AuthenticationError::TokenDenied("401".to_owned())),
        sasl(AuthenticationError::Mechanism { offered: vec![] }),
        WireError::Connect {
            peer: peer(),
            source: Arc::clone(&source),
        },
        WireError::Lost {
            peer: peer(),
            doing: "reading",
            source,
        },
    ]
}

/// Records a failure, and returns whether it is final.
fn is_final(logins: &Logins, port: u16, error: &WireError) -> bool {
    let result = logins.record::<()>(&address(port), Err(error.clone()));
    !result.unwrap_err().is_retriable()
}

#[tokio::test(start_paused = true)]
async fn a_first_rejection_is_final_once_every_bootstrap_address_has_had_an_attempt() {
    for rejection in rejections() {
        let logins = client(Patience::Unlimited);
        assert!(!is_final(&logins, 1, &rejection), "{rejection}");
        assert!(!is_final(&logins, 1, &rejection), "{rejection}");
        assert!(!is_final(&logins, 2, &WireError::Closed { peer: peer() }));
        let repeated = logins.admit(&address(1)).unwrap_err();
        assert_eq!(format!("{repeated:?}"), format!("{rejection:?}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_rejection_is_final_only_when_the_patience_has_ended() {
    for rejection in rejections() {
        for (patience, expected) in [
            (Patience::None, Some(0)),
            (Patience::For(LIMIT), Some(60)),
            (Patience::Unlimited, None),
        ] {
            let logins = client(patience);
            logins.record(&address(2), Ok(())).unwrap();
            let mut final_after = None;
            for seconds in 0..100 {
                if is_final(&logins, 1, &rejection) {
                    final_after.get_or_insert(seconds);
                }
                advance(SECOND).await;
            }
            assert_eq!(final_after, expected, "{rejection}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_lasts_while_the_client_tries_many_brokers_in_turn() {
    let logins = client(Patience::For(LIMIT));
    logins.record(&address(1), Ok(())).unwrap();
    for port in 1..=100 {
        assert!(!is_final(&logins, port, &wrong_password()));
        advance(SECOND).await;
    }
    assert!(is_final(&logins, 1, &wrong_password()));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_forgotten_at_an_address_that_the_client_has_not_needed() {
    let logins = client(Patience::For(LIMIT));
    logins.record(&address(1), Ok(())).unwrap();
    for _ in 0..10 {
        assert!(!is_final(&logins, 1, &wrong_password()));
        advance(2 * LIMIT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_attempt_is_admitted_per_backoff_until_a_login_succeeds() {
    let no_token = sasl(AuthenticationError::NoToken("503".to_owned()));
    for error in [wrong_password(), no_token] {
        let logins = client(Patience::Unlimited);
        let admitted = |port| {
            (0..9)
                .filter(|_| logins.admit(&address(port)).is_ok())
                .count()
        };
        for backoff in [1, 2, 4, 4].map(Duration::from_secs) {
            is_final(&logins, 1, &error);
            advance(backoff * 79 / 100).await;
            assert_eq!([admitted(1), admitted(2)], [0, 9]);
            advance(backoff * 42 / 100).await;
            assert_eq!(admitted(1), 1);
        }
        logins.record(&address(1), Ok(())).unwrap();
        assert_eq!(admitted(1), 9);
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_has_stopped_is_not_reported_with_its_last_rejection() {
    let logins = client(Patience::Unlimited);
    is_final(&logins, 1, &wrong_password());
    is_final(&logins, 1, &WireError::Closed { peer: peer() });
    assert!(logins.admit(&address(1)).is_ok());
}
