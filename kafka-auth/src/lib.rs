//! Authentication providers for Kafka clients: OIDC, AWS MSK IAM, Google and Kerberos.

#[cfg(feature = "kerberos")]
pub mod kerberos;
