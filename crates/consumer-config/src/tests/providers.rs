//! `config.providers`. Cargo sets `CARGO_PKG_NAME` for the tests.

use super::{parse, rejection, warnings};
use crate::ConsumerConfig;

fn secrets() -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let text = "password=hunter2\\\\x\nbytes=7\nnested=${env:CARGO_PKG_NAME}";
    std::fs::write(folder.path().join("all"), text).unwrap();
    std::fs::write(folder.path().join("one"), "a\\b\n").unwrap();
    std::fs::create_dir(folder.path().join("public")).unwrap();
    let path = folder.path().to_str().unwrap().to_owned();
    (folder, path)
}

#[test]
fn placeholders_expand_in_any_order_of_keys() {
    let (_folder, path) = secrets();
    let text = "config.providers=env, f, dir
config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.f.param.allowed.paths=DIR
config.providers.env.param.allowlist.pattern=CARGO_.*
client.id=${env:CARGO_PKG_NAME}/${f:DIR/all:password}/${x}
client.rack=${dir:DIR:one}
group.id=${f:DIR/all:nested}
fetch.min.bytes=${f:DIR/all:bytes}"
        .replace("DIR", &path);
    let config = parse(&text);
    assert_eq!(config.client_id(), r"consumer-config/hunter2\x/${x}");
    assert_eq!(config.client_rack(), r"a\b");
    assert_eq!(config.group_id(), Some("${env:CARGO_PKG_NAME}"));
    assert_eq!(config.fetch_min_bytes(), 7);
    assert!(warnings(&config).is_empty());

    let mut built = ConsumerConfig::default();
    for (key, value) in text.lines().rev().map(|line| line.split_once('=').unwrap()) {
        built.set(key, value).unwrap();
    }
    assert_eq!(built, config);
    built.clear_group();
    built.set("client.id", "plain").unwrap();
    assert_eq!((built.group_id(), built.client_id()), (None, "plain"));
}

#[test]
fn a_placeholder_stays_literal_unless_its_provider_is_enabled() {
    let config = parse("config.providers=file\nclient.id=${env:CARGO_PKG_NAME}");
    assert_eq!(config.client_id(), "${env:CARGO_PKG_NAME}");
    assert!(warnings(&config)[0].contains("config.providers"));
    assert!(rejection("fetch.min.bytes=${env:BYTES}").contains("config.providers"));
}

#[test]
fn a_placeholder_that_fails_is_an_error_without_the_value() {
    let (_folder, path) = secrets();
    for (text, part) in [
        (
            "client.id=${env:NO_SUCH_VARIABLE}",
            "${env:NO_SUCH_VARIABLE}: the variable is not set",
        ),
        ("client.id=${env:UNSET:-hunter2}", "default value"),
        ("client.id=${env:UNSET:hunter2}", "default value"),
        ("client.id=${file:DIR/all:other}", "no such key"),
        ("client.id=${file:DIR/absent:other}", "No such file"),
        ("client.id=${file:DIR/all}", "PATH:KEY"),
        ("client.id=${dir:DIR/public:../one}", "DIRECTORY:FILE"),
        (
            "client.id=${vault:a:b}",
            "config.providers.vault.class is not set",
        ),
        (
            "config.providers.vault.class=com.example.Vault",
            "FileConfigProvider",
        ),
        (
            "config.providers.file.param.alowed.paths=DIR",
            "param.allowed.paths",
        ),
        (
            "bootstrap.servers=${file:DIR/all:password}",
            "after expansion",
        ),
        (
            "fetch.wait.max.ms=${file:DIR/all:bytes}\nfetch.max.wait.ms=8",
            "different values",
        ),
        (
            "client.id=${file:DIR/public/../all:password}\nconfig.providers.file.param.allowed.paths=DIR/public",
            "outside",
        ),
        (
            "client.id=${env:CARGO_PKG_NAME}\nconfig.providers.env.param.allowlist.pattern=CARGO",
            "does not match",
        ),
    ] {
        let error = rejection(&format!(
            "config.providers=env,file,dir,vault\n{}",
            text.replace("DIR", &path)
        ));
        assert!(
            error.contains(part) && !error.contains("hunter2"),
            "{error}"
        );
    }
    let mut config = parse("bootstrap.servers=a:1\nconfig.providers=env");
    config.set("client.id", "${env:NO_SUCH_VARIABLE}").unwrap();
    assert!(
        config
            .validate()
            .unwrap_err()
            .to_string()
            .contains("NO_SUCH_VARIABLE")
    );
}

#[test]
fn a_later_warning_does_not_hide_a_failed_placeholder() {
    let mut config = parse("bootstrap.servers=a:1\nconfig.providers=env");
    config
        .set("isolation.level", "${env:NO_SUCH_VARIABLE}")
        .unwrap();
    let later = ConsumerConfig::from_env("KAFKA_", [("KAFKA_FETCH_WAIT_MAX_MS", "1")]).unwrap();
    let error = config
        .overridden_by(&later)
        .validate()
        .unwrap_err()
        .to_string();
    assert!(error.contains("NO_SUCH_VARIABLE"), "{error}");
}
