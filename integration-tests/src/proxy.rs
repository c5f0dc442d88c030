//! A TCP proxy between clients and a broker that adds latency and counts connections.

#![expect(
    clippy::disallowed_methods,
    reason = "the proxy runs on its own threads in real time, and no actor calls it"
)]

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// A proxy that listens from [`open`](Self::open) until the process exits.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    delay: Duration,
    target: OnceLock<SocketAddr>,
    connections: AtomicUsize,
}

impl Proxy {
    /// Listens on a free port. Data is delayed by `delay` in each direction, without a bandwidth limit. Connections
    /// made before [`connect_to`](Self::connect_to) are closed.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn open(delay: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let state = Arc::new(State {
            delay,
            target: OnceLock::new(),
            connections: AtomicUsize::new(0),
        });
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // On failure the connection is closed, which the client observes.
                let _ = serve(client, &shared);
            }
        });
        Ok(Self { address, state })
    }

    /// Sets the target of connections. Only the first call has an effect.
    pub fn connect_to(&self, target: SocketAddr) {
        self.state.target.get_or_init(|| target);
    }

    /// The listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The number of connections forwarded so far.
    pub fn connections(&self) -> usize {
        self.state.connections.load(Ordering::Relaxed)
    }
}

fn serve(client: TcpStream, state: &State) -> io::Result<()> {
    let Some(target) = state.target.get() else {
        return Ok(());
    };
    let server = TcpStream::connect(target)?;
    for stream in [&client, &server] {
        stream.set_nodelay(true)?;
    }
    state.connections.fetch_add(1, Ordering::Relaxed);
    pass(client.try_clone()?, server.try_clone()?, state.delay);
    pass(server, client, state.delay);
    Ok(())
}

/// Forwards one direction. Reading and writing have separate threads, so that delayed data does not block further
/// reads.
fn pass(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, receiver) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(read @ 1..) = from.read(&mut buffer) {
            let piece = (Instant::now() + delay, buffer[..read].to_vec());
            if sender.send(piece).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, piece) in receiver {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&piece).is_err() {
                break;
            }
        }
        // The shutdown fails only if the peer has already disconnected.
        let _ = to.shutdown(Shutdown::Write);
    });
}
