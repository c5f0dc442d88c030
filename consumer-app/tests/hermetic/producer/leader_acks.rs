//! `acks=1`, which needs `allow.leader.acks=true`. The matrix checks it under faults.

use std::collections::BTreeSet;

use consumer_app::producer::Output;
use test_broker::{ApiKey, Fault, Link, RequestSummary, ResponseError, TestBroker};
use tokio::time::sleep;

use super::{SECOND, enqueue, next_write, numbered, numbers, start};
use crate::support::log::logged;
use crate::support::{broker, broker_with, builder, run};

const LEADER_ACKS: [(&str, &str); 2] = [("acks", "1"), ("allow.leader.acks", "true")];

/// The values of `acks` in all Produce requests.
fn requested_acks(broker: &TestBroker) -> BTreeSet<i16> {
    let requests = broker.requests_of(ApiKey::Produce).into_iter();
    BTreeSet::from_iter(requests.map(|request| match request.summary {
        RequestSummary::Produce { acks, .. } => acks,
        other => panic!("{other:?}"),
    }))
}

#[test]
fn with_both_keys_a_lost_response_repeats_the_record_and_nothing_is_reported() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &LEADER_ACKS);
            broker.inject(next_write(Fault::close().after_applying()));
            assert_eq!(producer.send(numbered(0)).await.unwrap().offset, Some(1));
            assert_eq!(numbers(&broker), [0, 0]);
            assert_eq!(requested_acks(&broker), [1].into());
            assert!(broker.requests_of(ApiKey::InitProducerId).is_empty());
            assert_eq!(producer.health().await.to_string(), "healthy");
        })
    });
    assert!(!log.contains("skipped"), "{log}");
}

#[test]
fn with_one_key_writes_stay_idempotent_and_wait_for_all_replicas() {
    let [acks, permission] = LEADER_ACKS;
    for (keys, is_warned) in [
        (&[acks][..], true),
        (&[permission], false),
        (&[("acks", "0"), permission], true),
    ] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker(1);
                let producer = start(&broker, keys);
                broker.inject(next_write(Fault::close().after_applying()));
                producer.send(numbered(0)).await.unwrap();
                assert_eq!(numbers(&broker), [0]);
                assert_eq!(requested_acks(&broker), [-1].into());
            })
        });
        assert_eq!(log.contains("allow.leader.acks=true"), is_warned, "{log}");
    }
}

#[test]
fn a_retry_is_not_overtaken_although_five_requests_may_be_in_flight() {
    run(async {
        let broker = broker(1);
        broker.set_link(Link::default().round_trip(SECOND / 10));
        let [acks, permission] = LEADER_ACKS;
        let in_flight = ("max.in.flight.requests.per.connection", "5");
        let producer = start(&broker, &[acks, permission, in_flight, ("batch.size", "0")]);
        producer.send(numbered(0)).await.unwrap();
        broker.inject(next_write(Fault::error(ResponseError::NotLeaderOrFollower)));
        for number in 1..8 {
            enqueue(&producer, numbered(number));
        }
        producer.flush().await.unwrap();
        assert_eq!(numbers(&broker), Vec::from_iter(0..8));
    });
}

#[test]
fn a_processors_outputs_wait_for_all_replicas() {
    run(async {
        let broker = broker_with(&[1]);
        broker.create_topic("out", 1).unwrap();
        let builder = builder(&broker).group_id("g").set("acks", "1");
        let processor = builder.set("allow.leader.acks", "true").processor(["t"]);
        let processor = processor.local().shutdown_on(sleep(10 * SECOND));
        let copy = async |_| Ok::<_, std::io::Error>([Output::to("out")]);
        processor.run_transform(copy).await.unwrap();
        assert_eq!(requested_acks(&broker), [-1].into());
    });
}
