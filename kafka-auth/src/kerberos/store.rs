//! Acquires credentials from a keytab or a ticket cache, without changing the process's
//! environment.
//!
//! Selecting a keytab through the environment would affect every consumer in the process.

use std::ffi::{CStr, CString};
use std::ptr::null_mut;

use kafka_wire::sasl::AuthenticationError;
use libgssapi::credential::Cred;
use libgssapi::error::{Error, MajorFlags};
use libgssapi::oid::GSS_MECH_KRB5;
use libgssapi_sys as sys;

use super::TicketSource;
use super::error::explain;

/// Returns unexpired credentials. Blocks.
pub(super) fn acquire(
    source: &TicketSource,
    principal: Option<&str>,
) -> Result<Cred, AuthenticationError> {
    let (kind, key, name, remedy) = match source {
        TicketSource::Cache(name) => (
            "ticket cache",
            c"ccache",
            name,
            "run kinit, or configure a keytab",
        ),
        TicketSource::Keytab(name) => (
            "keytab",
            c"client_keytab",
            name,
            "check that the principal exists and that the keytab has its current key (klist -k)",
        ),
    };
    let c_string = |text: &str| {
        CString::new(text).map_err(|_| {
            AuthenticationError::Provider(format!(
                "the name of the {kind} contains a NUL character"
            ))
        })
    };
    let mut store = Vec::new();
    if let Some(name) = name {
        store.push((key, c_string(name)?));
    }
    if let TicketSource::Keytab(keytab) = source {
        // Leaves the user's cache alone. A memory cache lasts as long as the process, so there is
        // one per identity, not per consumer.
        store.push((
            c"ccache",
            c_string(&format!("MEMORY:kafka-auth {principal:?} {keytab:?}"))?,
        ));
    }
    let unexpired = |credential: Cred| {
        if credential.lifetime()?.is_zero() {
            return Err(Error {
                major: MajorFlags::GSS_S_CREDENTIALS_EXPIRED,
                minor: 0,
            });
        }
        Ok(credential)
    };
    acquire_from(&store, principal)
        .and_then(unexpired)
        .map_err(|error| {
            let principal = principal.unwrap_or("the default principal");
            let operation = match name {
                Some(name) => format!("log in as {principal} from the {kind} {name}"),
                None => format!("log in as {principal} from the default {kind}"),
            };
            explain(&operation, error, remedy)
        })
}

#[expect(unsafe_code, reason = "libgssapi does not wrap gss_acquire_cred_from")]
fn acquire_from(store: &[(&CStr, CString)], principal: Option<&str>) -> Result<Cred, Error> {
    let status = |major, minor| match major {
        sys::GSS_S_COMPLETE => Ok(()),
        _ => Err(Error {
            major: MajorFlags::from_bits_retain(major),
            minor,
        }),
    };
    let mut elements: Vec<_> = store
        .iter()
        .map(|(key, value)| sys::gss_key_value_element_desc {
            key: key.as_ptr(),
            value: value.as_ptr(),
        })
        .collect();
    let set = sys::gss_key_value_set_desc {
        count: elements.len() as u32,
        elements: elements.as_mut_ptr(),
    };
    let mut krb5 = sys::gss_OID_desc {
        length: GSS_MECH_KRB5.len() as u32,
        elements: GSS_MECH_KRB5.as_ptr().cast_mut().cast(),
    };
    let mut mechanisms = sys::gss_OID_set_desc {
        count: 1,
        elements: &raw mut krb5,
    };
    let mut minor = 0;
    let mut name = null_mut();
    let mut credential = null_mut();
    if let Some(principal) = principal {
        let mut text = sys::gss_buffer_desc {
            length: principal.len(),
            value: principal.as_ptr().cast_mut().cast(),
        };
        // SAFETY: `text` describes a live string, which the call only reads. A null name type
        // selects Kerberos's own syntax.
        let major = unsafe { sys::gss_import_name(&mut minor, &mut text, null_mut(), &mut name) };
        status(major, minor)?;
    }
    // SAFETY: the inputs outlive the call, which only reads them. The name, the store and the last
    // two outputs may be null.
    let major = unsafe {
        sys::gss_acquire_cred_from(
            &mut minor,
            name,
            sys::_GSS_C_INDEFINITE,
            &mut mechanisms,
            sys::GSS_C_INITIATE.cast_signed(),
            if store.is_empty() {
                std::ptr::null()
            } else {
                &set
            },
            &mut credential,
            null_mut(),
            null_mut(),
        )
    };
    // SAFETY: `name` is null or was imported above, and is not used again.
    unsafe { sys::gss_release_name(&mut 0, &mut name) };
    status(major, minor)?;
    // SAFETY: the call succeeded, and nothing else owns the handle.
    Ok(unsafe { Cred::from_c(credential) })
}
