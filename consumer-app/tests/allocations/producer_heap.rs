//! A full producer's heap at its peak, with the default `buffer.memory`. The broker has its own
//! thread, which the counter omits.

use std::sync::Arc;
use std::time::Duration;

use allocation_counter::measure;
use consumer_app::producer::{Output, Producer, Receipt};
use consumer_app::{Consumer, testing};
use test_broker::{Fault, TestBroker};

const LIMIT: u64 = (64 << 20) + 30_000_000;

#[derive(Debug, Clone, Copy)]
enum Traffic {
    /// Records that follow each other share their bookkeeping.
    Burst,
    /// No two records do, as when they arrive slowly.
    Trickle,
}

/// Enqueues records of about 40 bytes until one finds no room.
fn fill(producer: &Producer, traffic: Traffic, receipts: &mut Vec<Receipt>) {
    let topic = Arc::<str>::from("t");
    for number in 0_u32.. {
        let output = Output::to(Arc::clone(&topic)).key_copied(number.to_be_bytes());
        match producer.try_enqueue(output.value(&[b'x'; 30][..])) {
            Ok(receipt) => receipts.push(receipt),
            Err(_) => return,
        }
        if let Traffic::Trickle = traffic {
            drop(producer.flush());
        }
    }
}

/// Runs `scenario` over TCP. Its list for the receipts is not counted.
fn assert_within_limit(
    (partitions, traffic): (i32, Traffic),
    keys: &[(&str, &str)],
    scenario: impl AsyncFnOnce(&TestBroker, Producer, &mut Vec<Receipt>),
) {
    let brokers = tokio::runtime::Runtime::new().unwrap();
    let broker = brokers.block_on(TestBroker::builder().topic("t", partitions).start());
    let (broker, mut receipts) = (broker.unwrap(), Vec::with_capacity(2_000_000));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let counted = measure(|| {
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let builder = Consumer::builder().bootstrap_servers(&broker.bootstrap_servers());
            let builder = (keys.iter()).fold(builder, |it, (key, value)| it.set(key, value));
            let producer = builder.spawn_producer_local().unwrap();
            scenario(&broker, producer, &mut receipts).await;
        });
    });
    let (peak, records) = (counted.bytes_max, receipts.len());
    println!("{partitions} partitions, {traffic:?}: {peak} bytes for {records} records");
    assert!(records > 50_000 && peak <= LIMIT);
}

const CASES: [(i32, Traffic); 3] = [
    (12, Traffic::Burst),
    (1_000, Traffic::Burst),
    (1_000, Traffic::Trickle),
];

actor_kit::long_test!(records_that_precede_their_topics_metadata_stay_within_the_memory);
fn records_that_precede_their_topics_metadata_stay_within_the_memory() {
    for case in CASES {
        assert_within_limit(case, &[], async |_, producer, receipts| {
            fill(&producer, case.1, receipts);
            producer.flush().await.unwrap();
        });
    }
}

actor_kit::long_test!(records_that_expire_in_an_outage_stay_within_the_memory);
fn records_that_expire_in_an_outage_stay_within_the_memory() {
    for case in CASES {
        let keys = [("delivery.timeout.ms", "3000")];
        assert_within_limit(case, &keys, async |broker, producer, receipts| {
            while producer.send(Output::to("t")).await.is_err() {}
            broker.inject(Fault::close());
            fill(&producer, case.1, receipts);
            producer.flush().await.unwrap_err();
            for receipt in receipts {
                assert!(receipt.await.unwrap_err().into_output().is_some());
            }
        });
    }
}

actor_kit::long_test!(the_compression_of_a_backlog_stays_within_the_memory);
fn the_compression_of_a_backlog_stays_within_the_memory() {
    let mut value = vec![0; 1_000];
    let mut random = fastrand::Rng::with_seed(1);
    let keys = [("compression.type", "lz4")];
    let case = (100, Traffic::Burst);
    assert_within_limit(case, &keys, async |_, producer, receipts| {
        producer.send(Output::to("t")).await.unwrap();
        for partition in (0..100).cycle() {
            random.fill(&mut value);
            let output = Output::to("t").partition(partition).value_copied(&value);
            let Ok(receipt) = producer.try_enqueue(output) else {
                break;
            };
            receipts.push(receipt);
        }
        producer.flush().await.unwrap();
    });
}

/// The bytes that are allocated while 500 records of 1,000 bytes each, which are 20 ms apart, wait
/// in an outage for this long.
fn allocated_in_an_outage(wait: Duration) -> u64 {
    let counted = measure(|| {
        testing::run(async {
            let broker = testing::broker("t", 1);
            let builder = testing::builder(&broker).set("delivery.timeout.ms", "20000");
            let producer = builder.spawn_producer_local().unwrap();
            producer.send(Output::to("t")).await.unwrap();
            broker.kill_node(1).await.unwrap();
            let mut receipts = Vec::new();
            for _ in 0..500 {
                receipts.push(producer.try_enqueue(Output::to("t").value(vec![0; 1_000])));
                testing::sleep(Duration::from_millis(20)).await;
            }
            testing::sleep(wait).await;
        });
    });
    counted.bytes_total
}

#[test]
fn an_expiry_copies_no_batch() {
    let [waiting, expired] = [0, 20].map(|it| allocated_in_an_outage(Duration::from_secs(it)));
    assert!(expired < 3 * waiting, "{expired} bytes, against {waiting}");
}

#[test]
fn the_error_of_an_invalid_record_does_not_retain_its_batch() {
    let mut errors = Vec::with_capacity(5);
    let counted = measure(|| {
        testing::run(async {
            let broker = TestBroker::builder().start_in_memory().unwrap();
            let compacted = [("cleanup.policy", "compact")];
            broker.create_topic_with("t", 1, compacted).unwrap();
            let producer = testing::builder(&broker).spawn_producer_local().unwrap();
            for _ in 0..5 {
                let valid = Output::to("t").key("k").value(vec![0; 900_000]);
                let (_, keyless) =
                    tokio::join!(producer.send(valid), producer.send(Output::to("t")));
                errors.push(keyless.unwrap_err());
            }
        });
    });
    assert!(counted.bytes_current < 900_000, "{counted:?}");
}
