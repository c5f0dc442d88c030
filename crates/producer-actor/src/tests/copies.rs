//! How often an application's record is copied before the socket has it.

use std::io::IoSlice;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use tokio::io::AsyncWrite;

use super::*;
use crate::intake::Sender;
use crate::{Placement, View};

const VALUE: [u8; 1_000] = [7; 1_000];

/// Keeps large writes from the broker, whose allocations would count too. It notes the size of the
/// latest.
struct Socket<T>(T, Arc<AtomicUsize>);

impl Connect for Socket<Pipe> {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let (read, write) = tokio::io::split(self.0.connect(host, port).await?);
            let write = Socket(write, Arc::clone(&self.1));
            Ok(Box::new(tokio::io::join(read, write)) as Stream)
        })
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Socket<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(task, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match parts.iter().map(|part| part.len()).sum() {
            ..100_000 => Pin::new(&mut self.0).poll_write_vectored(task, parts),
            size => {
                self.1.store(size, Ordering::Relaxed);
                Poll::Ready(Ok(size))
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(task)
    }
}

/// Enqueues `count` records for a known topic. Returns the allocations, their bytes, and the bytes
/// of the socket's large write.
fn enqueue(count: usize) -> (u64, u64, usize) {
    let written = Arc::new(AtomicUsize::new(0));
    let allocated = allocation_counter::measure(|| {
        run(async {
            let broker = TestBroker::builder().topic("out", 3).start_in_memory();
            let options = LinkOptions {
                client_id: "tests".into(),
                setup_timeout: 10 * SECOND,
                connector: Arc::new(Socket(Pipe(broker.unwrap()), Arc::clone(&written))),
            };
            let sender = Sender::start(ProducerActor::new(config(), options, 1));
            let topic = "out".into();
            let enqueue = |number: usize| {
                let record = View {
                    topic: &topic,
                    placement: Placement::Exact(number as i32 % 3),
                    timestamp: None,
                    key: None,
                    value: Some(&VALUE),
                    headers: &[],
                };
                sender.try_enqueue(&record).unwrap()
            };
            enqueue(0).await.unwrap();
            (0..count).for_each(|number| drop(enqueue(number)));
            tokio::time::sleep(SECOND).await;
        });
    });
    let written = written.load(Ordering::Relaxed);
    (allocated.count_total, allocated.bytes_total, written)
}

/// One write has all values at once, so a second copy would need as much memory again.
#[test]
fn an_uncompressed_value_is_copied_once_between_enqueue_and_the_socket() {
    const RECORDS: usize = 2_700;
    let (idle, (allocations, bytes, written)) = (enqueue(0), enqueue(RECORDS));
    let values = RECORDS * VALUE.len();
    assert!(written > values, "{written}");
    let copies = (bytes - idle.1) as f64 / values as f64;
    assert!((0.95..1.15).contains(&copies), "{copies}");
    assert!(
        allocations - idle.0 < RECORDS as u64 / 10,
        "{allocations} and {idle:?}"
    );
}
