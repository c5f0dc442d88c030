//! A minimal Kafka client that checks whether a broker responds.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The correlation id of the request, which the response must repeat.
const CORRELATION: [u8; 4] = 7_i32.to_be_bytes();

/// An ApiVersions (key 18) v0 request: the length, then a v1 request header with a null client id,
/// and no body.
const API_VERSIONS: [u8; 14] = {
    let [a, b, c, d] = CORRELATION;
    [0, 0, 0, 10, 0, 18, 0, 0, a, b, c, d, 0xff, 0xff]
};

/// Connects and sends ApiVersions. [`read_response`] waits for the response.
pub(crate) fn send_request(address: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&address, limit)?;
    stream.set_write_timeout(Some(limit))?;
    stream.write_all(&API_VERSIONS)?;
    Ok(stream)
}

/// Waits for the ApiVersions response.
pub(crate) fn read_response(stream: &mut TcpStream, limit: Duration) -> io::Result<()> {
    stream.set_read_timeout(Some(limit))?;
    let mut start = [0; 10];
    stream.read_exact(&mut start)?;
    let [_, _, _, _, correlation @ .., e0, e1] = start;
    let error = i16::from_be_bytes([e0, e1]);
    if correlation == CORRELATION && error == 0 {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::InvalidData,
        format!("not an answer to ApiVersions: correlation id {correlation:?}, error code {error}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn only_a_valid_api_versions_response_is_accepted() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let limit = Duration::from_secs(10);
        for (response, fits) in [
            (&[0, 0, 0, 10, 0, 0, 0, 7, 0, 0][..], true),
            (&[0, 0, 0, 10, 0, 0, 0, 8, 0, 0], false), // another correlation id
            (&[0, 0, 0, 10, 0, 0, 0, 7, 0, 35], false), // UNSUPPORTED_VERSION
            (&[0, 0, 0, 10], false),                   // closed in the middle
        ] {
            let mut stream = send_request(listener.local_addr()?, limit)?;
            let (mut peer, _) = listener.accept()?;
            let mut request = [0; API_VERSIONS.len()];
            peer.read_exact(&mut request)?;
            peer.write_all(response)?;
            drop(peer);
            assert_eq!(
                read_response(&mut stream, limit).is_ok(),
                fits,
                "{response:?}"
            );
        }
        Ok(())
    }
}
