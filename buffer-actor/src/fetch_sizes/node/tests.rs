//! One partition with a backlog, behind a simulated link and before a simulated reader.

use super::*;

const MIB: u32 = 1 << 20;
const BOUNDS: Bounds = Bounds {
    first: MIB,
    configured: MIB,
    most: 16 * MIB,
};
const FAST: f64 = 1e6;

struct Path {
    sizer: Sizer,
    window: Window,
    latency: Duration,
    /// When the next request leaves: once the reader has begun the latest fetch.
    requests_at: Instant,
    reads_until: Instant,
}

impl Path {
    fn new(latency_ms: u64) -> Self {
        let now = actor_kit::now();
        Self {
            sizer: Sizer::new(u64::MAX),
            window: Window::default(),
            latency: Duration::from_millis(latency_ms),
            requests_at: now,
            reads_until: now,
        }
    }

    /// The sizes of 30 fetches in MiB. The rates are in MiB per second.
    fn fetches(&mut self, link: f64, reader: f64) -> Vec<f64> {
        let fetch = |_| {
            let bytes = self.window.bytes(MIB);
            let size = f64::from(bytes) / f64::from(MIB);
            let read_time = Duration::from_secs_f64(size / link);
            let arrival = Arrival {
                response_time: self.latency + read_time,
                read_time,
                throttle: Duration::ZERO,
            };
            let now = self.requests_at + arrival.response_time;
            let bottleneck = match self.reads_until <= now {
                true => Bottleneck::Fetches,
                false => Bottleneck::Elsewhere,
            };
            self.sizer.received(bytes.into(), arrival);
            self.sizer
                .resize(&mut self.window, bytes, bottleneck, BOUNDS, now);
            self.requests_at = now.max(self.reads_until);
            self.reads_until = self.requests_at + Duration::from_secs_f64(size / reader);
            size
        };
        (0..30).map(fetch).collect()
    }
}

#[track_caller]
fn settled(sizes: &[f64]) -> f64 {
    let last = sizes[sizes.len() - 1];
    assert!(
        sizes[10..]
            .iter()
            .all(|size| (size / last - 1.0).abs() < 0.05),
        "{sizes:?}"
    );
    last
}

#[test]
fn a_distant_partition_reaches_its_bound_within_six_fetches() {
    for latency in [100, 300] {
        assert!(Path::new(latency).fetches(FAST, FAST)[5] > 15.9);
    }
}

#[test]
fn a_near_broker_a_slow_link_a_slow_reader_and_a_quota_keep_the_first_size() {
    assert_eq!(Path::new(2).fetches(FAST, FAST), [1.0; 30]);
    assert_eq!(Path::new(100).fetches(1.0, FAST), [1.0; 30]);
    assert_eq!(Path::new(100).fetches(FAST, 9.0), [1.0; 30]);
    let mut path = Path::new(100);
    path.sizer.throttled(path.requests_at);
    assert_eq!(path.fetches(FAST, FAST), [1.0; 30]);
}

#[test]
fn the_window_moves_one_way_after_a_tenfold_change_of_the_link() {
    for (latency, slow) in [20, 100, 300]
        .into_iter()
        .flat_map(|ms| [1.0, 4.0, 15.0, 50.0].map(|rate| (ms, rate)))
    {
        let mut path = Path::new(latency);
        path.fetches(slow, FAST);
        let rise = path.fetches(10.0 * slow, FAST);
        assert!(rise.is_sorted(), "{rise:?}");
        let fall = path.fetches(slow, FAST);
        assert!(fall.iter().rev().is_sorted(), "{fall:?}");
        for (sizes, rate) in [(rise, 10.0 * slow), (fall, slow)] {
            assert!(
                (settled(&sizes) - 1.0) / rate <= 0.5,
                "{latency} ms, {rate} MiB/s: {sizes:?}"
            );
        }
    }
}

#[test]
fn the_window_settles_after_a_tenfold_change_of_the_reader() {
    for slow in [2.0, 12.0, 15.0] {
        let mut path = Path::new(100);
        for rate in [10.0 * slow, slow, 10.0 * slow] {
            let seconds = settled(&path.fetches(FAST, rate)) / rate;
            assert!((0.1..=0.6).contains(&seconds), "{rate} MiB/s: {seconds} s");
        }
    }
}
