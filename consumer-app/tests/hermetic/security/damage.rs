//! Connections that end or are spoilt in the middle of being set up.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use consumer_app::connect::{Connect, ConnectFuture, Stream};
use tokio::io::{AsyncRead, DuplexStream, ReadBuf, ReadHalf, join, split};

use super::*;
use crate::support::pipes::Pipe;

/// What happens to the byte at some place of what a broker sends.
#[derive(Clone, Copy, Debug)]
enum Damage {
    /// The connection ends before it.
    Cut,
    /// Bits of it are turned.
    Flip(u8),
}

/// Damages what comes over the first connection that is made, and no other.
struct Damaging {
    broker: TestBroker,
    at: usize,
    damage: Damage,
    done: AtomicBool,
}

impl Connect for Damaging {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        if self.done.swap(true, Ordering::Relaxed) {
            return Box::pin(async move { Pipe::new(&self.broker).connect(host, port).await });
        }
        Box::pin(async move {
            let (inner, writer) = split(self.broker.connect(1).map_err(io::Error::other)?);
            let reader = Damaged {
                broker: self.broker.clone(),
                inner,
                left: self.at,
                damage: Some(self.damage),
            };
            Ok(Box::new(join(reader, writer)) as Stream)
        })
    }
}

struct Damaged {
    broker: TestBroker,
    inner: ReadHalf<DuplexStream>,
    left: usize,
    damage: Option<Damage>,
}

impl AsyncRead for Damaged {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.left == 0 && matches!(self.damage, Some(Damage::Cut)) {
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buf))?;
        let came = buf.filled().len() - before;
        match self.damage {
            Some(Damage::Cut) => buf.set_filled(before + came.min(self.left)),
            Some(Damage::Flip(bits)) if came > self.left => {
                // without encryption nobody could tell that an answer about leaders and epochs is not what was said
                if self.broker.requests_of(ApiKey::Metadata).is_empty() {
                    buf.filled_mut()[before + self.left] ^= bits;
                }
                self.damage = None;
            }
            _ => {}
        }
        self.left = self.left.saturating_sub(came);
        Poll::Ready(Ok(()))
    }
}

/// Reads to the end whatever happens to the first connection. `tolerates`: a poll may say what is wrong with it.
fn reads_all_the_same(protocol: &str, mechanism: &str, at: usize, damage: Damage, tolerates: bool) {
    run(async {
        let broker = sasl_broker(protocol == "SASL_SSL", |settings| settings);
        produce(&broker, 0, 2);
        let mut consumer = alice(&broker, protocol, mechanism)
            .set("request.timeout.ms", "3000")
            .set("socket.connection.setup.timeout.ms", "2000")
            .connector(Arc::new(Damaging {
                broker: broker.clone(),
                at,
                damage,
                done: AtomicBool::new(false),
            }))
            .spawn_local()
            .unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        let mut read = Vec::new();
        for _ in 0..20 {
            match consumer.poll(Duration::from_secs(5)).await {
                Ok(records) => read.extend(offsets(&records)),
                Err(error) => assert!(
                    tolerates,
                    "{protocol} {mechanism}, {damage:?} at {at}: {error}"
                ),
            }
            if read.len() == 2 {
                break;
            }
        }
        assert_eq!(read, [0, 1], "{protocol} {mechanism}, {damage:?} at {at}");
    });
}

/// TLS 1.3, ApiVersions and SCRAM are some 2,000 bytes from the broker's side.
#[test]
fn a_connection_that_ends_anywhere_while_it_is_set_up_is_made_again() {
    for at in (0..2400).step_by(61) {
        reads_all_the_same("SASL_SSL", "SCRAM-SHA-256", at, Damage::Cut, false);
    }
    for mechanism in MECHANISMS {
        for at in (0..700).step_by(23) {
            reads_all_the_same("SASL_PLAINTEXT", mechanism, at, Damage::Cut, false);
        }
    }
}

#[test]
fn bytes_that_are_spoilt_while_a_connection_is_set_up_do_no_more_harm_than_an_error() {
    let mut random = fastrand::Rng::with_seed(7);
    for at in (0..2400).step_by(97) {
        let damage = Damage::Flip(random.u8(1..));
        reads_all_the_same("SASL_SSL", "SCRAM-SHA-256", at, damage, true);
    }
    for mechanism in MECHANISMS {
        for at in (0..700).step_by(11) {
            let damage = Damage::Flip(random.u8(1..));
            reads_all_the_same("SASL_PLAINTEXT", mechanism, at, damage, true);
        }
    }
}
