//! Passwords that are rotated while a client runs, in files or through a `PasswordSource`.

use std::future::pending;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use consumer_app::processor::Output;
use consumer_app::sasl::{Login, LoginFuture, PasswordSource};
use consumer_app::testing;
use tokio::time::sleep;
use tracing::Level;

use super::credentials::with_properties;
use super::*;
use crate::support::log::logged_from;

const SESSION: Duration = Duration::from_secs(4);
const ROTATED: &str = "hunter2";

/// Returns a broker that makes each connection authenticate again after [`SESSION`].
fn broker() -> TestBroker {
    let broker = sasl_broker(false, |settings| settings.connections_max_reauth(SESSION));
    broker.set_user("alice", "first-secret");
    broker
}

/// Writes a record after every session has expired, which requires a new authentication.
async fn write_in_a_new_session(producer: &consumer_app::Producer) {
    sleep(2 * SESSION).await;
    let output = Output::to("t").partition(0).value("v");
    producer.send(output).await.unwrap();
}

fn from_directory(broker: &TestBroker, directory: &Path, settings: &str) -> ConsumerBuilder {
    let directory = directory.to_str().unwrap().replace('\\', "/");
    let settings = settings.replace("DIR", &directory);
    let properties = format!("config.providers=directory,file\n{settings}");
    with_properties(broker, &properties)
}

const PASSWORD_FILE: &str =
    "sasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=${directory:DIR:secret}";

#[test]
fn a_rotated_file_serves_the_next_authentication() {
    for (settings, content) in [
        (PASSWORD_FILE, "PASSWORD\n"),
        (
            "sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=${directory:DIR:secret}",
            "ScramLoginModule required username=USER password='PASSWORD';",
        ),
        (
            "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=ScramLoginModule required \
             username='${file:DIR/secret:u}' password='${file:DIR/secret:p}';",
            "u=USER\np=PASSWORD",
        ),
    ] {
        run(async {
            let broker = broker();
            let directory = tempfile::tempdir().unwrap();
            let write = |password| {
                let content = content.replace("USER", "alice");
                let content = content.replace("PASSWORD", password);
                std::fs::write(directory.path().join("secret"), content).unwrap();
            };
            write("first-secret");
            let builder = from_directory(&broker, directory.path(), settings);
            let producer = builder.spawn_producer_local().unwrap();
            write_in_a_new_session(&producer).await;

            broker.set_user("alice", ROTATED);
            write(ROTATED);
            write_in_a_new_session(&producer).await;
        });
    }
}

#[test]
fn a_missing_or_empty_file_keeps_the_last_password_which_is_not_logged() {
    let test = async {
        let broker = broker();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("secret");
        std::fs::write(&file, "first-secret").unwrap();
        let builder = from_directory(&broker, directory.path(), PASSWORD_FILE);
        let debug = format!("{builder:?}");
        let producer = builder.spawn_producer_local().unwrap();
        broker.set_user("alice", ROTATED);
        std::fs::write(&file, ROTATED).unwrap();
        write_in_a_new_session(&producer).await;

        std::fs::write(&file, "").unwrap();
        write_in_a_new_session(&producer).await;
        std::fs::remove_file(&file).unwrap();
        write_in_a_new_session(&producer).await;
        write_in_a_new_session(&producer).await;
        format!("{debug} {producer:?}")
    };
    let (log, debug) = logged_from(Level::TRACE, || run(test));
    let warnings = log.matches("cannot read the SASL password again").count();
    assert_eq!(warnings, 1, "{log}");
    for text in [log, debug] {
        assert!(!text.contains("first-secret"), "{text}");
        assert!(!text.contains(ROTATED), "{text}");
    }
}

#[test]
fn clones_of_one_builder_start_a_producer_and_a_consumer_with_its_password_source() {
    struct Fixed;

    impl PasswordSource for Fixed {
        fn login(&self) -> LoginFuture<'_> {
            Box::pin(async { Ok(Login::new("alice", "first-secret").unwrap()) })
        }
    }

    run(async {
        let broker = broker();
        let builder = with_properties(&broker, "sasl.mechanism=PLAIN").password_source(Fixed);
        let producer = builder.clone().spawn_producer_local().unwrap();
        write_in_a_new_session(&producer).await;
        super::credentials::assert_reads(builder).await;
    });
}

#[test]
fn a_password_that_overrides_a_file_is_not_replaced_by_it() {
    let overrides: [fn(ConsumerBuilder) -> ConsumerBuilder; 3] = [
        |builder| builder.set("sasl.password", "first-secret"),
        |builder| builder.sasl_plain("alice", "first-secret"),
        |builder| {
            let later = consumer_app::ConsumerConfig::from_properties("sasl.password=first-secret");
            builder.config(&later.unwrap())
        },
    ];
    for set_password in overrides {
        run(async {
            let broker = broker();
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("secret"), "wrong").unwrap();
            let builder = from_directory(&broker, directory.path(), PASSWORD_FILE);
            let producer = set_password(builder).spawn_producer_local().unwrap();
            write_in_a_new_session(&producer).await;
        });
    }
}

#[derive(Clone, Copy)]
enum Response {
    Password(&'static str),
    /// The password, after 5 s.
    Slow(&'static str),
    Error,
    Panic,
    Silence,
}

/// A password source that gives the same response until the test replaces it.
#[derive(Clone)]
struct Vault {
    response: Arc<Mutex<Response>>,
    calls: Arc<AtomicUsize>,
}

impl Vault {
    fn new(response: Response) -> Self {
        Self {
            response: Arc::new(Mutex::new(response)),
            calls: Arc::default(),
        }
    }

    fn set(&self, response: Response) {
        *self.response.lock().unwrap() = response;
    }

    fn rotate(&self, broker: &TestBroker) {
        broker.set_user("alice", ROTATED);
        self.set(Response::Password(ROTATED));
    }

    fn serving(&self, builder: ConsumerBuilder) -> ConsumerBuilder {
        builder
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "PLAIN")
            .password_source(self.clone())
    }
}

impl PasswordSource for Vault {
    fn login(&self) -> LoginFuture<'_> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let response = *self.response.lock().unwrap();
        Box::pin(async move {
            let password = match response {
                Response::Password(password) => password,
                Response::Slow(password) => {
                    sleep(Duration::from_secs(5)).await;
                    password
                }
                Response::Error => return Err("the vault is sealed".to_owned()),
                Response::Panic => panic!("cannot parse {ROTATED}"),
                Response::Silence => pending().await,
            };
            Ok(Login::new("alice", password).unwrap())
        })
    }
}

const FIRST: Response = Response::Password("first-secret");

#[test]
fn a_source_rotates_the_password_of_a_consumer() {
    run(async {
        let broker = broker();
        let vault = Vault::new(FIRST);
        let builder = vault.serving(builder(&broker)).group_id("g");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [0]);

        vault.rotate(&broker);
        sleep(2 * SESSION).await;
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [1]);
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(broker.committed("g", "t", 0).unwrap().offset, 2);
    });
}

#[test]
fn a_source_rotates_the_password_of_a_share_consumer() {
    run(async {
        let broker = broker();
        let vault = Vault::new(FIRST);
        let builder = vault.serving(testing::share_builder(&broker, "g"));
        let mut consumer = builder.spawn_share_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        for offset in 0..2 {
            produce(&broker, 0, 1);
            let records = consumer.poll(Duration::from_secs(20)).await.unwrap();
            let offsets = Vec::from_iter(records.iter().map(|record| record.offset()));
            assert_eq!(offsets, [offset]);
            vault.rotate(&broker);
            sleep(2 * SESSION).await;
        }
    });
}

#[test]
fn a_source_rotates_the_password_of_a_producer_with_each_mechanism() {
    for mechanism in &MECHANISMS[..3] {
        run(async {
            let broker = broker();
            let vault = Vault::new(FIRST);
            let builder = vault.serving(builder(&broker));
            let builder = builder.set("sasl.mechanism", mechanism);
            let producer = builder.spawn_producer_local().unwrap();
            write_in_a_new_session(&producer).await;
            vault.rotate(&broker);
            write_in_a_new_session(&producer).await;
        });
    }
}

#[test]
fn a_source_rotates_the_password_of_an_admin_client() {
    run(async {
        let broker = broker();
        let vault = Vault::new(FIRST);
        let admin = vault.serving(builder(&broker)).spawn_admin_local().unwrap();
        assert_eq!(admin.list_topics().await.unwrap().len(), 1);
        vault.rotate(&broker);
        sleep(2 * SESSION).await;
        assert_eq!(admin.list_topics().await.unwrap().len(), 1);
    });
}

#[test]
fn a_source_that_fails_or_hangs_keeps_the_last_password_and_is_asked_again() {
    for failure in [Response::Error, Response::Panic, Response::Silence] {
        let test = async {
            let broker = broker();
            let vault = Vault::new(FIRST);
            let builder = vault.serving(builder(&broker));
            let producer = builder.spawn_producer_local().unwrap();
            write_in_a_new_session(&producer).await;

            vault.set(failure);
            write_in_a_new_session(&producer).await;
            write_in_a_new_session(&producer).await;

            vault.rotate(&broker);
            write_in_a_new_session(&producer).await;
        };
        let (log, ()) = logged_from(Level::TRACE, || run(test));
        assert!(log.contains("keeping the previous one"), "{log}");
        assert!(!log.contains("first-secret"), "{log}");
        assert!(!log.contains(ROTATED), "{log}");
    }
}

#[test]
fn a_source_that_is_always_slow_still_rotates_the_password() {
    run(async {
        let broker = broker();
        let vault = Vault::new(Response::Slow("first-secret"));
        let builder = vault.serving(builder(&broker));
        let producer = builder.spawn_producer_local().unwrap();
        write_in_a_new_session(&producer).await;
        broker.set_user("alice", ROTATED);
        vault.set(Response::Slow(ROTATED));
        write_in_a_new_session(&producer).await;
    });
}

#[test]
fn a_source_that_has_never_responded_causes_a_retriable_error() {
    for (failure, expected) in [
        (Response::Error, "no password is available: the vault is"),
        (Response::Panic, "no password is available: the read panick"),
        (Response::Silence, "did not"),
    ] {
        run(async {
            let broker = broker();
            let vault = Vault::new(failure);
            let mut consumer = vault.serving(builder(&broker)).spawn_local().unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            let error = poll_error(&mut consumer).await;
            assert!(error.to_string().contains(expected), "{error}");
            assert!(!error.to_string().contains(ROTATED), "{error}");
            assert!(!error.needs_operator(), "{error}");

            vault.set(FIRST);
            produce(&broker, 0, 1);
            sleep(Duration::from_secs(60)).await;
            assert_eq!(read(&mut consumer, 1).await, [0]);
        });
    }
}

#[test]
fn a_source_excludes_other_passwords_and_mechanisms() {
    for (key, value) in [
        ("sasl.password", ROTATED),
        ("sasl.username", "alice"),
        ("sasl.jaas.config", "PlainLoginModule required;"),
        ("sasl.mechanism", "OAUTHBEARER"),
    ] {
        run(async {
            let vault = Vault::new(FIRST);
            let builder = vault.serving(builder(&broker())).set(key, value);
            let error = builder.spawn_local().unwrap_err().to_string();
            assert!(error.contains(key), "{error}");
            assert!(error.contains("password_source"), "{error}");
            assert!(!error.contains(ROTATED), "{error}");
            assert_eq!(vault.calls.load(Ordering::Relaxed), 0);
        });
    }
}
