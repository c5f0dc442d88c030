//! An application's executor that is busy with other work, like a worker of a web server. It polls
//! a woken task only when its current piece of work has ended.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep_until};

pub(super) struct Executor {
    /// The length of each piece of other work. It is zero if the executor is idle.
    work: Duration,
    /// When the first piece began.
    start: Instant,
    /// Tokio's mutex is fair, so the tasks run in the order of their wake-ups.
    run_queue: Mutex<()>,
}

#[derive(Default)]
struct WakeUp(Notify);

impl Wake for WakeUp {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Executor {
    /// Draws how far the current piece of work is, so that several executors are out of step.
    pub(super) fn new(work: Duration) -> Self {
        let done = fastrand::u64(..=work.as_millis() as u64);
        Self {
            work,
            start: Instant::now() - Duration::from_millis(done),
            run_queue: Mutex::new(()),
        }
    }

    pub(super) async fn run<T>(&self, task: impl Future<Output = T>) -> T {
        if self.work.is_zero() {
            return task.await;
        }
        let wake_up = Arc::new(WakeUp::default());
        let waker = Waker::from(Arc::clone(&wake_up));
        let mut task = pin!(task);
        loop {
            self.finish_other_work().await;
            if let Poll::Ready(output) = task.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            wake_up.0.notified().await;
        }
    }

    async fn finish_other_work(&self) {
        let pieces = self.start.elapsed().as_nanos() / self.work.as_nanos();
        let end = self.start + self.work * (pieces as u32 + 1);
        let _first_in_queue = self.run_queue.lock().await;
        if Instant::now() < end {
            sleep_until(end).await;
        }
    }
}
