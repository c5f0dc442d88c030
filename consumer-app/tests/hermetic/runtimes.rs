//! Runs a consumer on its own thread, in a service's arbiter and under a foreign executor, over TCP
//! and in real time.

mod build_blocking;
mod stopped_arbiter;

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

use consumer_app::assign::{Assignor, Member, RebalanceProtocol, TopicsMetadata};
use consumer_app::connect::{Connect, ConnectFuture};
use consumer_app::{Consumer, ConsumerBuilder, Error, TopicPartition, testing};
use test_broker::TestBroker;
use tokio::sync::oneshot;

use crate::support::{offsets, tp};

/// A broker on TCP with ten records, on a thread of its own until this is dropped.
struct Tcp {
    bootstrap_servers: String,
    _stop: oneshot::Sender<()>,
}

fn tcp() -> Tcp {
    let (ready, bootstrap_servers) = std::sync::mpsc::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(async move {
            let broker = TestBroker::builder()
                .topic("t", 1)
                .start()
                .await
                .expect("a broker");
            let values = (0..10).map(|value| format!("value {value}"));
            broker.produce("t", 0, values).expect("appended");
            ready
                .send(broker.bootstrap_servers())
                .expect("the test waits");
            let _ = stopped.await;
            broker.shutdown().await;
        });
    });
    Tcp {
        bootstrap_servers: bootstrap_servers.recv().expect("a broker"),
        _stop: stop,
    }
}

fn builder(broker: &Tcp) -> ConsumerBuilder {
    Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers)
        .set("auto.offset.reset", "earliest")
}

/// Reads the ten records, closes the consumer, and checks that it is closed.
async fn read_and_close(mut consumer: Consumer) {
    consumer.assign([tp(0)]).await.unwrap();
    let mut read = Vec::new();
    while read.len() < 10 {
        read.extend(offsets(
            &consumer.poll(Duration::from_secs(10)).await.unwrap(),
        ));
    }
    assert_eq!(read, (0..10).collect::<Vec<_>>());
    consumer.close(Duration::from_secs(5)).await.unwrap();
    assert!(matches!(
        consumer.poll(Duration::ZERO).await,
        Err(Error::Closed)
    ));
    consumer.close(Duration::from_secs(5)).await.unwrap();
}

#[test]
fn a_consumer_on_its_own_thread_serves_a_task_of_a_multi_threaded_runtime() {
    let broker = tcp();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let consumer = builder(&broker).build().await.unwrap();
        // Spawning proves that the whole poll loop is `Send`.
        tokio::spawn(read_and_close(consumer)).await.unwrap();
    });
}

#[test]
fn a_consumer_needs_no_tokio_where_it_is_polled() {
    let broker = tcp();
    block_on(async {
        let consumer = builder(&broker).build().await.unwrap();
        read_and_close(consumer).await;
    });
}

#[test]
fn a_consumer_runs_in_the_arbiter_of_an_actix_service() {
    let broker = tcp();
    let system = actix_rt::System::new();
    system.block_on(async {
        let arbiter = actix_rt::Arbiter::new();
        let consumer = builder(&broker).spawn_in(&arbiter.handle()).await.unwrap();
        read_and_close(consumer).await;
        // The arbiter belongs to the service, and keeps running after the close.
        let (ran, running) = oneshot::channel();
        assert!(arbiter.spawn(async move { ran.send(()).unwrap() }));
        running.await.unwrap();
        arbiter.stop();
        arbiter.join().unwrap();
    });
}

#[test]
fn an_arbiter_that_has_stopped_is_an_error() {
    let broker = tcp();
    let system = actix_rt::System::new();
    system.block_on(async {
        let arbiter = actix_rt::Arbiter::new();
        let handle = arbiter.handle();
        arbiter.stop();
        arbiter.join().unwrap();
        let error = builder(&broker).spawn_in(&handle).await.unwrap_err();
        assert!(matches!(error, Error::Start(_) | Error::Failed), "{error}");
    });
}

/// A connector that blocks, like a DNS lookup without a response, until the mutex is released.
struct Resolving(Arc<Mutex<()>>);

impl Connect for Resolving {
    fn connect<'a>(&'a self, _: &'a str, _: u16) -> ConnectFuture<'a> {
        let dns = Arc::clone(&self.0);
        Box::pin(async move {
            let resolving = tokio::task::spawn_blocking(move || drop(dns.lock()));
            let _ = resolving.await;
            Err(std::io::ErrorKind::TimedOut.into())
        })
    }
}

#[test]
fn close_does_not_wait_for_a_name_server() {
    let dns = Arc::new(Mutex::new(()));
    let not_yet = dns.lock().unwrap();
    let connector = Arc::new(Resolving(Arc::clone(&dns)));
    let (closed, is_closed) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        block_on(async {
            let builder = Consumer::builder().bootstrap_servers("broker:9092");
            let mut consumer = builder.connector(connector).build().await.unwrap();
            consumer.assign([tp(0)]).await.unwrap();
            let records = consumer.poll(Duration::from_millis(100)).await.unwrap();
            assert!(records.is_empty());
            consumer.close(Duration::from_millis(100)).await.unwrap();
        });
        closed.send(()).unwrap();
    });
    let limit = Duration::from_secs(60);
    is_closed.recv_timeout(limit).expect("it is closed");
    drop(not_yet);
}

/// A consumer that fails to start stops the actors that it has already started.
#[test]
fn incompatible_assignors_fail_the_start_and_leave_no_actor_running() {
    #[derive(Debug)]
    struct Useless;
    impl Assignor for Useless {
        fn name(&self) -> &str {
            "useless"
        }

        fn supported_protocols(&self) -> &[RebalanceProtocol] {
            &[]
        }

        fn assign(&self, _: &TopicsMetadata, _: &[Member]) -> Vec<Vec<TopicPartition>> {
            Vec::new()
        }
    }
    let connector = Arc::new(Resolving(Arc::default()));
    let builder = Consumer::builder().bootstrap_servers("broker:9092");
    let builder = builder
        .group_id("g")
        .connector(Arc::<Resolving>::clone(&connector));
    let building = builder
        .assignors([Arc::new(Useless) as Arc<dyn Assignor>])
        .build();
    let error = block_on(building).unwrap_err();
    assert!(matches!(error, Error::Assignors(_)), "{error}");
    let begun = tokio::time::Instant::now();
    while Arc::strong_count(&connector) > 1 {
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "an actor is still running"
        );
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

#[test]
fn records_outlive_the_consumer_and_move_to_other_threads() {
    let broker = tcp();
    let records = block_on(async {
        let mut consumer = builder(&broker).build().await.unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        let records = consumer.poll(Duration::from_secs(10)).await.unwrap();
        drop(consumer);
        records
    });
    let read = std::thread::spawn(move || offsets(&records))
        .join()
        .unwrap();
    assert_eq!(read[0], 0);
}

/// A minimal executor without Tokio.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut context = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}

#[tokio::test]
async fn spawn_local_outside_a_local_set_is_an_error() {
    let broker = crate::support::broker(1);
    let errors = [
        testing::builder(&broker).spawn_local().err(),
        testing::share_builder(&broker, "g")
            .spawn_share_local()
            .err(),
    ];
    for error in errors {
        let error = error.expect("an error");
        assert!(matches!(error, Error::Start(_)), "{error}");
        assert!(error.to_string().contains("LocalSet"), "{error}");
    }
}

/// Tokio catches a panic in a task that it drops, so only the hook sees it.
#[test]
fn actors_that_never_ran_are_dropped_without_a_panic() {
    use crate::support::{broker, builder, run};
    thread_local!(static PANICS: std::cell::Cell<u32> = const { std::cell::Cell::new(0) });
    let previous = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.set(PANICS.get() + 1);
        previous(panic);
    }));
    run(async {
        let broker = broker(1);
        let _plain = builder(&broker).spawn_local().unwrap();
        let _member = builder(&broker).group_id("g").spawn_local().unwrap();
    });
    assert_eq!(PANICS.get(), 0);
}
