//! A TCP relay between clients and a broker that can add latency, and that fails on demand:
//! silently, like a pulled cable, or with resets, like a crashed broker.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use test_broker::ApiKey;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// A relay that listens from [`open`](Self::open) until it is dropped.
#[derive(Debug)]
#[doc(alias = "relay")]
pub struct Line {
    address: SocketAddr,
    state: watch::Sender<State>,
    counters: Arc<Counters>,
}

#[derive(Clone, Copy, Debug)]
struct State {
    target: Option<SocketAddr>,
    condition: Condition,
    delay: Duration,
    /// The number of resets. A connection is closed when this changes.
    resets: u64,
    /// `None` if the line does not read the requests, which may be encrypted.
    writes: Option<Writes>,
    /// The requests to which `writes` applies.
    api: ApiKey,
    /// The held Produce requests continue when this changes.
    releases: u64,
}

/// What a line does with each Produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Writes {
    /// It reaches the broker at once.
    Forwarded,
    /// It reaches the broker at [`Line::release_writes`], even if the client has closed its
    /// connection by then.
    Held,
    /// The line drops it, and resets its connection.
    Lost,
}

#[derive(Debug, Default)]
struct Counters {
    connections: AtomicUsize,
    disturbed_writes: AtomicUsize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Forwarding,
    Silent,
    RequestsOnly,
    Refusing,
}

impl Line {
    /// Listens on a free port of this address. Connections made before
    /// [`connect_to`](Self::connect_to) are reset.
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
            delay: Duration::ZERO,
            resets: 0,
            writes: None,
            api: ApiKey::Produce,
            releases: 0,
        });
        let counters = Arc::default();
        let listening = listen(listener, watched, Arc::clone(&counters));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()?;
        thread::Builder::new()
            .name("line".to_owned())
            .spawn(move || runtime.block_on(listening))?;
        Ok(Self {
            address,
            state,
            counters,
        })
    }

    /// Listens on loopback, and delays data by `delay` in each direction, without a bandwidth
    /// limit.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn with_delay(delay: Duration) -> io::Result<Self> {
        let line = Self::open(Ipv4Addr::LOCALHOST.into())?;
        line.state.send_modify(|state| state.delay = delay);
        Ok(line)
    }

    /// The number of connections forwarded so far.
    pub fn connections(&self) -> usize {
        self.counters.connections.load(Ordering::Relaxed)
    }

    /// The listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the target of new connections.
    pub fn connect_to(&self, target: SocketAddr) {
        self.state.send_modify(|state| state.target = Some(target));
    }

    /// Silently stops forwarding in both directions. Connections stay open, and new ones are
    /// accepted but not forwarded.
    pub fn silence(&self) {
        self.set(Condition::Silent);
    }

    /// Forwards requests but holds their responses back. A [`reset`](Self::reset) then loses those
    /// responses.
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

    /// Resumes forwarding. Data sent during the silence arrives, unless its connection was
    /// [`reset`](Self::reset).
    #[doc(alias = "restore")]
    pub fn mend(&self) {
        self.set(Condition::Forwarding);
    }

    /// Decides about the Produce requests from now on. Only connections that are opened after the
    /// first call are affected, and they must be unencrypted.
    pub fn set_writes(&self, writes: Writes) {
        self.set_requests(ApiKey::Produce, writes);
    }

    /// Like [`set_writes`](Self::set_writes), but the requests of `api` count as the writes in
    /// place of Produce.
    pub fn set_requests(&self, api: ApiKey, writes: Writes) {
        self.state.send_modify(|state| {
            state.api = api;
            state.writes = Some(writes);
        });
    }

    /// Forwards the Produce requests that were [held](Writes::Held) so far.
    pub fn release_writes(&self) {
        self.state.send_modify(|state| state.releases += 1);
    }

    /// The number of Produce requests that were held or lost so far.
    pub fn disturbed_writes(&self) -> usize {
        self.counters.disturbed_writes.load(Ordering::Relaxed)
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

async fn listen(listener: std::net::TcpListener, watched: Watched, counters: Arc<Counters>) {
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
                    tokio::spawn(serve(client, watched.clone(), Arc::clone(&counters)));
                }
            }
        }
    }
}

/// Relays one connection until it closes. Errors are not returned, because both peers observe the
/// close.
async fn serve(mut client: TcpStream, mut watched: Watched, counters: Arc<Counters>) {
    let begin = *watched.borrow();
    let mut reset = watched.clone();
    let passed = tokio::select! {
        _ = reset.wait_for(|now| now.resets != begin.resets) => None,
        passed = connect_and_pass(&mut client, begin, &mut watched, &counters) => passed.ok(),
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
    counters: &Counters,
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
    counters.connections.fetch_add(1, Ordering::Relaxed);
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let requests = async {
        match begin.writes {
            Some(_) => pass_requests(from_client, to_server, watched.clone(), counters).await,
            None => pass(from_client, to_server, Direction::Requests, watched.clone()).await,
        }
    };
    tokio::try_join!(
        requests,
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
    let delay = watched.borrow().delay;
    if !delay.is_zero() {
        return pass_late(from, to, direction, watched, delay).await;
    }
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

/// Forwards one request at a time, and applies [`Writes`] to it.
async fn pass_requests(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut watched: Watched,
    counters: &Counters,
) -> io::Result<()> {
    while let Ok(length) = from.read_u32().await {
        let mut frame = length.to_be_bytes().to_vec();
        (&mut from)
            .take(length.into())
            .read_to_end(&mut frame)
            .await?;
        let State {
            writes,
            api,
            releases,
            ..
        } = *watched.borrow();
        let is_write = frame[4..].starts_with(&(api as i16).to_be_bytes());
        if is_write && writes != Some(Writes::Forwarded) {
            counters.disturbed_writes.fetch_add(1, Ordering::Relaxed);
            let released = watched.wait_for(|now| now.releases != releases);
            if writes == Some(Writes::Lost) || released.await.is_err() {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
        }
        forwarding(&mut watched, Direction::Requests).await?;
        to.write_all(&frame).await?;
    }
    to.shutdown().await
}

/// Reads ahead of its writes, so that delayed data does not block further reads.
#[expect(clippy::disallowed_methods, reason = "the sleep has a blocking thread")]
async fn pass_late(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    direction: Direction,
    mut watched: Watched,
    delay: Duration,
) -> io::Result<()> {
    let (sender, mut pieces) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            // The receiver outlives this future.
            let _ = sender.send((Instant::now() + delay, buffer[..read].to_vec()));
        }
        Ok(())
    };
    let write = async {
        while let Some((due, piece)) = pieces.recv().await {
            // Tokio's timer is up to 2 ms late, which would lengthen the round trip that a lab
            // measures with.
            if Instant::now() < due {
                tokio::task::spawn_blocking(move || thread::sleep(due - Instant::now())).await?;
            }
            forwarding(&mut watched, direction).await?;
            to.write_all(&piece).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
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
    use super::*;

    /// How long a test waits to confirm that no data arrives.
    const QUIET_PERIOD: Duration = Duration::from_millis(200);

    /// Starts an echo server and returns a line to it.
    async fn line_to_an_echo(delay: Duration) -> Line {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let line = Line::with_delay(delay).unwrap();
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
    async fn a_delay_applies_in_each_direction() {
        let line = line_to_an_echo(QUIET_PERIOD).await;
        let mut stream = TcpStream::connect(line.address()).await.unwrap();
        let begin = Instant::now();
        assert_eq!(echo(&mut stream).await.unwrap(), 7);
        assert!(begin.elapsed() >= 2 * QUIET_PERIOD);
        assert_eq!(line.connections(), 1);
    }

    #[tokio::test]
    async fn data_sent_during_silence_arrives_after_mend() {
        let line = line_to_an_echo(Duration::ZERO).await;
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
        let line = line_to_an_echo(Duration::ZERO).await;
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
