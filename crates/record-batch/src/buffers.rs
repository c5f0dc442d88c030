use bytes::Bytes;

/// Supplies the buffers for decompressed batches, so that the caller can recycle them and charge
/// them to a memory budget (KIP-81).
///
/// For each compressed batch the decoder calls [`take`](Self::take), fills the vector, and calls
/// [`seal`](Self::seal). An uncompressed batch needs no buffer.
pub trait Buffers {
    /// Returns a vector with room for about `capacity` bytes. That is an estimate: the decoder
    /// grows the vector as needed, up to its cap.
    ///
    /// The contents are ignored. Do not clear a recycled vector, or the decoder must initialize it
    /// again.
    fn take(&mut self, capacity: usize) -> Vec<u8>;

    /// Makes a filled vector immutable. Its memory cost is its capacity, not its length.
    fn seal(&mut self, filled: Vec<u8>) -> Bytes;

    /// Takes back a vector that was not sealed, for example because the batch is corrupt.
    fn give_back(&mut self, unused: Vec<u8>) {
        drop(unused);
    }
}

/// [`Buffers`] that allocates a new vector each time.
#[derive(Clone, Copy, Debug, Default)]
pub struct FreshBuffers;

impl Buffers for FreshBuffers {
    fn take(&mut self, capacity: usize) -> Vec<u8> {
        Vec::with_capacity(capacity)
    }

    fn seal(&mut self, filled: Vec<u8>) -> Bytes {
        Bytes::from(filled)
    }
}
