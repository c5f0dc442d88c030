//! Connections that are closed or corrupted during the TLS and SASL handshakes.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use actor_kit::{Sweep, sweep};
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use tokio::io::{AsyncRead, DuplexStream, ReadBuf, ReadHalf, join, split};

use super::*;
use crate::support::pipes::Pipe;

/// The damage done to one byte of the broker's output.
#[derive(Clone, Copy, Debug)]
enum Damage {
    /// The connection ends before that byte.
    Cut,
    /// These bits of the byte are flipped.
    Flip(u8),
}

/// A connector that damages the broker's output on the first connection only.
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
        let length = buf.filled().len() - before;
        match self.damage {
            Some(Damage::Cut) => buf.set_filled(before + length.min(self.left)),
            Some(Damage::Flip(bits)) if length > self.left => {
                // Only the handshake is damaged, because without TLS a corrupt Metadata response
                // can be undetectable.
                if self.broker.requests_of(ApiKey::Metadata).is_empty() {
                    buf.filled_mut()[before + self.left] ^= bits;
                }
                self.damage = None;
            }
            _ => {}
        }
        self.left = self.left.saturating_sub(length);
        Poll::Ready(Ok(()))
    }
}

/// Asserts that all records are read despite the damage to the first connection. With
/// `allows_errors`, polls may return errors first.
fn assert_reads_despite_damage(
    protocol: &str,
    mechanism: &str,
    at: usize,
    damage: Damage,
    allows_errors: bool,
) {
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
                    allows_errors,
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

sweep!(a_disconnect_anywhere_in_the_handshake_is_retried_silently);
/// The broker sends about 2,000 bytes for TLS 1.3, ApiVersions and SCRAM.
fn a_disconnect_anywhere_in_the_handshake_is_retried_silently(sweep: &Sweep) {
    for at in sweep.one_in(16, (0..2400).step_by(61)) {
        assert_reads_despite_damage("SASL_SSL", "SCRAM-SHA-256", at, Damage::Cut, false);
    }
    for mechanism in MECHANISMS {
        for at in sweep.one_in(16, (0..700).step_by(23)) {
            assert_reads_despite_damage("SASL_PLAINTEXT", mechanism, at, Damage::Cut, false);
        }
    }
}

sweep!(the_consumer_recovers_from_a_corrupt_byte_in_the_handshake);
fn the_consumer_recovers_from_a_corrupt_byte_in_the_handshake(sweep: &Sweep) {
    let mut random = fastrand::Rng::with_seed(7);
    for at in sweep.one_in(25, (0..2400).step_by(97)) {
        let damage = Damage::Flip(random.u8(1..));
        assert_reads_despite_damage("SASL_SSL", "SCRAM-SHA-256", at, damage, true);
    }
    for mechanism in MECHANISMS {
        for at in sweep.one_in(25, (0..700).step_by(11)) {
            let damage = Damage::Flip(random.u8(1..));
            assert_reads_despite_damage("SASL_PLAINTEXT", mechanism, at, damage, true);
        }
    }
}
