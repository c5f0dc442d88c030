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

/// What we say to a broker that says `theirs`, and whether we believe it in the end.
fn check(mut ours: impl Exchange, theirs: [&str; 2], expected: [&str; 2]) {
    assert_eq!(text(ours.begin()), expected[0]);
    let proof = ours.reply(theirs[0].as_bytes()).unwrap();
    assert_eq!(text(proof.unwrap()), expected[1]);
    assert_eq!(ours.reply(theirs[1].as_bytes()), Ok(None));
}

#[test]
fn scram_sha_256_as_in_section_3_of_rfc_7677() {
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

/// The values are those of `ScramFormatter` in kafka-clients 4.4.0, which does not prepare names and passwords: SASLprep would make `IX` of
/// the numeral and leave the soft hyphen out.
#[test]
fn scram_sha_512_as_the_java_client_does_it() {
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
fn a_broker_that_does_not_know_the_password_is_found_out() {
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
fn a_challenge_that_is_too_easy_too_hard_or_none_is_not_answered() {
    let login = login("user", "pencil");
    let asked = |challenge: &str| {
        let mut ours = Scram::<Sha256>::new(&login, NONCE.to_owned());
        ours.begin();
        ours.reply(challenge.as_bytes())
    };
    for iterations in ["4096", "4097", "16384,x=new", "100000"] {
        let challenge = CHALLENGE.replace("4096", iterations);
        assert!(asked(&challenge).is_ok(), "{iterations}");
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
        let error = asked(&CHALLENGE.replace("4096", iterations)).unwrap_err();
        assert!(
            matches!(error, AuthenticationError::Impostor(_)),
            "{iterations}: {error}"
        );
    }
    for challenge in [
        "",
        "e=unknown-user",
        // ours alone, somebody else's, and an extension that must be understood
        "r=rOprNGfwEbeRWgbNEkqO,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
        "r=another%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
        "m=new,r=rOprNGfwEbeRWgbNEkqO%h,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
        "r=rOprNGfwEbeRWgbNEkqO%h,s=***,i=4096",
    ] {
        assert!(asked(challenge).is_err(), "{challenge}");
    }
}

#[test]
fn plain_tells_name_and_password() {
    let login = login("alice", "s3cret, \u{fc}");
    let mut ours = Plain(&login);
    assert_eq!(text(ours.begin()), "\0alice\0s3cret, \u{fc}");
    assert_eq!(ours.reply(b""), Ok(None));
    assert!(Login::new("a\0b", "").is_none() && Login::new("", "a\0b").is_none());
}

#[test]
fn a_token_is_told_with_its_extensions() {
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

/// RFC 7628, section 3.2.3: the broker refuses only when we have said that we heard why.
#[test]
fn a_token_that_is_refused_is_given_up_when_the_broker_has_said_why() {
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
fn nothing_secret_is_in_debug() {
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
    /// Whatever is said in a broker's place: no panic, and nobody is believed who does not know the password.
    #[test]
    fn no_stranger_is_believed(said in prop::collection::vec(any::<Vec<u8>>(), 1..4), begins_well: bool) {
        let login = login("user", "pencil");
        let mut ours = Scram::<Sha256>::new(&login, NONCE.to_owned());
        ours.begin();
        if begins_well {
            ours.reply(CHALLENGE.as_bytes()).unwrap();
        }
        for said in said {
            match ours.reply(&said) {
                Ok(None) => prop_assert!(false, "{said:?} was believed"),
                Ok(Some(_)) => {}
                Err(_) => break,
            }
        }
    }
}
