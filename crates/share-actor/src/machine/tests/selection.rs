//! The incremental selection against a model that keeps a time for each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;
use kafka_wire::share::PartitionKey;

use super::growth::key;
use crate::machine::selection::{Narrowing, Selection};

type Keys = BTreeSet<PartitionKey>;

#[derive(Default)]
struct Model {
    wanted: Keys,
    waiting: BTreeMap<PartitionKey, Instant>,
    not_before: Option<Instant>,
}

impl Model {
    fn request(&self, now: Instant) -> Keys {
        let waiting = || (self.waiting.iter()).filter(|(key, _)| self.wanted.contains(key));
        let due_at = waiting().map(|(_, since)| *since + Duration::from_secs(1));
        match due_at.min() {
            Some(at) if at <= now && self.not_before.is_none_or(|at| at <= now) => waiting()
                .filter_map(|(key, since)| (*since < at).then_some(*key))
                .collect(),
            _ => self.wanted.clone(),
        }
    }

    fn respond(&mut self, requested: &Keys, served: &Keys, is_full: bool, now: Instant) {
        if is_full {
            for key in &self.wanted {
                self.waiting.entry(*key).or_insert(now);
            }
        }
        let cleared = if is_full { served } else { requested };
        self.waiting.retain(|key, _| !cleared.contains(key));
        if *requested != self.wanted {
            self.not_before = Some(now + Duration::from_millis(100));
            if !is_full && let Some(first) = self.waiting.values().min().copied() {
                self.waiting.values_mut().for_each(|since| *since = first);
            }
        }
    }
}

#[test]
fn the_brokers_session_has_the_wanted_partitions_or_those_that_are_due_for_priority() {
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut selection, mut model) = (Selection::default(), Model::default());
        let (mut session, mut now) = (Keys::new(), actor_kit::now());
        for _ in 0..100 {
            now += Duration::from_millis(random.u64(..500));
            for _ in 0..random.u8(..3) {
                let key = key(random.i32(0..6));
                if model.wanted.insert(key) {
                    selection.add(key, TopicPartition::new("jobs", key.index));
                } else if random.bool() {
                    model.wanted.remove(&key);
                    selection.remove(key);
                }
            }
            if random.u8(..20) == 0 {
                selection.reset();
                session.clear();
            }
            assert_eq!(selection.wants_any(), !model.wanted.is_empty());
            let all = (0..6).map(key);
            assert_eq!(
                Keys::from_iter(all.filter(|key| selection.wants(key))),
                model.wanted
            );
            let request = selection.next_request(None, now);
            assert!((request.forgotten.iter()).all(|key| session.remove(key)));
            assert!((request.partitions.keys()).all(|key| session.insert(*key)));
            assert_eq!(session, model.request(now), "seed {seed}");
            assert_eq!(session.len(), selection.requested_count(), "seed {seed}");

            let served = Keys::from_iter(session.iter().copied().filter(|_| random.u8(..4) == 0));
            let is_full = random.u8(..8) > 0;
            selection.responded(served.iter().copied().collect(), is_full, now);
            model.respond(&session, &served, is_full, now);
        }
    }
}

#[test]
fn a_narrowed_request_has_the_busiest_partition_and_the_others_in_turn() {
    let (mut selection, now) = (Selection::default(), actor_kit::now());
    (0..6).for_each(|index| selection.add(key(index), TopicPartition::new("t", index)));
    let mut fetch = |busiest: i32, count: usize| {
        let busiest = key(busiest);
        selection.next_request(Some(Narrowing { busiest, count }), now);
        selection.responded(vec![busiest], true, now);
        Vec::from_iter((0..6).filter(|index| selection.requested(&key(*index)).is_some()))
    };
    assert_eq!(fetch(1, 3), [0, 1, 2]);
    assert_eq!(fetch(1, 3), [1, 3, 4]);
    assert_eq!(fetch(1, 3), [0, 1, 5]);
    assert_eq!(fetch(1, 0), [1]);
    assert_eq!(fetch(1, 6), [0, 1, 2, 3, 4, 5]);
    assert_eq!(fetch(9, 3), [0, 1, 2, 3, 4, 5]);
}

/// The partitions of each request to a distant broker, which fills a response from the first one
/// with a backlog.
fn distant_requests(partitions: i32, backlogs: i32) -> Vec<Vec<i32>> {
    let round_trip = Duration::from_millis(200);
    let (mut selection, mut now) = (Selection::default(), actor_kit::now());
    (0..partitions).for_each(|index| selection.add(key(index), TopicPartition::new("t", index)));
    Vec::from_iter((0..150).map(|_| {
        selection.next_request(None, now);
        let is_requested = |index: &i32| selection.requested(&key(*index)).is_some();
        let requested = Vec::from_iter((0..partitions).filter(is_requested));
        let served = (requested[0] < backlogs).then(|| key(requested[0]));
        now += round_trip;
        selection.fairness.measured(round_trip);
        selection.responded(Vec::from_iter(served), served.is_some(), now);
        requested
    }))
}

#[test]
fn each_backlog_of_a_distant_broker_gets_half_of_its_share() {
    let requests = distant_requests(5, 5);
    for index in 0..5 {
        let served = requests
            .iter()
            .filter(|request| request[0] == index)
            .count();
        assert!(
            served >= requests.len() / 5 / 2,
            "partition {index}: {served}"
        );
    }
}

#[test]
fn a_distant_backlog_waits_for_the_rotation_and_one_priority_fetch_of_each_other() {
    // One response passes the partition over, the rotation gets six, and four others can have
    // their priority fetches first.
    let longest_wait = 1 + 6 + 4;
    let served = Vec::from_iter(distant_requests(5, 5).iter().map(|request| request[0]));
    for responses in served.windows(longest_wait + 1) {
        assert!(
            (0..5).all(|index| responses.contains(&index)),
            "{responses:?}"
        );
    }
}

#[test]
fn empty_priority_fetches_at_a_distant_broker_stay_three_seconds_apart() {
    for backlogs in 1..5 {
        let requests = distant_requests(5, backlogs);
        let empty = (0..requests.len()).filter(|at| requests[*at][0] >= backlogs);
        let empty = Vec::from_iter(empty);
        assert!(empty.len() > 1, "{empty:?}");
        assert!(
            empty.windows(2).all(|pair| pair[1] - pair[0] >= 15),
            "{empty:?}"
        );
    }
}
