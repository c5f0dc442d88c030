//! The transactional ids of static members.

use super::*;

fn ids(broker: &TestBroker) -> Vec<String> {
    let transactions = broker.transactions().into_iter();
    let mut ids = Vec::from_iter(transactions.map(|found| found.transactional_id));
    ids.sort();
    ids
}

#[test]
fn groups_that_share_a_prefix_and_an_instance_id_do_not_fence_each_other() {
    run(async {
        let broker = versioned(2, 1, 5);
        // A hyphen before the group would give the last two the same id.
        let members = [
            ("payments", "pod"),
            ("audit", "pod"),
            ("eu-billing", "pod"),
            ("billing", "pod-eu"),
        ];
        let services = members.map(|(group, instance)| {
            let builder = member(&broker)
                .set("group.id", group)
                .set("group.instance.id", instance)
                .set("transactional.id", "payments");
            start(pipeline(builder), succeed)
        });
        sleep(SECOND * 20).await;
        extend(&broker, 0, 5..10);
        sleep(SECOND * 20).await;
        for ((group, _), service) in members.into_iter().zip(services) {
            assert_eq!(service.stop().await.len(), 10);
            assert_eq!(broker.committed(group, "t", 0).unwrap().offset, 10);
        }
        let expected = [
            "payments-pod",
            "payments-pod-eu@billing",
            "payments-pod@audit",
            "payments-pod@eu-billing",
        ];
        assert_eq!(ids(&broker), expected);
    });
}

/// The successor cannot abort this transaction, whose EndTxn may still arrive.
#[test]
fn a_static_member_with_a_new_transactional_id_waits_for_its_predecessors_transaction() {
    for (version, delay) in VERSIONS.map(|own| [(own, 6), (own, 25)]).concat() {
        run(async {
            let broker = versioned(version, 1, 0);
            let instance = || member(&broker).set("group.instance.id", "a");
            let (network, processor) = cuttable(&broker, instance());
            let first = start(processor, succeed);
            sleep(SECOND * 10).await;
            broker.inject(Fault::delay(SECOND * delay).on(ApiKey::EndTxn).times(1));
            extend(&broker, 0, 0..20);
            sleep(SECOND).await;
            network.cut_all();
            first.task.abort();
            let second = start(pipeline(instance().set("transactional.id", "new")), succeed);
            complete(&broker, 1, 20).await;
            second.stop().await;
        });
    }
}

#[test]
fn groups_whose_default_ids_coincide_learn_the_cause_and_a_remedy_that_works() {
    run(async {
        let broker = versioned(2, 1, 5);
        let instance = |group, instance| {
            (member(&broker).set("group.id", group)).set("group.instance.id", instance)
        };
        let first = start(pipeline(instance("a", "b-c")), succeed);
        sleep(SECOND * 20).await;
        let second = start(pipeline(instance("a-b", "c")), succeed);
        sleep(SECOND * 20).await;
        extend(&broker, 0, 5..10);
        let error = first.error().await.to_string();
        let advice = "set transactional.id to a prefix other than group.id";
        assert!(error.contains(advice), "{error}");

        let builder = instance("a", "b-c").set("transactional.id", "own");
        let first = start(pipeline(builder), succeed);
        sleep(SECOND * 20).await;
        extend(&broker, 0, 10..15);
        sleep(SECOND * 20).await;
        assert_eq!(
            (first.stop().await.len(), second.stop().await.len()),
            (10, 15)
        );
        assert_eq!(ids(&broker), ["a-b-c", "own-b-c@a"]);
    });
}

/// KAFKA-18019: a replaced instance that recovers from an expired id can repeat its successor's
/// outputs.
#[test]
fn a_replaced_instance_whose_id_has_expired_repeats_no_output() {
    for version in VERSIONS {
        run(async {
            let broker = versioned(version, 1, 20);
            let instance = || member(&broker).set("group.instance.id", "a");
            let (network, processor) = cuttable(&broker, instance());
            let first = start(processor.commit_interval(SECOND * 20), succeed);
            until(|| first.journal.len() == 20).await;
            network.cut_all();
            let second = start(pipeline(instance()), succeed);
            complete(&broker, 1, 20).await;
            second.stop().await;
            assert!(broker.expire_transactional_id("g-a"));
            network.cut_open();
            let error = first.error().await.to_string();
            assert!(error.contains("FENCED"), "{error}");
            complete(&broker, 1, 20).await;
        });
    }
}
