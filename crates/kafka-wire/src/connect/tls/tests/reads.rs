//! The reads that a framed TLS stream makes of its socket.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::frame::{FrameReader, READ_AHEAD};

/// Counts reads, and panics at one that a low-water mark would block.
struct Strict<R>(R, Arc<AtomicUsize>);

impl<R: AsyncRead + Unpin> AsyncRead for Strict<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        let room = buf.remaining();
        let read = Pin::new(&mut self.0).poll_read(context, buf);
        assert!(
            room <= READ_AHEAD || buf.remaining() == 0,
            "{room} bytes will not arrive"
        );
        read
    }
}

#[tokio::test]
async fn a_large_frame_takes_few_reads_and_none_beyond_its_end() {
    let authority = authority();
    let certificate = authority.issue(&["b"], Validity::Now).unwrap();
    let (ours, theirs) = duplex(4 << 20);
    let (read, write) = tokio::io::split(ours);
    let reads = Arc::new(AtomicUsize::new(0));
    let socket = tokio::io::join(Strict(read, Arc::clone(&reads)), write);
    let below = Arc::new(Once(Mutex::new(Some(Box::new(socket)))));
    let connect = TlsConnect::new(below, trusting(&authority.pem())).unwrap();
    let accept = TlsAcceptor::from(certificate.server().unwrap()).accept(theirs);
    let (client, server) = tokio::join!(connect.connect_framed("b", 1), accept);
    let peer = Peer {
        node: None,
        address: Address::new("b", 1),
    };
    let (mut reader, mut server) = (
        FrameReader::new(client.unwrap(), peer, 1 << 20),
        server.unwrap(),
    );
    for record in [1000, 16_384] {
        for length in (16_000..100_000).step_by(4093).chain([300_000, 1 << 20]) {
            let sent: Vec<u8> = (0..=250).cycle().take(length).collect();
            server.write_u32(length as u32).await.unwrap();
            for chunk in sent.chunks(record) {
                server.write_all(chunk).await.unwrap();
            }
            server.flush().await.unwrap();
            reads.store(0, Ordering::Relaxed);
            let mut body = Vec::with_capacity(reader.read_len().await.unwrap());
            tokio::task::unconstrained(reader.read_body_into(&mut body))
                .await
                .unwrap();
            assert!(body == sent, "{length} bytes in records of {record}");
            let reads = reads.load(Ordering::Relaxed);
            assert!(reads <= 10, "{reads} reads for {length} bytes");
        }
    }
}
