//! Parses `cases.txt`. The `certificates` suite of `integration-tests` includes this file too.

use std::collections::BTreeMap;
use std::path::Path;

pub(crate) struct Case {
    pub(crate) line: &'static str,
    pub(crate) broker: &'static str,
    pub(crate) settings: BTreeMap<String, String>,
}

impl Case {
    pub(crate) fn all(fixtures: &Path) -> Vec<Self> {
        let lines = include_str!("cases.txt").lines();
        lines
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .map(|line| Self::parse(line, fixtures))
            .collect()
    }

    fn parse(line: &'static str, fixtures: &Path) -> Self {
        let mut settings = vec![
            "security.protocol=SSL",
            "ssl.keystore.type=PEM",
            "ssl.truststore.type=PEM",
        ];
        if !column(line, 3).contains("ssl.ca.") {
            settings.push("ssl.truststore.location=ca.crt");
        }
        settings.extend(column(line, 3).split_whitespace());
        let settings = settings.into_iter().map(|setting| {
            let (key, value) = setting.split_once('=').unwrap();
            let value = match key.rsplit('.').next() {
                Some("location") => fixtures.join(value).display().to_string(),
                Some("pem") => std::fs::read_to_string(fixtures.join(value)).unwrap(),
                _ => value.to_owned(),
            };
            (key.to_owned(), value)
        });
        Self {
            line,
            broker: column(line, 0),
            settings: settings.collect(),
        }
    }

    /// The host that the broker advertises.
    pub(crate) fn host(&self) -> &'static str {
        if self.broker == "cn-address" {
            "127.0.0.1"
        } else {
            "localhost"
        }
    }

    /// Describes how this client's result differs from the expected one, if it does.
    pub(crate) fn mismatch(&self, result: &Result<(), String>) -> Option<String> {
        let expected = column(self.line, 2);
        let expected = match expected.strip_prefix("openssl: ") {
            Some(expected) if cfg!(feature = "tls-openssl") => expected,
            Some(_) => "tls-openssl",
            None => expected,
        };
        let matches = match result {
            Ok(()) => expected == "reads",
            Err(error) => {
                expected != "reads" && error.contains(expected) && !error.contains("hunter2")
            }
        };
        (!matches).then(|| format!("{}\n    {result:?}", self.line))
    }
}

pub(crate) fn column(line: &str, index: usize) -> &str {
    line.split('|').nth(index).unwrap().trim()
}
