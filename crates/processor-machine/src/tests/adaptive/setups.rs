//! The simulated dependencies that several tests use.

use fastrand::Rng;

use crate::Work;
use crate::tests::world::Excess::{Queued, Rejected};
use crate::tests::world::{HANG, MS, Quota, Response, SECOND, Setup, about, log_normal};

pub(super) fn window() -> Setup {
    Setup {
        quota: Some(Quota {
            calls: 200,
            refill: SECOND,
            burst: 200,
        }),
        ..Setup::unlimited(about::<100>, 200)
    }
}

pub(super) fn bucket() -> Setup {
    Setup {
        quota: Some(Quota {
            calls: 2,
            refill: 10 * MS,
            burst: 200,
        }),
        ..window()
    }
}

pub(super) fn cache(bypass: fn(&mut Rng, &Work<usize>) -> Option<Response>) -> Setup {
    Setup {
        bypass,
        timeout: Some(30 * SECOND),
        ..Setup::new(Queued, 10, about::<100>, 200)
    }
}

pub(super) fn heavy_tail() -> Setup {
    Setup {
        maximum: 100,
        timeout: Some(2 * SECOND),
        ..Setup::unlimited(|rng, _| log_normal(rng, 200.0, 1.0), 400)
    }
}

pub(super) fn hangs() -> Setup {
    Setup {
        time: |rng, work| {
            if work.first.record / 6 % 50 == 49 {
                HANG
            } else {
                about::<200>(rng, work)
            }
        },
        ..heavy_tail()
    }
}

pub(super) fn batches() -> Setup {
    Setup {
        maximum: 16,
        batch_size: 100,
        partitions: 5,
        ..Setup::unlimited(|_, work| 100.0 + 20.0 * work.len() as f64, 500)
    }
}

/// Calls of exactly 20 ms, which start and end in waves. A slot completes 50 in a second.
pub(super) fn waves(capacity: usize) -> Setup {
    Setup {
        partitions: 1,
        rejection_time: MS,
        ..Setup::new(Rejected, capacity, |_, _| 20.0, 50)
    }
}
