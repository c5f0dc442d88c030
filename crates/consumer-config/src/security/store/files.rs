//! Reads stores from the file system.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use kafka_wire::connect::tls::CertificateDer;

const MAX_STORE_BYTES: u64 = 64 << 20;

/// Reads a file, or concatenates the PEM files of a directory.
pub(in crate::security) fn read(path: impl AsRef<Path>) -> Result<Vec<u8>, String> {
    let path = path.as_ref();
    if !path.is_dir() {
        return read_file(path).map_err(|error| format!("the file cannot be read: {error}"));
    }
    match read_directory(path) {
        Ok(bundle) if bundle.is_empty() => Err("no certificate found in the directory".to_owned()),
        read => read.map_err(|error| format!("the directory cannot be read: {error}")),
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_STORE_BYTES + 1)
        .read_to_end(&mut bytes)?;
    check_size(&bytes)?;
    Ok(bytes)
}

fn read_directory(directory: &Path) -> io::Result<Vec<u8>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    // OpenSSL trusts only the hashed names, so removing a link must remove the trust.
    let is_hashed = paths.iter().any(|path| has_hashed_name(path));
    paths.retain(|path| has_hashed_name(path) == is_hashed && path.is_file());
    paths.sort();
    let mut bundle = Vec::new();
    for path in paths {
        let bytes = read_file(&path)
            .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        if super::is_pem(&bytes) {
            bundle.push(b'\n');
            bundle.extend(bytes);
            check_size(&bundle)?;
        }
    }
    Ok(bundle)
}

/// As `openssl rehash` creates: `5ed36f99.0`, or `5ed36f99.r0` for a CRL.
fn has_hashed_name(path: &Path) -> bool {
    let parts = path
        .file_name()
        .and_then(|name| name.to_str()?.split_once('.'));
    parts.is_some_and(|(hash, index)| {
        hash.len() == 8
            && u32::from_str_radix(hash, 16).is_ok()
            && index.trim_start_matches('r').parse::<u32>().is_ok()
    })
}

fn check_size(bytes: &[u8]) -> io::Result<()> {
    if bytes.len() as u64 > MAX_STORE_BYTES {
        return Err(io::Error::other(format!(
            "it exceeds {} MiB",
            MAX_STORE_BYTES >> 20
        )));
    }
    Ok(())
}

/// The operating system's CA certificates.
pub(in crate::security) fn system_roots() -> Result<Vec<CertificateDer<'static>>, String> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        let errors: String = found
            .errors
            .iter()
            .map(|error| format!("; {error}"))
            .collect();
        return Err(format!(
            "not set, and the system trust store is empty (install ca-certificates, or set SSL_CERT_FILE){errors}"
        ));
    }
    Ok(found.certs)
}
