//! Tests that invalid frame lengths are rejected without a large allocation.

use crate::allocations::allocated;
use kafka_wire::frame::FrameReader;
use kafka_wire::{Address, Peer, WireError};

/// Reads one frame from `bytes`, with the protocol's maximum as the only length limit. Also returns
/// the bytes allocated.
fn read(bytes: &[u8]) -> (Result<Vec<u8>, WireError>, usize) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime");
    let peer = Peer {
        node: Some(3),
        address: Address::new("b3.example", 9092),
    };
    allocated(|| {
        runtime.block_on(async {
            let mut reader = FrameReader::new(bytes, peer, i32::MAX as usize);
            reader.read_len().await?;
            let mut body = Vec::new();
            reader.read_body_into(&mut body).await?;
            Ok(body)
        })
    })
}

#[test]
fn invalid_frame_lengths_fail_without_a_large_allocation() {
    for (claimed, words) in [
        (
            0x7fff_ffff,
            "broker 3 at b3.example:9092 closed the connection inside a frame: 2147483643 of 2147483647 bytes are missing",
        ),
        (-1, "announced a frame of -1 bytes"),
        (0, "announced a frame of 0 bytes"),
        (3, "announced a frame of 3 bytes"),
        (0x4854_5450, "broker 3 at b3.example:9092 is an HTTP server"),
    ] {
        let mut bytes = i32::to_be_bytes(claimed).to_vec();
        bytes.extend_from_slice(b"/1.1");
        let (body, allocated) = read(&bytes);
        let error = body.expect_err("no frame").to_string();
        assert!(error.contains(words), "{error}");
        assert!(allocated < 1 << 20, "{allocated} bytes for {claimed:#x}");
    }
}
