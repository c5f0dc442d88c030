//! Tests of the configuration. `tests/java` has the Java client's results for the same input, and
//! the program that wrote them.

mod bootstrap;
mod clients;
mod dialects;
mod document;
mod documentation;
mod java;
mod keys;
mod producer;
mod providers;
mod rules;
mod sasl;
mod secrets;
mod sources;
mod tls;

use super::{ConfigError, ConfigErrors, ConsumerConfig};

/// A configuration with one key set.
fn with(key: &str, value: &str) -> Result<ConsumerConfig, ConfigError> {
    let mut config = ConsumerConfig::default();
    config.set(key, value).map(|()| config)
}

fn parse(properties: &str) -> ConsumerConfig {
    ConsumerConfig::from_properties(properties).unwrap()
}

fn rejection(properties: &str) -> String {
    ConsumerConfig::from_properties(properties)
        .unwrap_err()
        .to_string()
}

/// The warnings of a configuration that may lack its brokers.
fn warnings(config: &ConsumerConfig) -> Vec<String> {
    let config = parse("bootstrap.servers=a:1").overridden_by(config);
    config
        .validate()
        .unwrap()
        .iter()
        .map(ToString::to_string)
        .collect()
}

/// The value of a key as text; `None` if it is not set.
fn given(config: &ConsumerConfig, key: &str) -> Option<String> {
    config
        .given_values()
        .find(|(known, _)| known.name() == key)
        .map(|(_, value)| value)
}

/// The errors of a configuration that must have some.
fn errors_of<T>(result: Result<T, ConfigErrors>) -> Vec<ConfigError> {
    match result {
        Ok(_) => panic!("the configuration was accepted"),
        Err(errors) => errors.into_iter().collect(),
    }
}
