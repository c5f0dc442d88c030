//! Data contract rules. This crate executes none, so it rejects a schema whose rules change the
//! data that a reader sees, or must run before a writer sends the data.

use serde::Deserialize;

use crate::Error;

/// Migration rules are omitted, since they apply only to a reader that requests another version.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RuleSet {
    domain_rules: Option<Vec<Rule>>,
    encoding_rules: Option<Vec<Rule>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    kind: Option<String>,
    mode: Option<String>,
    #[serde(rename = "type")]
    executor: Option<String>,
    on_failure: Option<String>,
    disabled: Option<bool>,
}

impl RuleSet {
    pub(crate) fn check(&self) -> Result<(), Error> {
        for rule in self.enabled() {
            let executor = rule.executor.as_deref().unwrap_or_default();
            let (effect, result) = if rule.encrypts() {
                ("encrypts the data", "the ciphertext")
            } else if rule.must_transform_on_read() {
                ("transforms the data when it is read", "the stored values")
            } else {
                continue;
            };
            return Err(Error::unusable(format_args!(
                "the rule {:?} of type {executor:?} {effect}, and this client does not execute rules; \
                 set rule.executors._default_.disabled=true to receive {result}",
                rule.name.as_deref().unwrap_or_default()
            )));
        }
        Ok(())
    }

    /// No setting turns this check off, since the one for reading ciphertext must not also let a
    /// service write plaintext.
    pub(crate) fn check_writing(&self) -> Result<(), Error> {
        let Some(rule) = self.enabled().find(|rule| rule.must_run_on_write()) else {
            return Ok(());
        };
        Err(Error::unusable(format_args!(
            "the rule {:?} of type {:?} must run when data is written, and this client does not execute rules; \
             write with a client that does, or disable the rule in the registry",
            rule.name.as_deref().unwrap_or_default(),
            rule.executor.as_deref().unwrap_or_default()
        )))
    }

    fn enabled(&self) -> impl Iterator<Item = &Rule> {
        let rules = self.encoding_rules.iter().chain(&self.domain_rules);
        rules.flatten().filter(|rule| rule.disabled != Some(true))
    }
}

impl Rule {
    fn encrypts(&self) -> bool {
        let executor = self.executor.as_deref().unwrap_or_default();
        executor.to_ascii_uppercase().starts_with("ENCRYPT")
    }

    /// A `WRITEREAD` rule may list two failure actions, of which the first applies to writing.
    /// `NONE` makes a condition optional. A transformation never is: its owner accepts the original
    /// data after a failure at most, and not for every record.
    fn must_run_on_write(&self) -> bool {
        let on_failure = self.on_failure.as_deref().unwrap_or_default();
        let may_fail = on_failure.split(',').next().map(str::trim) == Some("NONE");
        let is_optional = may_fail && self.kind.as_deref() == Some("CONDITION");
        let is_for_writers = self.mode.as_deref() != Some("READ");
        self.encrypts() || (is_for_writers && !is_optional)
    }

    /// A `WRITEREAD` rule may list two failure actions, of which the second applies to reading.
    fn must_transform_on_read(&self) -> bool {
        let on_failure = self.on_failure.as_deref().unwrap_or_default();
        self.kind.as_deref() != Some("CONDITION")
            && matches!(self.mode.as_deref(), Some("READ" | "WRITEREAD"))
            && on_failure.rsplit(',').next().map(str::trim) != Some("NONE")
    }
}
