//! A stage between the proxy and the broker that holds back each Fetch and Produce request, as
//! object storage would.
//!
//! The delays of a connection's requests overlap, and the requests keep their order.

use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const RESPONSE_BUFFER: usize = 256 * 1024;

/// Returns a loopback address that leads to `broker` until the process exits.
pub(super) fn before(broker: SocketAddr, delay: Duration) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            thread::spawn(move || relay(&client, &TcpStream::connect(broker)?, delay));
        }
    });
    Ok(address)
}

/// Relays one connection. An error only closes it, which both ends observe.
fn relay(mut client: &TcpStream, mut broker: &TcpStream, delay: Duration) -> io::Result<()> {
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let (queue, queued) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(move || {
            let mut responses = BufReader::with_capacity(RESPONSE_BUFFER, broker);
            let _ = io::copy(&mut responses, &mut client);
            client.shutdown(Shutdown::Both)
        });
        scope.spawn(move || {
            while let Ok((api_key, request)) = read_request(client) {
                let due = match api_key {
                    PRODUCE | FETCH => Instant::now() + delay,
                    _ => Instant::now(),
                };
                let _ = queue.send((due, request));
            }
        });
        let _ = queued.into_iter().try_for_each(|(due, request)| {
            thread::sleep(due - Instant::now());
            broker.write_all(&request)
        });
        broker.shutdown(Shutdown::Both)
    })
}

/// Returns a request's API key, and its bytes with their length prefix.
fn read_request(mut from: impl Read) -> io::Result<(i16, Vec<u8>)> {
    let mut prefix = [0; 4];
    from.read_exact(&mut prefix)?;
    let mut request = vec![0; prefix.len() + u32::from_be_bytes(prefix) as usize];
    let (head, body) = request.split_at_mut(prefix.len());
    head.copy_from_slice(&prefix);
    from.read_exact(body)?;
    let api_key = body.first_chunk().ok_or(io::ErrorKind::InvalidData)?;
    Ok((i16::from_be_bytes(*api_key), request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fetch_and_produce_wait_and_their_delays_overlap() -> io::Result<()> {
        const METADATA: i16 = 3;
        let echo = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let mut client = TcpStream::connect(before(echo.local_addr()?, Duration::from_secs(1))?)?;
        let (broker, _) = echo.accept()?;
        thread::spawn(move || io::copy(&mut &broker, &mut &broker));
        for (api_keys, seconds) in [
            (&[METADATA][..], 0),
            (&[FETCH], 1),
            (&[PRODUCE, METADATA, PRODUCE], 1),
        ] {
            let began = Instant::now();
            for api_key in api_keys {
                client.write_all(&[&[0, 0, 0, 2][..], &api_key.to_be_bytes()].concat())?;
            }
            for api_key in api_keys {
                assert_eq!(read_request(&client)?.0, *api_key);
            }
            assert_eq!(began.elapsed().as_secs(), seconds, "{api_keys:?}");
        }
        Ok(())
    }
}
