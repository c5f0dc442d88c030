//! A missing, deleted or denied topic affects neither other records nor later ones.

use actor_kit::{Sweep, sweep};

use super::*;

sweep!(a_job_that_skips_failures_ends_although_its_output_topic_is_missing);
/// KAFKA-16508, where Kafka Streams retried a missing output topic endlessly, although its handler
/// was set to continue.
fn a_job_that_skips_failures_ends_although_its_output_topic_is_missing(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        Trouble::Missing.begin(&broker, "tenant");
        let processor = mode(processor(&broker)).skip_failed().until_end();
        let service = start_routing(processor.on_unwritable_topic(FailRecord), |_, _| true);
        let result = timeout(MISSING_AFTER * 2, service.task).await;
        result.unwrap().unwrap().unwrap();
        assert_eq!([0, 1].map(|index| committed(&broker, index)), [COUNT; 2]);
    });
}

sweep!(one_tenants_missing_topic_delays_no_transaction_of_the_others);
/// LittleHorse #2439, where one tenant's missing topic made the Kafka Streams transactions of all
/// tenants time out.
fn one_tenants_missing_topic_delays_no_transaction_of_the_others(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        Trouble::Missing.begin(&broker, "tenant");
        let processor = mode(processor(&broker)).on_unwritable_topic(Wait);
        let _service = start_routing(processor, |partition, _| partition == 0);
        until(|| committed(&broker, 1) == COUNT).await;
        for offset in COUNT..COUNT + 45 {
            (0..2).for_each(|partition| extend(&broker, partition, offset..offset + 1));
            sleep(SECOND * 2).await;
            assert_eq!(committed(&broker, 1), offset + 1);
        }
        assert!(broker.transactions().iter().all(|found| found.aborts == 0));
        Trouble::Missing.end(&broker, "tenant");
        until(|| committed(&broker, 0) == COUNT + 45).await;
        assert_eq!(count(&broker, "tenant") as i64, COUNT + 45);
    });
}

sweep!(inputs_that_each_name_another_missing_topic_fail_and_delay_no_other);
/// Beats #4166, where an event whose fields named no existing topic was retried endlessly. Here
/// each names another one.
fn inputs_that_each_name_another_missing_topic_fail_and_delay_no_other(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        let processor = mode(processor(&broker)).dead_letter_topic("dead");
        let processor = processor.order(consumer_app::processor::Order::Unordered);
        let _service = start_with(processor.on_unwritable_topic(FailRecord), async |record| {
            Ok(match record.partition() {
                0 => vec![Output::to(format!("tenant-{}", record.offset()))],
                _ => outputs(&record),
            })
        });
        until(|| committed(&broker, 1) == COUNT).await;
        for offset in COUNT..2 * COUNT {
            (0..2).for_each(|partition| extend(&broker, partition, offset..offset + 1));
            sleep(SECOND).await;
            assert!(committed(&broker, 1) >= offset);
        }
        sleep(MISSING_AFTER + SECOND * 15).await;
        assert_eq!(count(&broker, "dead") as i64, 2 * COUNT);
    });
}

sweep!(a_denied_topic_fails_no_later_write_to_another);
/// KafkaJS #1346, where one write to a denied topic made all later writes to permitted topics fail.
fn a_denied_topic_fails_no_later_write_to_another(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        Trouble::Denied.begin(&broker, "tenant");
        // Every write needs a new lookup.
        let builder = member(&broker).set("metadata.max.age.ms", "1000");
        let processor = mode(builder.processor(["t"])).dead_letter_topic("dead");
        let _service = start_routing(processor.on_unwritable_topic(FailRecord), is_victim);
        complete(&broker, 2, COUNT).await;
        (0..2).for_each(|partition| extend(&broker, partition, COUNT..2 * COUNT));
        complete(&broker, 2, 2 * COUNT).await;
        assert_eq!(count(&broker, "dead"), 1);
    });
}

sweep!(outputs_resume_when_a_deleted_topic_returns_with_fewer_partitions);
/// librdkafka #3009, where a producer never wrote to a recreated topic again, and franz-go #377,
/// where it kept failing the records of the partitions that the new topic lacks.
fn outputs_resume_when_a_deleted_topic_returns_with_fewer_partitions(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        let processor = mode(processor(&broker)).on_unwritable_topic(Wait);
        let service = start_with(processor, async |record| Ok(outputs(&record)));
        complete(&broker, 2, COUNT).await;
        Trouble::Missing.begin(&broker, "out");
        (0..2).for_each(|partition| extend(&broker, partition, COUNT..2 * COUNT));
        sleep(MISSING_AFTER * 2).await;
        Trouble::Missing.end(&broker, "out");
        until(|| (0..2).all(|partition| committed(&broker, partition) == 2 * COUNT)).await;
        assert_eq!(service.stop().await.len() as i64, 4 * COUNT);
        assert_outputs(&broker, 2, COUNT..2 * COUNT);
    });
}

sweep!(a_topic_that_is_unknown_for_a_while_fails_no_input);
/// librdkafka #4401, where a broker reported an existing topic as unknown during a rolling restart,
/// and the producer failed.
fn a_topic_that_is_unknown_for_a_while_fails_no_input(sweep: &Sweep) {
    in_each_mode(sweep, async |broker, mode| {
        let processor = mode(processor(&broker)).skip_failed();
        let service = start_routing(processor.on_unwritable_topic(FailRecord), |_, _| false);
        complete(&broker, 2, COUNT).await;
        // The spells are longer than the timeout only if they are added up.
        for spell in 1..4 {
            for api in [ApiKey::Metadata, ApiKey::Produce] {
                let unknown = Fault::error(ResponseError::UnknownTopicOrPartition);
                broker.inject(unknown.on(api).topic("out"));
            }
            let end = (spell + 1) * COUNT;
            (0..2).for_each(|partition| extend(&broker, partition, end - COUNT..end));
            sleep(MISSING_AFTER / 2).await;
            broker.clear_faults();
            complete(&broker, 2, end).await;
        }
        assert_eq!(service.handle.metrics().skipped, 0);
    });
}

sweep!(an_unwritable_dead_letter_topic_does_not_matter_until_a_record_fails);
/// kafka-connect-storage-cloud #275, where a connector did not start because it could not set up
/// its dead-letter topic.
fn an_unwritable_dead_letter_topic_does_not_matter_until_a_record_fails(sweep: &Sweep) {
    with_each_trouble(sweep, async |broker, mode, _| {
        let processor = mode(processor(&broker)).dead_letter_topic("tenant");
        let service = start_routing(processor, |_, _| false);
        complete(&broker, 2, COUNT).await;
        service.stop().await;
    });
}
