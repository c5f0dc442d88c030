//! Remedies for the library's errors, and which of them are retriable.

use kafka_wire::sasl::AuthenticationError::{self, Provider, ProviderUnavailable};
use libgssapi::error::{Error, MajorFlags};

// Minor status codes, from krb5.h.
const KRB5KDC_ERR_SVC_UNAVAILABLE: i32 = -1_765_328_355;
const KRB5KRB_AP_ERR_TKT_EXPIRED: i32 = -1_765_328_352;
const KRB5KRB_AP_ERR_SKEW: i32 = -1_765_328_347;
const KRB5_REALM_UNKNOWN: i32 = -1_765_328_230;
const KRB5_KDC_UNREACH: i32 = -1_765_328_228;
const KRB5_REALM_CANT_RESOLVE: i32 = -1_765_328_164;

/// Must run on the thread of the failed call, where the library keeps the detailed message.
pub(super) fn explain(operation: &str, error: Error, default_remedy: &str) -> AuthenticationError {
    // The library prints the absence of a minor status as "Success".
    let cause = error.to_string().replace(" (Success)", "");
    let text = |remedy| {
        // The KDC and the broker supply parts of the message.
        format!("cannot {operation}: {cause}; {remedy}").replace(char::is_control, " ")
    };
    let expired = error.major.bits() == MajorFlags::GSS_S_CREDENTIALS_EXPIRED.bits();
    match error.minor.cast_signed() {
        // A realm whose KDCs are found through DNS is unknown during a DNS outage.
        KRB5_KDC_UNREACH
        | KRB5_REALM_CANT_RESOLVE
        | KRB5_REALM_UNKNOWN
        | KRB5KDC_ERR_SVC_UNAVAILABLE => ProviderUnavailable(text(
            "check the realm in krb5.conf (KRB5_CONFIG) and that its KDC is reachable",
        )),
        minor if expired || minor == KRB5KRB_AP_ERR_TKT_EXPIRED => ProviderUnavailable(text(
            "run kinit or, with a keytab, check that the KDC is reachable and accepts its key",
        )),
        KRB5KRB_AP_ERR_SKEW => Provider(text("synchronize this machine's clock with the KDC")),
        _ => Provider(text(default_remedy)),
    }
}
