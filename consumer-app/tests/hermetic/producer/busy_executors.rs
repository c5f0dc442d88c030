//! Senders that wait for memory on executors which poll them late.

use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::sync::{Mutex, Notify};
use tokio::task::{JoinHandle, spawn_local};

use super::*;

/// An executor that runs one task at a time, like a worker of actix-web.
#[derive(Clone, Default)]
struct Worker(Rc<Mutex<()>>);

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Worker {
    /// Occupies the worker for `work`, and then polls `rest` whenever it is woken and the worker is
    /// free.
    async fn serve<F: Future>(self, work: Duration, rest: F) -> F::Output {
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut rest = std::pin::pin!(rest);
        let mut running = self.0.lock().await;
        sleep(work).await;
        loop {
            if let Poll::Ready(result) = rest.as_mut().poll(&mut Context::from_waker(&waker)) {
                return result;
            }
            drop(running);
            woken.0.notified().await;
            running = self.0.lock().await;
        }
    }
}

/// Sixteen workers, which are half busy with requests that take `work` and then send a record.
struct Service {
    producer: Producer,
    work: Duration,
    output: Output,
    workers: [Worker; 16],
    random: fastrand::Rng,
    requests: Vec<JoinHandle<bool>>,
}

impl Service {
    /// Starts about 800 requests, at a steady rate.
    async fn run_load(&mut self) {
        for _ in 0..200 {
            for worker in &self.workers {
                if self.random.u8(0..4) == 0 {
                    let producer = self.producer.clone();
                    let output = self.output.clone();
                    let send = async move { producer.send(output).await.is_ok() };
                    let request = worker.clone().serve(self.work, send);
                    self.requests.push(spawn_local(request));
                }
            }
            sleep(self.work / 2).await;
        }
    }

    fn pending(&self) -> usize {
        self.requests.iter().filter(|it| !it.is_finished()).count()
    }
}

fn assert_recovers(work: Duration, output: Output) {
    run(async {
        let broker = broker(12);
        broker.set_link(Link::default().round_trip(SECOND / 500));
        let producer = start(&broker, &[("buffer.memory", "1048576")]);
        producer.send(numbered(0)).await.unwrap();
        let mut service = Service {
            producer,
            work,
            output: output.value(vec![0; 4_000]),
            workers: Default::default(),
            random: fastrand::Rng::with_seed(1),
            requests: Vec::new(),
        };
        broker.freeze_node(1).unwrap();
        service.run_load().await;
        assert!(service.pending() > 700, "{}", service.pending());
        broker.unfreeze_node(1).unwrap();
        service.run_load().await;
        assert!(service.pending() < 50, "{}", service.pending());
        let results = join_all(service.requests).await;
        assert!(results.into_iter().all(Result::unwrap));
    });
}

#[test]
fn the_wait_for_memory_ends_with_the_shortage() {
    assert_recovers(SECOND / 50, Output::to("t"));
    assert_recovers(SECOND / 50, Output::to("t").key("one"));
}

#[test]
fn senders_whose_grants_lapse_before_each_poll_catch_up() {
    assert_recovers(SECOND / 5, Output::to("t"));
    assert_recovers(SECOND / 5, Output::to("t").key("one"));
}
