//! Creates clients in plain functions, inside and outside runtimes.

use std::sync::OnceLock;

use consumer_app::producer::{Output, Producer, ProducerBuilder};
use tokio::runtime::{Builder, Runtime};

use super::*;

const CLOSE: Duration = Duration::from_secs(5);

fn clients(builder: impl Fn() -> ConsumerBuilder) -> (Consumer, Producer) {
    let producer = ProducerBuilder::from(builder()).build_blocking();
    (builder().build_blocking().unwrap(), producer.unwrap())
}

/// The future is `Send`, and creates the clients while an executor polls it.
async fn create_read_and_write() {
    let broker = tcp();
    let (consumer, producer) = clients(|| builder(&broker));
    read_and_close(consumer).await;
    assert_eq!(write(&producer).await, 10);
    producer.close(CLOSE).await.unwrap();
}

async fn write(producer: &Producer) -> i64 {
    let written = producer.send(Output::to("t").value("v")).await.unwrap();
    written.offset.unwrap()
}

fn current_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn it_works_in_a_current_thread_runtime() {
    current_thread().block_on(create_read_and_write());
}

#[test]
fn it_works_on_the_only_worker_of_a_multi_threaded_runtime() {
    let runtime = Builder::new_multi_thread().worker_threads(1).build();
    let runtime = runtime.unwrap();
    let task = runtime.spawn(create_read_and_write());
    runtime.block_on(task).unwrap();
}

/// actix/examples#397: a producer needed another runtime than the service's.
#[test]
fn it_works_in_an_actix_system_and_leaves_that_system_running() {
    actix_rt::System::new().block_on(async {
        let system = actix_rt::System::current().id();
        actix_rt::spawn(create_read_and_write()).await.unwrap();
        assert_eq!(actix_rt::System::current().id(), system);
        assert!(actix_rt::Arbiter::current().spawn(async {}));
    });
}

/// fede1024/rust-rdkafka#352: another executor than tokio needed an adapter.
#[test]
fn it_works_on_a_thread_without_a_runtime() {
    block_on(create_read_and_write());
}

/// fede1024/rust-rdkafka#302: a consumer panicked, because it found no timer in the caller's
/// runtime.
#[test]
fn it_works_in_a_runtime_without_timers_and_sockets() {
    let runtime = Builder::new_current_thread().build().unwrap();
    runtime.block_on(create_read_and_write());
}

/// Tokio's channels stay pending in a task that has used up its budget, until that task yields.
#[test]
fn it_works_in_a_task_that_has_used_up_its_budget() {
    current_thread().block_on(async {
        while tokio::task::coop::has_budget_remaining() {
            tokio::task::coop::consume_budget().await;
        }
        create_read_and_write().await;
    });
}

/// nats-io/nats.rs#1025: a client in a static stopped with the runtime of the first test that used
/// it.
#[test]
fn clients_outlive_the_runtime_that_created_them() {
    let (broker, shared) = (tcp(), OnceLock::new());
    for offset in 10..13 {
        current_thread().block_on(async {
            let (_, producer) = shared.get_or_init(|| clients(|| builder(&broker)));
            assert_eq!(write(producer).await, offset);
        });
    }
    let (consumer, _) = shared.into_inner().unwrap();
    let ends = block_on(consumer.end_offsets([&tp(0)])).unwrap();
    assert_eq!(ends[&tp(0)], 13);
}

/// getsentry/relay#2420: an invalid setting dropped a runtime inside another, whose panic hid the
/// error.
#[test]
fn a_failed_start_and_a_drop_do_not_panic_in_a_runtime() {
    let broker = tcp();
    current_thread().block_on(async {
        let invalid = || builder(&broker).set("no.such.key", "1");
        for error in [
            invalid().build_blocking().unwrap_err(),
            (ProducerBuilder::from(invalid()).build_blocking()).unwrap_err(),
        ] {
            assert!(matches!(error, Error::Config(_)), "{error}");
            assert!(error.to_string().contains("no.such.key"), "{error}");
        }
        drop(clients(|| builder(&broker)));
    });
}

/// KAFKA-14648: a constructor resolved the bootstrap servers, so it depended on the name server.
#[test]
fn it_does_not_wait_for_a_name_server() {
    let dns = Arc::new(Mutex::new(()));
    let not_yet = dns.lock().unwrap();
    let connector = Arc::new(Resolving(Arc::clone(&dns)));
    let (sender, created) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let builder = || {
            let builder = Consumer::builder().bootstrap_servers("broker:9092");
            (builder.group_id("g")).connector(Arc::<Resolving>::clone(&connector))
        };
        current_thread().block_on(async { sender.send(clients(builder)).unwrap() });
    });
    let limit = Duration::from_secs(60);
    created.recv_timeout(limit).expect("both are created");
    drop(not_yet);
}
