//! Values of TLS keys, as Java and librdkafka spell them.

use crate::choice::{Choice, EndpointIdentification, TlsVersion};
use crate::kind::{Kind, OneOf, ParseFailure, Shown};

/// Versions that Java knows and disables by default.
const OBSOLETE: [&str; 4] = ["TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello"];

/// A choice in any case, with further names for one of its values.
pub(super) struct Aliased<T>(T, &'static [&'static str]);

/// Java's names for an `SSLContext` with the default versions.
pub(super) const CONTEXT: Aliased<TlsVersion> = Aliased(TlsVersion::Tls13, &["TLS", "SSL"]);

pub(super) const IDENTIFICATION: Aliased<EndpointIdentification> =
    Aliased(EndpointIdentification::Off, &["none"]);

impl<T: Choice> Kind for Aliased<T> {
    type Value = T;

    fn type_name(&self) -> &'static str {
        "string"
    }

    fn allowed(&self) -> String {
        format!(
            "{}, {}",
            OneOf::<T>::in_any_case().allowed(),
            self.1.join(", ")
        )
    }

    fn parse(&self, text: &str) -> Result<T, ParseFailure> {
        if self.1.iter().any(|alias| alias.eq_ignore_ascii_case(text)) {
            return Ok(self.0);
        }
        OneOf::in_any_case().parse(text)
    }

    fn write(&self, value: &T) -> Option<String> {
        Some(value.name().to_owned())
    }
}

/// The value of `ssl.enabled.protocols`.
#[derive(Clone, PartialEq)]
pub(super) struct Versions {
    usable: Vec<TlsVersion>,
    pub(super) obsolete: Vec<&'static str>,
}

impl Versions {
    pub(super) fn of(usable: &[TlsVersion]) -> Self {
        Self {
            usable: usable.to_vec(),
            obsolete: Vec::new(),
        }
    }
}

impl<'a> Shown<'a> for Versions {
    type As = &'a [TlsVersion];

    fn shown(&'a self) -> Self::As {
        &self.usable
    }
}

pub(super) struct VersionList;

impl Kind for VersionList {
    type Value = Versions;

    fn type_name(&self) -> &'static str {
        "list"
    }

    fn allowed(&self) -> String {
        format!("any of: {}", OneOf::<TlsVersion>::exactly().allowed())
    }

    fn parse(&self, text: &str) -> Result<Versions, ParseFailure> {
        let mut versions = Versions::of(&[]);
        if text.is_empty() {
            return Ok(versions);
        }
        for name in text.split(',').map(str::trim) {
            match OBSOLETE.into_iter().find(|obsolete| *obsolete == name) {
                Some(obsolete) => versions.obsolete.push(obsolete),
                None => versions.usable.push(OneOf::exactly().parse(name)?),
            }
        }
        if versions.usable.is_empty() {
            return Err(Some("versions before TLS 1.2 are not supported".to_owned()));
        }
        Ok(versions)
    }

    fn write(&self, value: &Versions) -> Option<String> {
        let mut names: Vec<_> = value.usable.iter().map(|version| version.name()).collect();
        names.extend(&value.obsolete);
        Some(names.join(","))
    }
}
