//! A TCP relay between clients and a broker that fails on demand: silently, like a pulled cable, or with resets, like a
//! crashed broker.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::thread;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// A relay that listens from [`open`](Self::open) until it is dropped. To add latency, use [`Proxy`](crate::Proxy).
#[derive(Debug)]
#[doc(alias = "relay")]
pub struct Line {
    address: SocketAddr,
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, Debug)]
struct State {
    target: Option<SocketAddr>,
    condition: Condition,
    /// The number of resets. A connection is closed when this changes.
    resets: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Forwarding,
    Silent,
    RequestsOnly,
    Refusing,
}

impl Line {
    /// Listens on a free port of this address. Connections made before [`connect_to`](Self::connect_to) are reset.
    ///
    /// # Errors
    /// Fails if no port is free or the address is not local.
    pub fn open(address: IpAddr) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((address, 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let (state, watched) = watch::channel(State {
            target: None,
            condition: Condition::Forwarding,
            resets: 0,
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()?;
        thread::Builder::new()
            .name("line".to_owned())
            .spawn(move || runtime.block_on(listen(listener, watched)))?;
        Ok(Self { address, state })
    }

    /// The listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the target of new connections.
    pub fn connect_to(&self, target: SocketAddr) {
        self.state.send_modify(|state| state.target = Some(target));
    }

    /// Silently stops forwarding in both directions. Connections stay open, and new ones are accepted but not
    /// forwarded.
    pub fn silence(&self) {
        self.set(Condition::Silent);
    }

    /// Forwards requests but holds their responses back. A [`reset`](Self::reset) then loses those responses.
    pub fn hold_responses(&self) {
        self.set(Condition::RequestsOnly);
    }

    /// Resets all current connections and every new one.
    pub fn refuse(&self) {
        self.set(Condition::Refusing);
        self.reset();
    }

    /// Resets all current connections.
    pub fn reset(&self) {
        self.state.send_modify(|state| state.resets += 1);
    }

    /// Resumes forwarding. Data sent during the silence arrives, unless its connection was [`reset`](Self::reset).
    #[doc(alias = "restore")]
    pub fn mend(&self) {
        self.set(Condition::Forwarding);
    }

    fn set(&self, condition: Condition) {
        self.state.send_modify(|state| state.condition = condition);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Requests,
    Responses,
}

type Watched = watch::Receiver<State>;

async fn listen(listener: std::net::TcpListener, watched: Watched) {
    let Ok(listener) = TcpListener::from_std(listener) else {
        return;
    };
    let mut dropped = watched.clone();
    let dropped = dropped.wait_for(|_| false);
    tokio::pin!(dropped);
    loop {
        tokio::select! {
            _ = &mut dropped => return,
            accepted = listener.accept() => {
                if let Ok((client, _)) = accepted {
                    tokio::spawn(serve(client, watched.clone()));
                }
            }
        }
    }
}

/// Relays one connection until it closes. Errors are not returned, because both peers observe the close.
async fn serve(mut client: TcpStream, mut watched: Watched) {
    let begin = *watched.borrow();
    let mut reset = watched.clone();
    let passed = tokio::select! {
        _ = reset.wait_for(|now| now.resets != begin.resets) => None,
        passed = connect_and_pass(&mut client, begin, &mut watched) => passed.ok(),
    };
    if passed.is_none() {
        // Zero linger makes the close a reset instead of a graceful shutdown.
        let _ = client.set_zero_linger();
    }
}

async fn connect_and_pass(
    client: &mut TcpStream,
    begin: State,
    watched: &mut Watched,
) -> io::Result<()> {
    let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
    if begin.condition == Condition::Refusing {
        return Err(refused());
    }
    let target = begin.target.ok_or_else(refused)?;
    forwarding(watched, Direction::Requests).await?;
    let mut server = TcpStream::connect(target).await?;
    for stream in [&*client, &server] {
        stream.set_nodelay(true)?;
    }
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    tokio::try_join!(
        pass(from_client, to_server, Direction::Requests, watched.clone()),
        pass(
            from_server,
            to_client,
            Direction::Responses,
            watched.clone()
        ),
    )?;
    Ok(())
}

async fn pass(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    direction: Direction,
    mut watched: Watched,
) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let read = from.read(&mut buffer).await?;
        forwarding(&mut watched, direction).await?;
        match buffer.get(..read) {
            Some(piece @ [_, ..]) => to.write_all(piece).await?,
            _ => return to.shutdown().await,
        }
    }
}

async fn forwarding(watched: &mut Watched, direction: Direction) -> io::Result<()> {
    let forwarding = watched.wait_for(|now| match now.condition {
        Condition::Forwarding => true,
        Condition::RequestsOnly => direction == Direction::Requests,
        Condition::Silent | Condition::Refusing => false,
    });
    match forwarding.await {
        Ok(_) => Ok(()),
        Err(_) => Err(io::ErrorKind::ConnectionAborted.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::time::Duration;

    use super::*;

    /// How long a test waits to confirm that no data arrives.
    const QUIET_PERIOD: Duration = Duration::from_millis(200);

    /// Starts an echo server and returns a line to it.
    async fn line_to_an_echo() -> Line {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let line = Line::open(Ipv4Addr::LOCALHOST.into()).unwrap();
        line.connect_to(listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut from, mut to) = stream.split();
                    let _ = tokio::io::copy(&mut from, &mut to).await;
                });
            }
        });
        line
    }

    async fn echo(stream: &mut TcpStream) -> io::Result<u8> {
        stream.write_all(&[7]).await?;
        stream.read_u8().await
    }

    #[tokio::test]
    async fn data_sent_during_silence_arrives_after_mend() {
        let line = line_to_an_echo().await;
        let mut old = TcpStream::connect(line.address()).await.unwrap();
        assert_eq!(echo(&mut old).await.unwrap(), 7);
        line.silence();
        let mut new = TcpStream::connect(line.address()).await.unwrap();
        for stream in [&mut old, &mut new] {
            stream.write_all(&[8]).await.unwrap();
            let read = tokio::time::timeout(QUIET_PERIOD, stream.read_u8()).await;
            assert!(read.is_err(), "{read:?}");
        }
        line.mend();
        assert_eq!(old.read_u8().await.unwrap(), 8);
        assert_eq!(new.read_u8().await.unwrap(), 8);
    }

    #[tokio::test]
    async fn reset_closes_open_connections_and_refuse_also_new_ones() {
        let line = line_to_an_echo().await;
        let connect = || TcpStream::connect(line.address());
        let mut stream = connect().await.unwrap();
        assert_eq!(echo(&mut stream).await.unwrap(), 7);
        line.reset();
        let ended = stream.read_u8().await.unwrap_err();
        assert_eq!(ended.kind(), io::ErrorKind::ConnectionReset);
        let mut stream = connect().await.unwrap();
        assert_eq!(echo(&mut stream).await.unwrap(), 7);
        line.refuse();
        assert!(echo(&mut stream).await.is_err());
        let refused = match connect().await {
            Ok(mut stream) => echo(&mut stream).await.map(drop),
            Err(error) => Err(error),
        };
        assert!(refused.is_err());
        line.mend();
        let mut stream = connect().await.unwrap();
        assert_eq!(echo(&mut stream).await.unwrap(), 7);
    }
}
