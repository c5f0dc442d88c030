//! The ledger against a model of the broker's locks. Whole scenarios run in `consumer-app`, on the
//! test broker.

mod growth;
mod selection;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_types::{ErrorCode, NodeId, TopicPartition};
use kafka_wire::share::AcknowledgeType::{Accept, Reject, Release, Renew};
use kafka_wire::share::PartitionKey;

pub(super) use self::growth::count_visit;
use super::context::{Context, Effect};
use super::ledger::Ledger;
use crate::model::Acknowledgement;
use crate::{Acquisition, Event, ShareConfig};

const TIMEOUT: Duration = Duration::from_secs(30);

fn context() -> Context {
    let config = ShareConfig::new("group".into(), "member".into());
    Context::new(Arc::new(config), actor_kit::now(), 1)
}

fn acquisition() -> Arc<Acquisition> {
    Arc::new(Acquisition {
        partition: TopicPartition::new("jobs", 0),
        key: PartitionKey::default(),
        node: NodeId(1),
        is_lost: false.into(),
        has_reminder: false.into(),
    })
}

#[test]
fn only_held_offsets_are_sent_and_every_acknowledgement_gets_one_result() {
    for seed in 0..500 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut ledger, mut cx) = (Ledger::default(), context());
        let mut acquisitions = vec![acquisition()];
        // For each offset that the broker has locked: its acquisition, and the first final
        // acknowledgement of that delivery.
        let mut locked = BTreeMap::new();
        let (mut unanswered, mut not_held) = (0, Vec::new());
        for step in 0..300 {
            let start = random.i64(0..20);
            let offsets = start..start + random.i64(1..8);
            match if step < 200 { random.u8(0..5) } else { 4 } {
                0 => {
                    locked.extend(
                        offsets
                            .clone()
                            .map(|offset| (offset, (acquisitions.len(), None))),
                    );
                    acquisitions.push(acquisition());
                    ledger.acquire(acquisitions.last().unwrap(), offsets, TIMEOUT, &mut cx);
                }
                1..4 => {
                    let index =
                        random.usize(acquisitions.len().saturating_sub(3)..acquisitions.len());
                    let kind = random.choice([Accept, Release, Reject, Renew]);
                    for (_, (_, first)) in locked
                        .range_mut(offsets.clone())
                        .filter(|(_, (owner, _))| *owner == index)
                    {
                        *first = Option::or(*first, kind.filter(|kind| *kind != Renew));
                    }
                    unanswered += offsets.clone().count();
                    ledger.acknowledge(
                        Acknowledgement {
                            acquisition: Arc::clone(&acquisitions[index]),
                            offsets,
                            kind,
                            expires_at: None,
                            is_automatic: false,
                        },
                        &mut not_held,
                    );
                }
                _ => {
                    let sent = ledger.send();
                    assert!(
                        sent.is_sorted_by(|a, b| a.0.end <= b.0.start),
                        "seed {seed}"
                    );
                    for (offset, kind) in sent
                        .into_iter()
                        .flat_map(|(offsets, kind)| offsets.map(move |offset| (offset, kind)))
                    {
                        assert!(locked.contains_key(&offset), "seed {seed}");
                        if kind != Some(Renew) {
                            assert_eq!(locked.remove(&offset).unwrap().1, kind, "seed {seed}");
                        }
                    }
                    ledger.responded(ErrorCode::NONE, TIMEOUT, &mut cx);
                }
            }
            assert_eq!(
                ledger.held(),
                locked.values().filter(|(_, first)| first.is_none()).count() as u64,
                "seed {seed}"
            );
        }
        unanswered -= not_held.into_iter().flat_map(|each| each.offsets).count();
        for effect in cx.effects {
            if let Effect::Emit(Event::Acknowledged(done)) = effect {
                unanswered -= done
                    .offsets
                    .into_iter()
                    .flat_map(|(offsets, _)| offsets)
                    .count();
            }
        }
        assert_eq!(unanswered, 0, "seed {seed}");
    }
}

#[test]
fn an_invalid_range_is_isolated_in_few_requests() {
    let (mut ledger, mut cx) = (Ledger::default(), context());
    for offset in 0..256 {
        let (acquisition, offsets) = (acquisition(), offset..offset + 1);
        ledger.acquire(&acquisition, offsets.clone(), TIMEOUT, &mut cx);
        ledger.acknowledge(
            Acknowledgement {
                acquisition,
                offsets,
                kind: Some(Accept),
                expires_at: None,
                is_automatic: false,
            },
            &mut Vec::new(),
        );
    }
    for _ in 0..32 {
        let is_invalid = ledger
            .send()
            .iter()
            .any(|(offsets, _)| offsets.contains(&100));
        let code = if is_invalid {
            ErrorCode::INVALID_RECORD_STATE
        } else {
            ErrorCode::NONE
        };
        ledger.responded(code, TIMEOUT, &mut cx);
    }
    assert!(ledger.is_empty());
    assert_eq!(
        (cx.metrics.accepted, cx.metrics.acknowledgement_errors),
        (255, 1)
    );
}
