//! An address for tests of an unreachable server.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

use socket2::{Domain, Socket, Type};

/// A loopback address that refuses connections for as long as this value exists.
///
/// The port is the client's end of a connection, so no other test's server can take it. Binding a
/// socket is not enough, because macOS lets connections to a bound socket time out.
#[doc(hidden)]
#[derive(Debug)]
pub struct ClosedPort {
    address: SocketAddr,
    _connection: (TcpStream, TcpListener),
}

impl ClosedPort {
    /// Reserves a free port.
    pub fn bind() -> io::Result<Self> {
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let server = TcpListener::bind(any_port)?;
        let client = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        // Without this, Linux may give the same port to another client, which would then connect to
        // itself.
        client.bind(&any_port.into())?;
        client.connect(&server.local_addr()?.into())?;
        let client = TcpStream::from(client);
        Ok(Self {
            address: client.local_addr()?,
            _connection: (client, server),
        })
    }

    /// The address to connect to.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}
