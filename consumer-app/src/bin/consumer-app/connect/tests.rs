//! Tests of the precedence of settings, and of the errors for invalid ones.

use clap::Parser;
use consumer_app::OffsetReset;

use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    connection: Connection,
}

fn connection(words: &[&str]) -> Connection {
    let words = ["consumer-app"].iter().chain(words);
    Line::try_parse_from(words).unwrap().connection
}

/// Writes a settings file into a temporary folder, which is deleted when the first value is
/// dropped.
fn file(name: &str, text: impl AsRef<[u8]>) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(name);
    std::fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap().to_owned();
    (folder, path)
}

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(future)
}

fn opened(words: &[&str], settings: &CommandSettings) -> Consumer {
    run(connection(words).open(settings)).unwrap()
}

/// The message of the usage error that these arguments cause.
fn usage_error(words: &[&str]) -> String {
    let error = run(connection(words).open(&CommandSettings::default())).unwrap_err();
    assert!(error.is::<WrongUsage>(), "{error}");
    error.to_string()
}

const SAME: [(&str, &str); 3] = [
    (
        "a.properties",
        "bootstrap.servers=file:1\nfetch.min.bytes=11\nfetch.max.wait.ms=12\nclient.id = a b",
    ),
    (
        "a.toml",
        "bootstrap.servers = \"file:1\"\nfetch.min.bytes = 11\n[fetch.max]\nwait.ms = 12\n[client]\nid = \"a b\"",
    ),
    (
        "a.json",
        r#"{"bootstrap.servers": ["file:1"], "fetch": {"min.bytes": 11, "max.wait.ms": "12"}, "client.id": "a b"}"#,
    ),
];

#[test]
fn a_property_overrides_the_file_and_bootstrap_server_overrides_both() {
    for (name, text) in SAME {
        let (_folder, path) = file(name, text);
        let from_file = opened(&["--config", &path], &CommandSettings::default());
        let config = from_file.config();
        assert_eq!(config.bootstrap_servers().to_string(), "file:1", "{name}");
        assert_eq!(config.fetch_min_bytes(), 11, "{name}");
        assert_eq!(config.fetch_max_wait().as_millis(), 12, "{name}");
        assert_eq!(config.client_id(), "a b", "{name}");

        let property = [
            "-X",
            "fetch.min.bytes=21",
            "-X",
            "bootstrap.servers=property:2",
        ];
        let words = [property.as_slice(), &["-F", &path]].concat();
        let consumer = opened(&words, &CommandSettings::default());
        let config = consumer.config();
        assert_eq!(config.bootstrap_servers().to_string(), "property:2");
        assert_eq!(config.fetch_min_bytes(), 21);
        assert_eq!(config.fetch_max_wait().as_millis(), 12);

        // `-b` wins whatever the order of the options.
        for words in [
            [&["-b", "line:3"], words.as_slice()].concat(),
            [words.as_slice(), &["-b", "line:3"]].concat(),
        ] {
            let consumer = opened(&words, &CommandSettings::default());
            let config = consumer.config();
            assert_eq!(config.bootstrap_servers().to_string(), "line:3");
            assert_eq!(config.fetch_min_bytes(), 21);
        }
    }
}

#[test]
fn command_defaults_yield_to_user_settings_and_command_overrides_win() {
    let key = "auto.offset.reset";
    let settings = |defaults, overrides| CommandSettings {
        defaults,
        overrides,
        ..CommandSettings::default()
    };
    let reset = |words: &[&str], settings: &CommandSettings| {
        opened(words, settings).config().auto_offset_reset()
    };
    let given = ["-b", "a:1", "-X", "auto.offset.reset=latest"];
    let defaults = settings(vec![(key, "earliest")], vec![]);
    assert_eq!(reset(&given[..2], &defaults), OffsetReset::Earliest);
    assert_eq!(reset(&given, &defaults), OffsetReset::Latest);
    let overrides = settings(vec![], vec![(key, "earliest")]);
    assert_eq!(reset(&given, &overrides), OffsetReset::Earliest);
}

#[test]
fn topic_auto_creation_is_off_unless_enabled() {
    let consumer = opened(&["-b", "a:1"], &CommandSettings::default());
    assert!(!consumer.config().allow_auto_create_topics());
    let enabled = ["-b", "a:1", "-X", "allow.auto.create.topics=true"];
    assert!(
        opened(&enabled, &CommandSettings::default())
            .config()
            .allow_auto_create_topics()
    );
}

#[test]
fn bootstrap_server_accepts_blanks_schemes_ipv6_and_duplicates() {
    let servers = |text: &str| {
        let consumer = opened(&["--bootstrap-server", text], &CommandSettings::default());
        let servers = consumer.config().bootstrap_servers().iter();
        let servers = servers.map(|server| format!("{} {}", server.host(), server.port()));
        servers.collect::<Vec<_>>().join(", ")
    };
    assert_eq!(servers("a:9092, b:9093"), "a 9092, b 9093");
    assert_eq!(servers("PLAINTEXT://a:9092"), "a 9092");
    assert_eq!(servers("[::1]:9092"), "::1 9092");
    assert_eq!(servers("a:1,a:1,b:2,"), "a 1, b 2");
    // One invalid entry causes only a warning.
    assert_eq!(servers("a:1,b:port"), "a 1");
    for wrong in ["", ",", "b:port", "a:0", "http://"] {
        let error = usage_error(&["--bootstrap-server", wrong]);
        let mentions = error.matches("bootstrap.servers").count();
        assert_eq!(mentions, 1, "{wrong}: {error}");
    }
}

#[test]
fn an_error_names_the_key_the_value_and_the_valid_values() {
    let error = usage_error(&[
        "-b",
        "a:1",
        "-X",
        "fetch.min.bytes=-7",
        "-X",
        "fetch.max.waitms=1",
        "-X",
        "isolation.level=strict",
    ]);
    for part in [
        "fetch.min.bytes=\"-7\"",
        "0 to 2147483647",
        "fetch.max.waitms: unknown key; did you mean fetch.max.wait.ms?",
        "isolation.level=\"strict\"",
        "read_uncommitted, read_committed",
    ] {
        assert!(error.contains(part), "{part} in {error}");
    }
    let error = usage_error(&[]);
    assert!(error.contains("bootstrap.servers: missing"), "{error}");
}

#[test]
fn an_error_in_a_file_names_the_file() {
    for (name, text, part) in [
        ("a.properties", "fetch.min.bytes=x", "fetch.min.bytes=\"x\""),
        ("a.properties", "a=\\uZZZZ", "line 1"),
        ("a.toml", "fetch.min.bytes = -1", "fetch.min.bytes=\"-1\""),
        ("a.toml", "client.id = \"a\"\nfetch = ", "line 2"),
        (
            "a.json",
            "{\"fetch.min.bytes\": -1}",
            "fetch.min.bytes=\"-1\"",
        ),
        ("a.json", "{\n\"client.id\": ", "line 2"),
        ("a.json", "[]", "a table of configuration keys"),
        ("a.p12", "0\0\0", "not a text file"),
    ] {
        let (_folder, path) = file(name, text);
        let error = usage_error(&["-b", "a:1", "--config", &path]);
        assert!(error.starts_with(&path) && error.contains(part), "{error}");
    }
    let error = usage_error(&["-b", "a:1", "--config", "/no/such.toml"]);
    assert!(
        error.starts_with("/no/such.toml: ") && error.contains("No such file"),
        "{error}"
    );
}

#[test]
fn no_secret_is_shown() {
    const SECRET: &str = "hunter2";
    let jaas = format!("sasl.jaas.config=x required password=\"{SECRET}\";");
    let key = format!("ssl.keystore.key={SECRET}");
    let typo = format!("ssl.key.pasword={SECRET}");
    for (key, given) in [
        (
            "sasl.jaas.config",
            vec![
                "security.protocol=SASL_PLAINTEXT",
                "sasl.mechanism=PLAIN",
                &jaas,
            ],
        ),
        (
            "ssl.keystore.key",
            vec![
                "security.protocol=SSL",
                "ssl.keystore.certificate.chain=x",
                &key,
            ],
        ),
        ("ssl.key.pasword", vec![&typo]),
    ] {
        let mut line = vec!["-b", "a:1"];
        line.extend(given.iter().flat_map(|property| ["-X", property]));
        let error = usage_error(&line);
        assert!(error.contains(key) && !error.contains(SECRET), "{error}");
    }
    for (name, text) in [
        (
            "a.properties",
            format!("ssl.key.password={SECRET}\nfetch.min.bytes=x"),
        ),
        (
            "a.toml",
            format!("ssl.key.password = \"{SECRET}\nfetch.min.bytes = 1"),
        ),
        ("a.toml", format!("= {SECRET}")),
        ("a.toml", format!("ssl.key.password = {SECRET}")),
        (
            "a.toml",
            format!("ssl.key.password = \"{SECRET}\"\nfetch.min.bytes = \"x\""),
        ),
        (
            "a.toml",
            format!("ssl.key.password = {{ a = {{ b = \"{SECRET}\" }} }}"),
        ),
        (
            "a.json",
            format!("{{\"ssl.key.password\": \"{SECRET}\", \"fetch.min.bytes\": \"x\"}}"),
        ),
        ("a.json", format!("{{\"ssl.key.password\": {SECRET}}}")),
        (
            "a.json",
            format!("{{\"ssl.key.password\": [[\"{SECRET}\"]]}}"),
        ),
    ] {
        let (_folder, path) = file(name, &text);
        let error = usage_error(&["-b", "a:1", "--config", &path]);
        assert!(!error.contains(SECRET), "{error}");
    }
    for word in [
        "ssl.key.password hunter2",
        "ssl.key.password: hunter2",
        "=hunter2",
        "hunter2",
    ] {
        let error = usage_error(&["-b", "a:1", "-X", word]);
        assert!(error.contains("expected KEY=VALUE"), "{error}");
        assert!(!error.contains(SECRET), "{error}");
    }
}

#[test]
fn any_file_name_and_common_encoding_is_read() {
    for (name, text) in [
        ("kcat.conf", "client.id=für\r\n"),
        ("client", "client.id=für"),
        ("a.TOML", "client.id = 'für'"),
        ("a.Json", r#"{"client.id": "für"}"#),
        ("63", r#" {"client.id": "für"}"#),
    ] {
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            text.chars()
                .map(|latin1| u8::try_from(latin1).unwrap())
                .collect(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            let (_folder, path) = file(name, &bytes);
            assert_eq!(
                file::read(ConsumerConfig::default(), path.as_ref())
                    .unwrap()
                    .client_id(),
                "für",
                "{bytes:?}"
            );
        }
    }
    let (_folder, path) = file("mixed", b"# f\xfcr\nclient.id=f\xc3\xbcr");
    assert_eq!(
        file::read(ConsumerConfig::default(), path.as_ref())
            .unwrap()
            .client_id(),
        "für"
    );
}

#[test]
fn a_file_over_one_mebibyte_is_rejected() {
    let (_folder, path) = file("a.toml", "#".repeat(1 << 20));
    file::read(ConsumerConfig::default(), path.as_ref()).unwrap();
    let (_folder, path) = file("a.toml", "#".repeat((1 << 20) + 1));
    assert!(usage_error(&["-F", &path]).contains("1 MiB"));
}

#[test]
fn an_option_overrides_a_property_under_its_alias() {
    let consumer = opened(
        &[
            "-X",
            "metadata.broker.list=127.0.0.1:1",
            "-b",
            "127.0.0.1:2",
        ],
        &CommandSettings::default(),
    );
    assert_eq!(
        consumer.config().bootstrap_servers().to_string(),
        "127.0.0.1:2"
    );
}
