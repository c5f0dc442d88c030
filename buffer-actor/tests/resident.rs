//! Tests resident memory under glibc's allocator. This is a separate test target, because it
//! measures the whole process.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

use buffer_actor::Memory;

fn resident_kib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status
        .lines()
        .find(|line| line.starts_with("VmRSS:"))
        .unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[test]
fn memory_of_response_buffers_is_returned_to_the_operating_system_after_consumers_end() {
    const RESPONSE: usize = 16 << 20;
    let before = resident_kib();
    for _ in 0..3 {
        let mut buffer = Memory::new(64 << 20).reply(RESPONSE);
        for _ in 0..RESPONSE / 4096 {
            buffer.extend_from_slice(&[1; 4096]);
        }
        drop(std::hint::black_box(buffer.seal()));
    }
    let left = resident_kib().saturating_sub(before);
    assert!(left < RESPONSE / 1024 / 2, "{left} KiB");
}
