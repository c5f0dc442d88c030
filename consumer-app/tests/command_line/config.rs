//! Settings from the command line and from files.

#[cfg(feature = "oidc")]
mod files;

use crate::broker::Broker;
use crate::process::{Program, run};

#[test]
fn bootstrap_servers_accept_common_spellings() {
    let broker = Broker::with_records("t", 1, 1);
    let (_, port) = broker.address.rsplit_once(':').unwrap();
    for servers in [
        broker.address.clone(),
        format!("{0}, {0}", broker.address),
        format!("PLAINTEXT://{}", broker.address),
        format!(" {} ,", broker.address),
        format!("localhost:{port}"),
    ] {
        let ended = run(&["consume", "--bootstrap-server", &servers, "-t", "t", "-e"]);
        assert_eq!(ended.quiet(), b"0\n", "{servers}");
    }
    // One invalid server among valid ones causes only a warning.
    for (servers, part) in [
        (
            format!("{}, broker:port", broker.address),
            "broker:port: the port must be a number",
        ),
        (format!("[::1]:1,{}", broker.address), "[::1]:1"),
    ] {
        let ended = run(&["consume", "--bootstrap-server", &servers, "-t", "t", "-e"]);
        assert_eq!(
            (ended.code, ended.stdout.as_slice()),
            (Some(0), b"0\n".as_slice())
        );
        let quiet = ended.stderr.is_empty() && servers.starts_with("[::1]");
        assert!(
            quiet || ended.stderr.contains(part),
            "{servers}: {}",
            ended.stderr
        );
        assert!(ended.stderr.lines().count() <= 1, "{}", ended.stderr);
    }
    for servers in ["", ",", "broker:port", "broker", "broker:0"] {
        let ended = run(&["consume", "--bootstrap-server", servers, "-t", "t"]);
        assert_eq!(ended.code, Some(2), "{servers}");
        assert!(
            ended.stderr.contains("bootstrap.servers"),
            "{}",
            ended.stderr
        );
    }
}

#[test]
fn settings_come_from_a_file_too() {
    let broker = Broker::with_records("t", 1, 10);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("client.properties");
    let text = format!("bootstrap.servers={}\nmax.poll.records=1\n", broker.address);
    std::fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap();
    assert_eq!(
        run(&[
            "consume", "--config", path, "-t", "t", "-e", "--output", "count"
        ])
        .quiet(),
        b"10\n"
    );
    // Command-line options override the file.
    let ended = run(&[
        "consume",
        "--config",
        path,
        "-t",
        "t",
        "-b",
        "127.0.0.1:1",
        "-X",
        "default.api.timeout.ms=100",
    ]);
    assert_eq!(ended.code, Some(1));
    assert!(ended.stderr.contains("127.0.0.1:1"), "{}", ended.stderr);
}

#[test]
fn the_librdkafka_flag_selects_that_dialect_for_files_and_options() {
    let broker = Broker::with_records("t", 1, 1);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("client.properties");
    let setting = "enable.sasl.oauthbearer.unsecure.jwt=true";
    std::fs::write(&path, setting).unwrap();
    for source in [["--config", path.to_str().unwrap()], ["-X", setting]] {
        let mut words = vec!["consume", "-b", &broker.address, "-t", "t", "-e"];
        words.extend(source);
        assert_eq!(run(&words).code, Some(2));
        words.push("--librdkafka");
        let ended = run(&words);
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        assert_eq!(ended.stdout, b"0\n");
    }
}

#[test]
fn usage_errors_are_explained_and_exit_with_code_2() {
    for (words, part) in [
        (vec!["consume", "-t", "t"], "bootstrap.servers: missing"),
        (vec!["consume", "-b", "a:1"], "--topic"),
        (
            vec![
                "consume",
                "-b",
                "a:1",
                "-t",
                "t",
                "-X",
                "fetch.min.bytes=-1",
            ],
            "fetch.min.bytes=\"-1\"",
        ),
        (
            vec!["consume", "-b", "a:1", "-t", "t", "-F", "/no/such.toml"],
            "/no/such.toml",
        ),
        (
            vec![
                "consume",
                "-b",
                "a:1",
                "-t",
                "t",
                "--from",
                "2026-01-31T12:00:00",
            ],
            "the time has no zone",
        ),
        (
            vec!["consume", "-b", "a:1", "-t", "t", "--from", "tomorrow"],
            "beginning, latest",
        ),
        (vec!["perf", "-b", "a:1", "-t", "t"], "--records"),
        (vec!["broker", "--topic", "a b:1"], "a b"),
        (vec!["quickstart", "--records", "none"], "--records"),
    ] {
        let ended = run(&words);
        assert_eq!(ended.code, Some(2), "{words:?}: {}", ended.stderr);
        assert!(ended.stdout.is_empty());
        assert!(ended.stderr.contains(part), "{words:?}: {}", ended.stderr);
    }
}

#[test]
fn the_environment_is_read_on_request_and_ranks_between_file_and_properties() {
    let broker = Broker::with_records("t", 1, 1);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        format!("bootstrap.servers={}\nclient.id=file", broker.address),
    )
    .unwrap();
    let command = [
        "consume",
        "-t",
        "t",
        "-e",
        "-F",
        file.path().to_str().unwrap(),
    ];
    let variables = [
        ("KAFKA_CLIENT_ID", "kafka"),
        ("APP_CLIENT_ID", "app"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G"),
    ];
    for (options, client_id) in [
        (&[][..], "file"),
        (&["--env"], "kafka"),
        (&["--env", "APP_"], "app"),
        (&["--env", "-X", "client.id=x"], "x"),
    ] {
        let ended = Program::start_with(&[&command, options].concat(), &variables).ended();
        assert_eq!(ended.quiet(), b"0\n");
        assert!(
            broker
                .requests()
                .iter()
                .any(|request| request.client_id.as_deref() == Some(client_id)),
            "{options:?}"
        );
    }
}
