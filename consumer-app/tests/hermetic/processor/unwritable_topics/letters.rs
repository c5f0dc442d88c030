//! A dead letter for a missing or denied topic waits or stops the processor, and is never dropped.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{BadRecords, Permanent, UnwritableTopic};

use super::*;
use crate::processor::share_group::worker;
use crate::support::log::logged;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Api {
    Run,
    Sink,
    ShareRun,
    ShareSink,
    Transform,
    ExactlyOnce,
}

/// The victim fails permanently, and all other records succeed.
fn start(broker: &TestBroker, api: Api, action: UnwritableTopic) -> Service {
    let is_bad = |record: &Delivery| is_victim(record.partition(), record.offset());
    let processor = match api {
        Api::ShareRun | Api::ShareSink => worker(broker),
        Api::ExactlyOnce => processor(broker).exactly_once(),
        Api::Run | Api::Sink | Api::Transform => processor(broker),
    };
    let processor = (processor.dead_letter_topic("dead")).on_unwritable_topic(action);
    let handle = move |record: Delivery| match is_bad(&record) {
        true => Err(BoxError::from(Permanent::new("malformed"))),
        false => Ok(()),
    };
    match api {
        Api::Run | Api::ShareRun => {
            Service::start(processor, move |record| std::future::ready(handle(record)))
        }
        Api::Transform | Api::ExactlyOnce => {
            pipeline::start(processor, move |record| std::future::ready(handle(record)))
        }
        Api::Sink | Api::ShareSink => {
            let ((stop, stopped), handle) = (oneshot::channel(), processor.handle());
            let write = move |records: Vec<Delivery>| {
                let bad = records.iter().position(is_bad).into_iter();
                let named = bad.fold(BadRecords::others_written(), |named, index| {
                    named.with(index, Permanent::new("malformed"))
                });
                std::future::ready(named.into_result())
            };
            let processor = processor.local().shutdown_on(stopped);
            Service {
                journal: Journal::default(),
                handle,
                stop,
                task: spawn_local(processor.run_sink(10, SECOND / 10, write)),
            }
        }
    }
}

fn in_each_api(sweep: &Sweep, test: impl AsyncFn(TestBroker, Api, Trouble)) {
    use Api::{ExactlyOnce, Run, ShareRun, ShareSink, Sink, Transform};
    for api in [Run, Sink, ShareRun, ShareSink, Transform, ExactlyOnce] {
        for trouble in sweep.one_of(TROUBLES) {
            println!("{api:?}, {trouble:?}");
            run(async {
                let broker = cluster(TestBroker::builder().auto_create_topics(false), 2, COUNT);
                trouble.begin(&broker, "dead");
                test(broker, api, trouble).await;
            });
        }
    }
}

sweep!(
    long,
    a_letter_waits_for_its_topic_while_other_records_continue
);
fn a_letter_waits_for_its_topic_while_other_records_continue(sweep: &Sweep) {
    for action in sweep.one_of([FailRecord, Wait]) {
        in_each_api(sweep, async |broker, api, trouble| {
            let service = start(&broker, api, action);
            sleep(MISSING_AFTER + SECOND * 15).await;
            let metrics = service.handle.metrics();
            // Three later records have the victim's key.
            assert!(metrics.succeeded as i64 >= 2 * COUNT - 4, "{metrics:?}");
            assert_eq!((metrics.dead_letters, metrics.skipped), (0, 0));
            assert!(committed(&broker, 0) <= 5);
            trouble.assert_named(&health(&service.handle).await, "dead");
            trouble.end(&broker, "dead");
            sleep(SECOND * 10).await;
            assert_eq!(count(&broker, "dead"), 1);
            assert_eq!(service.handle.metrics().succeeded as i64, 2 * COUNT - 1);
            assert_eq!(health(&service.handle).await.status, HealthStatus::Healthy);
            service.stop().await;
        });
    }
}

sweep!(a_letter_stops_the_processor_by_default_and_is_written_after_a_restart);
fn a_letter_stops_the_processor_by_default_and_is_written_after_a_restart(sweep: &Sweep) {
    in_each_api(sweep, async |broker, api, trouble| {
        let error = start(&broker, api, Default::default()).error().await;
        trouble.assert_named(&error, "dead");
        assert!(error.to_string().contains("t-0 at offset 5:"), "{error}");
        trouble.end(&broker, "dead");
        let _service = start(&broker, api, Default::default());
        until(|| count(&broker, "dead") == 1).await;
    });
}

sweep!(an_operator_can_skip_a_waiting_letter);
fn an_operator_can_skip_a_waiting_letter(sweep: &Sweep) {
    in_each_api(sweep, async |broker, api, _| {
        let service = start(&broker, api, Wait);
        sleep(SECOND * 10).await;
        let partition = TopicPartition::new("t", 0);
        service.handle.skip(&partition, 5).await.unwrap();
        until(|| service.handle.metrics().succeeded as i64 == 2 * COUNT - 1).await;
        service.stop().await;
    });
}

sweep!(
    long,
    the_letter_of_an_unwritable_output_waits_for_its_own_topic
);
fn the_letter_of_an_unwritable_output_waits_for_its_own_topic(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, trouble| {
        trouble.begin(&broker, "dead");
        let processor = mode(processor(&broker)).dead_letter_topic("dead");
        let service = start_routing(processor.on_unwritable_topic(FailRecord), is_victim);
        sleep(MISSING_AFTER * 3).await;
        assert_eq!((committed(&broker, 0), committed(&broker, 1)), (5, COUNT));
        trouble.assert_named(&health(&service.handle).await, "dead");
        trouble.end(&broker, "dead");
        complete(&broker, 2, COUNT).await;
        assert_eq!(count(&broker, "dead"), 1);
    });
}

#[test]
fn the_warning_at_the_start_states_what_the_first_letter_will_do() {
    for (action, outcome) in [
        (UnwritableTopic::Stop, "stops the processor"),
        (FailRecord, "waits for it"),
        (Wait, "waits for it"),
    ] {
        for trouble in [Trouble::Missing, Trouble::Denied] {
            let (log, ()) = logged(|| {
                run(async {
                    let broker = cluster(TestBroker::builder(), 1, 0);
                    trouble.begin(&broker, "dead");
                    let service = start(&broker, Api::Run, action);
                    sleep(SECOND * 5).await;
                    service.stop().await;
                });
            });
            let is_warning =
                |line: &&str| line.contains("the dead-letter topic") && line.contains(outcome);
            assert_eq!(log.lines().filter(is_warning).count(), 1, "{log}");
        }
    }
}
