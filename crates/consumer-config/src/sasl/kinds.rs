//! The values of SASL keys. Java's well-known class names select built-in providers.

use crate::kind::{Kind, ParseFailure, Shown, shown_by_copy};

/// The provider that a callback handler class stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handler {
    Default,
    Oidc,
    Strimzi,
    AwsMskIam,
    Google,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retriever {
    Default,
    ClientCredentials,
    JwtBearer,
    File,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GrantType {
    ClientCredentials,
    JwtBearer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SigningAlgorithm {
    Rs256,
    Es256,
}

shown_by_copy!(Handler, Retriever, GrantType, SigningAlgorithm);

pub(crate) const LOGIN_HANDLERS: Names<Handler> = Names::Classes(&[
    ("", Handler::Default),
    (
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
        Handler::Oidc,
    ),
    (
        "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        Handler::Oidc,
    ),
    (
        "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler",
        Handler::Strimzi,
    ),
    (AWS_OAUTH_HANDLER, Handler::AwsMskIam),
    (
        "com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler",
        Handler::Google,
    ),
]);

pub(crate) const CLIENT_HANDLERS: Names<Handler> = Names::Classes(&[
    ("", Handler::Default),
    (
        "software.amazon.msk.auth.iam.IAMClientCallbackHandler",
        Handler::AwsMskIam,
    ),
    (AWS_OAUTH_HANDLER, Handler::AwsMskIam),
]);

const AWS_OAUTH_HANDLER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";

pub(crate) const METHODS: Names<Handler> =
    Names::Words(&[("default", Handler::Default), ("oidc", Handler::Oidc)]);

pub(crate) const RETRIEVERS: Names<Retriever> = Names::Classes(&[
    (
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        Retriever::Default,
    ),
    (
        "org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
        Retriever::ClientCredentials,
    ),
    (
        "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever",
        Retriever::JwtBearer,
    ),
    (
        "org.apache.kafka.common.security.oauthbearer.FileJwtRetriever",
        Retriever::File,
    ),
]);

pub(crate) const GRANT_TYPES: Names<GrantType> = Names::Words(&[
    ("client_credentials", GrantType::ClientCredentials),
    (
        "urn:ietf:params:oauth:grant-type:jwt-bearer",
        GrantType::JwtBearer,
    ),
]);

pub(crate) const ALGORITHMS: Names<SigningAlgorithm> = Names::Words(&[
    ("RS256", SigningAlgorithm::Rs256),
    ("ES256", SigningAlgorithm::Es256),
]);

/// One of the listed names, in any case. A value may have several.
pub(crate) enum Names<T: 'static> {
    Words(&'static [(&'static str, T)]),
    Classes(&'static [(&'static str, T)]),
}

impl<T: Copy> Names<T> {
    fn entries(&self) -> impl Iterator<Item = (&'static str, T)> {
        let (Self::Words(entries) | Self::Classes(entries)) = self;
        entries.iter().copied()
    }
}

impl<T: Copy + PartialEq> Kind for Names<T> {
    type Value = T;

    fn type_name(&self) -> &'static str {
        match self {
            Self::Words(_) => "string",
            Self::Classes(_) => "class",
        }
    }

    fn allowed(&self) -> String {
        let names = self
            .entries()
            .map(|(name, _)| name)
            .filter(|name| !name.is_empty());
        names.collect::<Vec<_>>().join(", ")
    }

    fn parse(&self, text: &str) -> Result<T, ParseFailure> {
        let found = self
            .entries()
            .find(|(name, _)| name.eq_ignore_ascii_case(text));
        found.map(|(_, value)| value).ok_or_else(|| {
            matches!(self, Self::Classes(_)).then(|| "JVM classes cannot be loaded; use ConsumerBuilder::token_source for a custom provider".to_owned())
        })
    }

    fn write(&self, value: &T) -> Option<String> {
        let found = self.entries().find(|(_, listed)| listed == value);
        found.map(|(name, _)| name.to_owned())
    }
}
