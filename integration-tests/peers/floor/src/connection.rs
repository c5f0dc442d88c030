//! A blocking connection, with or without TLS.

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use anyhow::{Context, Result};
use contract::Arguments;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

pub(crate) trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

/// Saves rustls a system call per 4 KiB.
struct Buffered(BufReader<TcpStream>);

impl Read for Buffered {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Buffered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.get_mut().flush()
    }
}

pub(crate) fn connect(arguments: &Arguments) -> Result<Box<dyn Stream>> {
    let stream = TcpStream::connect(&arguments.bootstrap_server)?;
    stream.set_nodelay(true)?;
    let Some(ca) = &arguments.ca else {
        return Ok(Box::new(stream));
    };
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca)?)?;
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let session = ClientConnection::new(Arc::new(config), stream.peer_addr()?.ip().into())?;
    let buffered = Buffered(BufReader::with_capacity(256 << 10, stream));
    Ok(Box::new(StreamOwned::new(session, buffered)))
}

/// Reads the next response into the start of `buffer`.
pub(crate) fn receive<'a>(stream: &mut dyn Stream, buffer: &'a mut Vec<u8>) -> Result<&'a [u8]> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = usize::try_from(i32::from_be_bytes(length))?;
    if buffer.len() < length {
        buffer.resize(length, 0);
    }
    let response = buffer.get_mut(..length).context("no room")?;
    stream.read_exact(response)?;
    Ok(response)
}
