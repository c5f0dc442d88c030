//! `on_unwritable_topic`: outputs and dead letters for a topic that is missing or denied.

mod letters;
mod other_records;

use actor_kit::{Sweep, sweep};
use consumer_app::TopicPartition;
use consumer_app::health::HealthStatus;
use consumer_app::processor::Output;
use consumer_app::processor::UnwritableTopic::{FailRecord, Wait};
use test_broker::{ApiKey, Fault, ResponseError};

use super::pipeline::{KEYS, assert_outputs, cluster, complete, extend, outputs, start_with};
use super::transform::{MODES, Mode};
use super::*;
use crate::support::run;

/// The records in each of the two input partitions.
const COUNT: i64 = 30;

/// The default of `default.api.timeout.ms`.
const MISSING_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    Missing,
    /// Metadata reports it.
    Denied,
    /// The principal has Describe, so only the write reports it.
    ReadOnly,
}

const TROUBLES: [Trouble; 3] = [Trouble::Missing, Trouble::Denied, Trouble::ReadOnly];

impl Trouble {
    fn begin(self, broker: &TestBroker, topic: &str) {
        match self {
            Self::Missing => broker.delete_topic(topic).unwrap(),
            Self::Denied => broker.deny_topic(topic),
            Self::ReadOnly => {
                for api in [ApiKey::Produce, ApiKey::AddPartitionsToTxn] {
                    let denial = Fault::error(ResponseError::TopicAuthorizationFailed);
                    broker.inject(denial.on(api).topic(topic));
                }
            }
        }
    }

    fn end(self, broker: &TestBroker, topic: &str) {
        match self {
            Self::Missing => broker.create_topic(topic, 1).unwrap(),
            Self::Denied => broker.allow_topic(topic),
            Self::ReadOnly => broker.clear_faults(),
        }
    }

    #[track_caller]
    fn assert_named(self, text: &impl ToString, topic: &str) {
        let code = match self {
            Self::Missing => "UNKNOWN_TOPIC_OR_PARTITION",
            Self::Denied | Self::ReadOnly => "TOPIC_AUTHORIZATION_FAILED",
        };
        let (text, cause) = (text.to_string(), format!("to {topic} failed: {code}"));
        assert!(text.contains(&cause), "{text}");
    }
}

/// Runs a test at least once, exactly once in both versions of the protocol, and exactly once in
/// order. The broker creates no topics, and has `tenant` besides those of a [`cluster`].
fn in_each_mode(sweep: &Sweep, test: impl AsyncFn(TestBroker, Mode)) {
    for (index, version) in sweep.one_of([(1, 2), (0, 2), (1, 1), (2, 2)]) {
        println!("mode {index}, version {version}");
        let builder = TestBroker::builder().auto_create_topics(false);
        let builder = builder.transaction_version(version).topic("tenant", 3);
        run(async { test(cluster(builder, 2, COUNT), MODES[index]).await });
    }
}

fn with_each_trouble(sweep: &Sweep, test: impl AsyncFn(TestBroker, Mode, Trouble)) {
    for trouble in TROUBLES {
        println!("{trouble:?}");
        in_each_mode(sweep, async |broker, mode| {
            trouble.begin(&broker, "tenant");
            test(broker, mode, trouble).await;
        });
    }
}

/// The records that `is_tenants` selects by partition and offset have one output for `tenant`, and
/// the others their usual ones.
fn start_routing(processor: Processor, is_tenants: fn(i32, i64) -> bool) -> Service {
    start_with(processor, move |record| {
        std::future::ready(Ok(match is_tenants(record.partition(), record.offset()) {
            true => vec![(Output::to("tenant").key("k")).value(record.offset().to_string())],
            false => outputs(&record),
        }))
    })
}

/// Its usual outputs are none, so [`complete`] holds whatever happens to it.
fn is_victim(partition: i32, offset: i64) -> bool {
    (partition, offset) == (0, 5)
}

fn count(broker: &TestBroker, topic: &str) -> usize {
    broker.records(topic).unwrap().len()
}

async fn health(handle: &ProcessorHandle) -> consumer_app::health::Health {
    handle.consumer().await.unwrap().health().await
}

sweep!(the_default_stops_and_names_the_input);
fn the_default_stops_and_names_the_input(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, trouble| {
        let processor = || mode(processor(&broker)).dead_letter_topic("dead");
        let error = start_routing(processor(), is_victim).error().await;
        assert!(matches!(error, ProcessorError::CannotWrite(_)), "{error}");
        assert!(error.to_string().contains("t-0 at offset 5:"), "{error}");
        trouble.assert_named(&error, "tenant");
        assert!(committed(&broker, 0) <= 5);
        trouble.end(&broker, "tenant");
        let _service = start_routing(processor(), is_victim);
        complete(&broker, 2, COUNT).await;
        assert_eq!((count(&broker, "tenant"), count(&broker, "dead")), (1, 0));
    });
}

sweep!(a_failed_input_becomes_a_dead_letter_until_the_topic_is_writable);
fn a_failed_input_becomes_a_dead_letter_until_the_topic_is_writable(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, trouble| {
        let processor = mode(processor(&broker)).dead_letter_topic("dead");
        let service = start_routing(processor.on_unwritable_topic(FailRecord), |p, offset| {
            is_victim(p, offset % COUNT)
        });
        if trouble == Trouble::Missing {
            sleep(MISSING_AFTER - SECOND).await;
            assert_eq!((count(&broker, "dead"), committed(&broker, 1)), (0, COUNT));
        }
        complete(&broker, 2, COUNT).await;
        let letters = broker.records("dead").unwrap();
        let [letter] = &letters[..] else {
            panic!("{letters:?}")
        };
        let mut headers = letter.as_record().headers().into_iter();
        let message = headers.find(|header| header.key() == b"__dlq.errors.message");
        let message = String::from_utf8_lossy(message.unwrap().value().unwrap());
        trouble.assert_named(&message, "tenant");
        assert_eq!(health(&service.handle).await.status, HealthStatus::Healthy);

        trouble.end(&broker, "tenant");
        (0..2).for_each(|partition| extend(&broker, partition, COUNT..2 * COUNT));
        complete(&broker, 2, 2 * COUNT).await;
        assert_eq!((count(&broker, "tenant"), count(&broker, "dead")), (1, 1));
        assert_eq!(service.stop().await.len() as i64, 4 * COUNT);
    });
}

sweep!(a_failed_input_without_a_last_resort_stops_the_processor);
fn a_failed_input_without_a_last_resort_stops_the_processor(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, trouble| {
        let processor = mode(processor(&broker)).on_unwritable_topic(FailRecord);
        let error = start_routing(processor, is_victim).error().await;
        assert!(
            matches!(error, ProcessorError::RecordFailed { offset: 5, .. }),
            "{error}"
        );
        trouble.assert_named(&error, "tenant");
        assert_eq!(committed(&broker, 0), 5);
    });
}

sweep!(only_the_first_input_waits_until_a_topic_counts_as_missing);
/// Each of the records waits for the one before, and would need a timeout of its own.
fn only_the_first_input_waits_until_a_topic_counts_as_missing(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, _| {
        let processor = mode(processor(&broker)).order(consumer_app::processor::Order::Partition);
        let processor = processor.skip_failed().on_unwritable_topic(FailRecord);
        let service = start_routing(processor, |_, _| true);
        sleep(MISSING_AFTER + SECOND * 15).await;
        assert_eq!(service.handle.metrics().skipped as i64, 2 * COUNT);
    });
}

sweep!(long, a_stream_of_failing_inputs_aborts_few_transactions);
fn a_stream_of_failing_inputs_aborts_few_transactions(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, _| {
        let processor = mode(processor(&broker)).skip_failed();
        let service = start_routing(processor.on_unwritable_topic(FailRecord), |p, _| p == 0);
        until(|| committed(&broker, 0) == COUNT).await;
        let aborts = || (service.handle.metrics().transactions).map_or(0, |totals| totals.aborts);
        let before = aborts();
        for offset in COUNT..COUNT + 200 {
            (0..2).for_each(|partition| extend(&broker, partition, offset..offset + 1));
            sleep(SECOND / 10).await;
            assert!(committed(&broker, 1) >= offset - 20);
        }
        until(|| committed(&broker, 0) == COUNT + 200).await;
        assert!(aborts() - before <= 10, "{}", aborts() - before);
    });
}

sweep!(a_topic_without_a_leader_fails_no_input);
fn a_topic_without_a_leader_fails_no_input(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        (0..3).for_each(|partition| broker.remove_leader("tenant", partition).unwrap());
        let processor = mode(processor(&broker)).skip_failed();
        let _service = start_routing(processor.on_unwritable_topic(FailRecord), is_victim);
        sleep(MISSING_AFTER * 2).await;
        (0..3).for_each(|partition| broker.move_leader("tenant", partition, 1).unwrap());
        complete(&broker, 2, COUNT).await;
        assert_eq!(count(&broker, "tenant"), 1);
    });
}

sweep!(a_topic_that_clients_may_not_write_counts_as_denied);
fn a_topic_that_clients_may_not_write_counts_as_denied(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        let invalid = Fault::error(ResponseError::InvalidTopicException);
        broker.inject(invalid.on(ApiKey::Produce).topic("tenant"));
        let processor = mode(processor(&broker)).dead_letter_topic("dead");
        let _service = start_routing(processor.on_unwritable_topic(FailRecord), is_victim);
        complete(&broker, 2, COUNT).await;
        assert_eq!(count(&broker, "dead"), 1);
    });
}

sweep!(
    long,
    a_waiting_output_delays_only_later_records_and_is_written_once_in_the_end
);
fn a_waiting_output_delays_only_later_records_and_is_written_once_in_the_end(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, trouble| {
        let processor = mode(processor(&broker)).dead_letter_topic("dead");
        let service = start_routing(processor.on_unwritable_topic(Wait), is_victim);
        sleep(SECOND * 5).await;
        assert_eq!((committed(&broker, 0), committed(&broker, 1)), (5, COUNT));
        let successor = format!("{}.0", 5 + KEYS);
        let successor = (format!("0/{}", 5 % KEYS), successor);
        assert!(!pipeline::visible(&broker).contains(&successor));
        sleep(MISSING_AFTER * 2).await;
        for _ in 0..20 {
            let health = health(&service.handle).await;
            assert_eq!(health.status, HealthStatus::Degraded, "{health}");
            trouble.assert_named(&health, "tenant");
            assert!(health.to_string().contains("t-0"), "{health}");
            sleep(SECOND / 3).await;
        }
        trouble.end(&broker, "tenant");
        complete(&broker, 2, COUNT).await;
        assert_eq!((count(&broker, "tenant"), count(&broker, "dead")), (1, 0));
        assert_eq!(health(&service.handle).await.status, HealthStatus::Healthy);
        assert_eq!(service.stop().await.len() as i64, 2 * COUNT);
    });
}

sweep!(an_output_waits_without_idempotence_too);
fn an_output_waits_without_idempotence_too(sweep: &Sweep) {
    for trouble in sweep.one_of(TROUBLES) {
        run(async {
            let builder = TestBroker::builder().auto_create_topics(false);
            let broker = cluster(builder.topic("tenant", 1), 2, COUNT);
            trouble.begin(&broker, "tenant");
            let plain = member(&broker).set("enable.idempotence", "false");
            let processor = plain.processor(["t"]).on_unwritable_topic(Wait);
            let service = start_routing(processor, is_victim);
            sleep(MISSING_AFTER * 3).await;
            trouble.end(&broker, "tenant");
            complete(&broker, 2, COUNT).await;
            assert_eq!(count(&broker, "tenant"), 1);
            service.stop().await;
        });
    }
}

/// Kafka denies a producer id to a principal that may write to no topic.
#[test]
fn an_output_waits_for_the_acl_that_permits_a_producer_id() {
    run(async {
        let broker = cluster(TestBroker::builder().topic("tenant", 1), 2, COUNT);
        let denial = Fault::error(ResponseError::ClusterAuthorizationFailed);
        let denial = broker.inject(denial.on(ApiKey::InitProducerId));
        let service = start_routing(processor(&broker).on_unwritable_topic(Wait), is_victim);
        sleep(MISSING_AFTER * 3).await;
        assert_eq!(count(&broker, "tenant"), 0);
        let health = health(&service.handle).await.to_string();
        assert!(health.contains("grant Write on the topic"), "{health}");
        broker.remove_fault(denial);
        complete(&broker, 2, COUNT).await;
        assert_eq!(count(&broker, "tenant"), 1);
        service.stop().await;
    });
}

sweep!(long, an_operator_can_give_up_a_waiting_output);
fn an_operator_can_give_up_a_waiting_output(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, trouble| {
        let processor = mode(processor(&broker)).dead_letter_topic("dead");
        let service = start_routing(processor.on_unwritable_topic(Wait), |_, at| at == 5);
        sleep(MISSING_AFTER * 2).await;
        let [first, second] = [0, 1].map(|partition| TopicPartition::new("t", partition));
        service.handle.skip(&first, 5).await.unwrap();
        service.handle.dead_letter(&second, 5).await.unwrap();
        complete(&broker, 2, COUNT).await;
        assert_eq!(health(&service.handle).await.status, HealthStatus::Healthy);
        trouble.end(&broker, "tenant");
        sleep(SECOND * 10).await;
        assert_eq!((count(&broker, "tenant"), count(&broker, "dead")), (0, 1));
    });
}

sweep!(a_shutdown_leaves_a_waiting_output_to_the_next_start);
fn a_shutdown_leaves_a_waiting_output_to_the_next_start(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, trouble| {
        let processor = || mode(processor(&broker)).on_unwritable_topic(Wait);
        let service = start_routing(processor(), is_victim);
        sleep(SECOND * 10).await;
        drop(service.stop);
        let result = timeout(SECOND * 26, service.task).await.unwrap().unwrap();
        if let Err(error) = result {
            trouble.assert_named(&error, "tenant");
            assert!(error.to_string().contains("t-0 at offset 5:"), "{error}");
        }
        assert_eq!((committed(&broker, 0), committed(&broker, 1)), (5, COUNT));
        trouble.end(&broker, "tenant");
        let _service = start_routing(processor(), is_victim);
        complete(&broker, 2, COUNT).await;
        assert_eq!(count(&broker, "tenant"), 1);
    });
}
