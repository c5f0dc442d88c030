//! Kerberos settings, from Java's `Krb5LoginModule` or librdkafka's `sasl.kerberos.*` keys.

use std::fs::File;

use kafka_auth::kerberos::{Kerberos, TicketSource};

use super::jaas::LoginModule;
use super::unusable;
use crate::{ConfigError, ConsumerConfig};

const JAAS: &str = "sasl.jaas.config";
const KEYTAB: &str = "sasl.kerberos.keytab";

pub(super) fn provider(config: &ConsumerConfig) -> Result<Kerberos, ConfigError> {
    let module = login_module(config)?;
    let option = |name| {
        module
            .as_ref()?
            .option(name)
            .filter(|value| !value.is_empty())
    };
    let flag = |name| option(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));

    let service = agreed(
        "sasl.kerberos.service.name",
        config.sasl_kerberos_service_name(),
        option("serviceName"),
    )?;
    let principal = agreed(
        "sasl.kerberos.principal",
        config.sasl_kerberos_principal(),
        option("principal"),
    )?;
    let jaas_keytab = if flag("useKeyTab") {
        option("keyTab")
    } else {
        None
    };
    let keytab = agreed(KEYTAB, config.sasl_kerberos_keytab(), jaas_keytab)?.map(path);
    if let Some(keytab) = keytab
        && !flag("useTicketCache")
    {
        let key = if jaas_keytab.is_some() { JAAS } else { KEYTAB };
        File::open(keytab)
            .map_err(|error| unusable(key, format!("cannot read the keytab {keytab}: {error}")))?;
    }

    let uses_keytab = keytab.is_some() || flag("useKeyTab");
    let from_keytab = uses_keytab.then(|| TicketSource::Keytab(keytab.map(str::to_owned)));
    let from_cache = TicketSource::Cache(option("ticketCache").map(str::to_owned));
    let using = |source| Kerberos::new(service.unwrap_or("kafka"), source);
    let kerberos = match (flag("useTicketCache"), from_keytab) {
        (true, Some(from_keytab)) => using(from_cache).with_fallback(from_keytab),
        (false, Some(from_keytab)) => using(from_keytab),
        (false, None) if module.is_some() => {
            return Err(unusable(
                JAAS,
                "Krb5LoginModule needs useKeyTab=true or useTicketCache=true",
            ));
        }
        // librdkafka's kinit command would have chosen the principal. It is not run here, so the
        // ticket cache may belong to another principal.
        (false, None) if config.sasl_kerberos_kinit_cmd().contains(' ') => {
            let reason = "commands are not run; set sasl.kerberos.keytab, or run kinit yourself and remove this key";
            return Err(unusable("sasl.kerberos.kinit.cmd", reason));
        }
        (_, None) => using(from_cache),
    };
    Ok(match principal {
        Some(principal) => kerberos.with_principal(principal),
        None => kerberos,
    })
}

fn login_module(config: &ConsumerConfig) -> Result<Option<LoginModule>, ConfigError> {
    let module = super::sasl::module(config)?;
    let lacks_mechanism = config.sasl_username().is_some() && !config.has_sasl_mechanism();
    if lacks_mechanism
        || module
            .as_ref()
            .is_some_and(|module| module.class() != "Krb5LoginModule")
    {
        let reason = "the credentials are not for GSSAPI (Kerberos), the default; set the mechanism that they belong to";
        return Err(unusable("sasl.mechanism", reason));
    }
    Ok(module)
}

/// A setting that both `key` and a JAAS option can supply.
fn agreed<'a>(
    key: &'static str,
    value: Option<&'a str>,
    option: Option<&'a str>,
) -> Result<Option<&'a str>, ConfigError> {
    match (value.filter(|value| !value.is_empty()), option) {
        (Some(value), Some(option)) if value != option => Err(ConfigError::Conflict {
            key,
            other: JAAS,
            rule: format!("{value:?} differs from {option:?}; remove one of them"),
        }),
        (value, option) => Ok(value.or(option)),
    }
}

fn path(keytab: &str) -> &str {
    match keytab.split_once(':') {
        Some((kind, path)) if kind.eq_ignore_ascii_case("file") => path,
        _ => keytab,
    }
}
