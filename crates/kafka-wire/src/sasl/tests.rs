use proptest::prelude::*;
use sha2::{Sha256, Sha512};

use super::oauthbearer::OAuthBearer;
use super::plain::Plain;
use super::scram::Scram;
use super::*;

const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const CHALLENGE: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

fn login(name: &str, password: &str) -> Login {
    Login::new(name, password).unwrap()
}

fn text(message: Vec<u8>) -> String {
    String::from_utf8(message).unwrap()
}

/// Asserts that the client sends `expected` to a broker that sends `theirs`, and then completes.
fn check(mut ours: impl Exchange, theirs: [&str; 2], expected: [&str; 2]) {
    assert_eq!(text(ours.begin()), expected[0]);
    let proof = ours.reply(theirs[0].as_bytes()).unwrap();
    assert_eq!(text(proof.unwrap()), expected[1]);
    assert_eq!(ours.reply(theirs[1].as_bytes()), Ok(None));
}

#[test]
fn scram_sha_256_matches_section_3_of_rfc_7677() {
    let login = login("user", "pencil");
    check(
        Scram::<Sha256>::new(&login, NONCE.to_owned()),
        [CHALLENGE, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="],
        [
            "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        ],
    );
}

/// The values come from `ScramFormatter` in kafka-clients 4.4.0, which does not normalize names and
/// passwords. SASLprep would turn the Roman numeral into `IX` and remove the soft hyphen.
#[test]
fn scram_sha_512_matches_the_java_client() {
    let login = login("us,er=\u{fc}", "p\u{2168}\u{ad}ncil");
    check(
        Scram::<Sha512>::new(&login, NONCE.to_owned()),
        [
            CHALLENGE,
            "v=tkYQqUihcucfG7UZAYii243wxbiFbrClm8rQQKGnUWRyIIf/2vgyoJSyOBphDBr+nsPTRne+The7yZQptnDfXg==",
        ],
        [
            "n,,n=us=2Cer=3D\u{fc},r=rOprNGfwEbeRWgbNEkqO",
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=If0D40o+d/oG9vdSFkdwkYOAJV1Ut0QeKDqm/2zqfZ58wlSnj3xqliqG1khw1Cmb52eQRO1h1gAogn9mOc1i+w==",
        ],
    );
}

#[test]
fn scram_rejects_a_wrong_server_signature() {
    let login = login("user", "pencil");
    for wrong in [
        "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G5=",
        "v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95A==",
        "v=",
        "",
    ] {
        let mut ours = Scram::<Sha256>::new(&login, NONCE.to_owned());
        ours.begin();
        ours.reply(CHALLENGE.as_bytes()).unwrap();
        let error = ours.reply(wrong.as_bytes()).unwrap_err();
        assert!(
            matches!(error, AuthenticationError::Impostor(_)),
            "{wrong}: {error}"
        );
    }
}

#[test]
fn scram_rejects_bad_iteration_counts_and_malformed_challenges() {
    let login = login("user", "pencil");
    let reply_to = |challenge: &str| {
        let mut ours = Scram::<Sha256>::new(&login, NONCE.to_owned());
        ours.begin();
        ours.reply(challenge.as_bytes())
    };
    for iterations in ["4096", "4097", "16384,x=new", "100000"] {
        let challenge = CHALLENGE.replace("4096", iterations);
        assert!(reply_to(&challenge).is_ok(), "{iterations}");
    }
    for iterations in [
        "0",
        "1",
        "4095",
        "100001",
        "4294967295",
        "99999999999",
        "-1",
        "",
    ] {
        let error = reply_to(&CHALLENGE.replace("4096", iterations)).unwrap_err();
        assert!(
            matches!(error, AuthenticationError::Impostor(_)),
            "{iterations}: {error}"
        );
    }
    for challenge in [
        "",
        "e=unknown-user",
        // These have no server nonce, a wrong client nonce, a mandatory extension and an invalid
        // salt.
        "r=rOprNGfwEbeRWgbNEkqO,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
        "r=another%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
        "m=new,r=rOprNGfwEbeRWgbNEkqO%h,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
        "r=rOprNGfwEbeRWgbNEkqO%h,s=***,i=4096",
    ] {
        assert!(reply_to(challenge).is_err(), "{challenge}");
    }
}

#[test]
fn plain_sends_the_username_and_password() {
    let login = login("alice", "s3cret, \u{fc}");
    let mut ours = Plain::new(&login);
    assert_eq!(text(ours.begin()), "\0alice\0s3cret, \u{fc}");
    assert_eq!(ours.reply(b""), Ok(None));
    assert!(Login::new("a\0b", "").is_none() && Login::new("", "a\0b").is_none());
}

#[test]
fn oauthbearer_sends_the_token_with_its_extensions() {
    let token = Token::new("eyJhbGciOiJub25lIn0.e30.").unwrap();
    assert_eq!(
        text(OAuthBearer::new(&token).begin()),
        "n,,\u{1}auth=Bearer eyJhbGciOiJub25lIn0.e30.\u{1}\u{1}"
    );
    let token = token.with_extension("traceId", "1 2").unwrap();
    let mut ours = OAuthBearer::new(&token);
    assert_eq!(
        text(ours.begin()),
        "n,,\u{1}auth=Bearer eyJhbGciOiJub25lIn0.e30.\u{1}traceId=1 2\u{1}\u{1}"
    );
    assert_eq!(ours.reply(b""), Ok(None));
    for bad in ["", "a b", "a\u{1}b", "\u{fc}", "a\nb"] {
        assert!(Token::new(bad).is_none(), "{bad}");
    }
    for (name, value) in [("auth", "x"), ("", "x"), ("a1", "x"), ("a", "\u{1}")] {
        assert!(
            token.clone().with_extension(name, value).is_none(),
            "{name}={value}"
        );
    }
}

/// The broker fails the authentication only after the client has acknowledged the error (RFC 7628,
/// section 3.2.3).
#[test]
fn oauthbearer_acknowledges_an_error_before_it_fails() {
    let token = Token::new("t").unwrap();
    let mut ours = OAuthBearer::new(&token);
    ours.begin();
    assert_eq!(
        ours.reply(br#"{"status":"invalid_token"}"#),
        Ok(Some(vec![1]))
    );
    let error = ours.reply(b"{\"status\":\"again\"}\n").unwrap_err();
    assert_eq!(
        error,
        AuthenticationError::Refused(r#"{"status":"again"}\n"#.to_owned())
    );
}

#[test]
fn debug_output_omits_secrets() {
    let login = || login("alice", "hunter2");
    for credentials in [
        Credentials::Plain(login()),
        Credentials::ScramSha256(login()),
        Credentials::ScramSha512(login()),
    ] {
        assert!(!format!("{credentials:?}").contains("hunter2"));
    }
    assert!(!format!("{:?}", Token::new("hunter2").unwrap()).contains("hunter2"));
}

proptest! {
    /// Arbitrary server messages neither cause a panic nor complete the authentication.
    #[test]
    fn scram_never_accepts_arbitrary_server_messages(messages in prop::collection::vec(any::<Vec<u8>>(), 1..4), valid_challenge: bool) {
        let login = login("user", "pencil");
        let mut ours = Scram::<Sha256>::new(&login, NONCE.to_owned());
        ours.begin();
        if valid_challenge {
            ours.reply(CHALLENGE.as_bytes()).unwrap();
        }
        for message in messages {
            match ours.reply(&message) {
                Ok(None) => prop_assert!(false, "{message:?} was accepted"),
                Ok(Some(_)) => {}
                Err(_) => break,
            }
        }
    }
}
