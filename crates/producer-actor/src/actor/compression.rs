//! Compresses the batches of one round of requests, on several threads if there is enough to do.
//!
//! The actor's thread compresses too, and waits for the other threads. The machine therefore sees
//! the same inputs in the same order however many cores there are, and no thread outlives the call.

use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};
use std::thread;

use bytes::Bytes;
use record_batch::Compression;
use record_batch::encode::compress_parts;

/// The least work that justifies another thread. The fastest codec takes about ten times as long
/// for these bytes as a thread takes to start.
const BYTES_PER_THREAD: usize = 512 << 10;

/// Each thread needs a codec's context and two copies of a batch, outside `buffer.memory`.
const MAX_THREADS: usize = 4;

/// The number of cores. It is cached, because the lookup reads the process's cgroup from several
/// files.
static CORES: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get));

/// A codec, and its level unless that is the default.
type Codec = (Compression, Option<i32>);

/// Returns the compressed records of each batch, in the order of `batches`.
pub(super) fn compress(codec: Codec, batches: &[Vec<Bytes>]) -> Vec<Vec<u8>> {
    let bytes: usize = batches.iter().flatten().map(Bytes::len).sum();
    let useful_threads = batches.len().min(bytes / BYTES_PER_THREAD);
    if useful_threads <= 1 {
        return Vec::from_iter(batches.iter().map(|batch| compress_one(codec, batch)));
    }
    let threads = useful_threads.min(MAX_THREADS).min(*CORES);
    compress_on(threads, codec, batches)
}

/// Like `compress`, on this many threads, which include the caller's.
fn compress_on(threads: usize, codec: Codec, batches: &[Vec<Bytes>]) -> Vec<Vec<u8>> {
    let results = Vec::from_iter(batches.iter().map(|_| OnceLock::new()));
    let next = AtomicUsize::new(0);
    let work = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(batch) = batches.get(index) else {
                break;
            };
            results[index].get_or_init(|| compress_one(codec, batch));
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads {
            // If the system refuses a thread, the others do its work.
            let builder = thread::Builder::new().name("kafka-compress".to_owned());
            drop(builder.spawn_scoped(scope, work));
        }
        work();
    });
    let results = results.into_iter().map(OnceLock::into_inner);
    Vec::from_iter(results.map(|result| result.expect("the threads have taken every batch")))
}

/// Compresses one batch. The result has no spare capacity, which would count against
/// `buffer.memory`.
fn compress_one((codec, level): Codec, batch: &[Bytes]) -> Vec<u8> {
    let parts = Vec::from_iter(batch.iter().map(|part| &**part));
    let mut bytes = compress_parts(codec, level, &parts);
    bytes.shrink_to_fit();
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_batch_gets_its_own_result_on_any_number_of_threads() {
        let codec = (Compression::Lz4, None);
        let batch = |index: u8| vec![Bytes::from(vec![index; 1000 << (index % 8)]); 2];
        let batches = Vec::from_iter((0..20).map(batch));
        let expected = Vec::from_iter(batches.iter().map(|it| compress_one(codec, it)));
        for threads in [1, 2, MAX_THREADS, 30] {
            assert_eq!(compress_on(threads, codec, &batches), expected);
        }
        assert_eq!(compress(codec, &batches), expected);
    }
}
