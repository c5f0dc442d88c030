use super::context::SessionResponse;
use super::*;
use kafka_protocol::ResponseError;
use std::sync::Arc;
use uuid::Uuid;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn cache(slots: usize, shards: u32, min_eviction_age: u64) -> SessionCache {
    let config = SessionCacheConfig {
        slots,
        shards,
        min_eviction_age: ms(min_eviction_age),
    };
    SessionCache::new(&config, Rng::with_seed(7))
}

fn key(partition: i32) -> PartitionKey {
    PartitionKey {
        topic: Some(Arc::from("t")),
        topic_id: Uuid::from_u128(1),
        partition,
    }
}

fn at(fetch_offset: i64) -> FetchParameters {
    FetchParameters {
        fetch_offset,
        max_bytes: 1000,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
    }
}

fn named(partitions: impl IntoIterator<Item = i32>) -> Vec<(PartitionKey, FetchParameters)> {
    partitions.into_iter().map(|p| (key(p), at(0))).collect()
}

fn request(session_id: i32, epoch: i32) -> FetchMetadata {
    FetchMetadata {
        session_id,
        epoch,
        privileged: false,
        uses_topic_ids: true,
    }
}

/// A partition without records or errors, at high watermark 10 and log start offset 0.
fn idle(partition: i32) -> Outcome {
    Outcome {
        key: key(partition),
        has_records: false,
        high_watermark: 10,
        log_start_offset: 0,
        error: false,
        hint: false,
    }
}

/// Requests a session of `size` partitions. Returns its id, or 0 if none was created.
fn create(cache: &mut SessionCache, size: i32, privileged: bool, now: u64) -> i32 {
    let metadata = FetchMetadata {
        privileged,
        ..request(0, 0)
    };
    let context = cache.begin(metadata, named(0..size), &[], ms(now));
    let outcomes: Vec<_> = (0..size).map(idle).collect();
    let response = cache.respond(&context, &outcomes, ms(now));
    assert_eq!(response.error, None);
    assert_eq!(
        response.named.len(),
        size as usize,
        "a full response lists all partitions"
    );
    response.session_id
}

/// An incremental request that changes nothing.
fn touch(cache: &mut SessionCache, id: i32, epoch: i32, now: u64) {
    let context = cache.begin(request(id, epoch), Vec::new(), &[], ms(now));
    assert!(matches!(context, FetchContext::Incremental { .. }));
}

fn alive(cache: &SessionCache, ids: &[i32]) -> Vec<bool> {
    ids.iter().map(|id| cache.session(*id).is_some()).collect()
}

fn incremental(
    cache: &mut SessionCache,
    id: i32,
    epoch: i32,
    partitions: Vec<(PartitionKey, FetchParameters)>,
    forgotten: &[PartitionKey],
    outcomes: &[Outcome],
) -> SessionResponse {
    let context = cache.begin(request(id, epoch), partitions, forgotten, ms(1));
    cache.respond(&context, outcomes, ms(1))
}

#[test]
fn ids_are_positive_and_unique_and_a_full_shard_creates_no_session() {
    let mut ids = std::collections::HashSet::new();
    let mut large = cache(8000, 8, 1000);
    for _ in 0..8000 {
        let id = create(&mut large, 1, false, 0);
        assert!(id > 0 && ids.insert(id), "id {id} is new and positive");
    }

    let mut cache = cache(3, 1, 100);
    for (size, now) in [(10, 0), (20, 10), (30, 20)] {
        assert_ne!(create(&mut cache, size, false, now), 0);
    }
    assert_eq!(create(&mut cache, 40, false, 30), 0);
    assert_eq!(create(&mut cache, 5, false, 40), 0);
    assert_eq!(cache.metrics().evictions, 0);
}

#[test]
fn an_idle_session_is_evicted_for_a_new_one() {
    let mut cache = cache(3, 1, 100);
    let id1 = create(&mut cache, 10, false, 0);
    let id2 = create(&mut cache, 20, false, 10);
    let id3 = create(&mut cache, 30, false, 20);
    touch(&mut cache, id1, 1, 200);
    touch(&mut cache, id3, 1, 200);
    let id4 = create(&mut cache, 11, false, 210);
    assert_ne!(id4, 0);
    assert_eq!(
        alive(&cache, &[id1, id2, id3, id4]),
        [true, false, true, true]
    );
}

#[test]
fn larger_sessions_evict_old_ones_and_followers_evict_consumers() {
    let mut cache = cache(3, 1, 100);
    let id1 = create(&mut cache, 10, false, 0);
    let id2 = create(&mut cache, 20, false, 10);
    let id3 = create(&mut cache, 30, false, 20);
    touch(&mut cache, id1, 1, 200);
    let id4 = create(&mut cache, 11, false, 210);
    assert_eq!(
        alive(&cache, &[id1, id2, id3, id4]),
        [true, false, true, true]
    );

    touch(&mut cache, id1, 2, 400);
    touch(&mut cache, id3, 1, 390);
    touch(&mut cache, id4, 1, 400);
    let id5 = create(&mut cache, 50, false, 410);
    assert_ne!(id5, 0);
    assert_eq!(
        alive(&cache, &[id1, id3, id4, id5]),
        [false, true, true, true]
    );
    assert_eq!(create(&mut cache, 5, false, 410), 0);
    let id6 = create(&mut cache, 5, true, 410);
    assert_ne!(id6, 0);
    assert_eq!(
        alive(&cache, &[id3, id4, id5, id6]),
        [true, false, true, true]
    );
}

#[test]
fn followers_evict_consumers_then_old_followers() {
    let mut cache = cache(2, 1, 1000);
    let s1 = create(&mut cache, 1, true, 0);
    let s2 = create(&mut cache, 1, false, 500);
    let s3 = create(&mut cache, 1, true, 1000);
    assert_eq!(alive(&cache, &[s1, s2, s3]), [true, false, true]);
    let s4 = create(&mut cache, 1, true, 1501);
    assert_eq!(alive(&cache, &[s1, s3, s4]), [false, true, true]);
}

#[test]
fn the_cached_partition_count_updates_when_a_session_is_used() {
    let mut cache = cache(2, 1, 100);
    let small = create(&mut cache, 2, false, 0);
    let large = create(&mut cache, 4, false, 0);
    assert_eq!(cache.metrics().partitions, 6);

    touch(&mut cache, small, 1, 200);
    touch(&mut cache, large, 1, 200);
    let newest = create(&mut cache, 5, false, 200);
    assert_eq!(alive(&cache, &[small, large, newest]), [false, true, true]);
    assert_eq!(
        (cache.metrics().partitions, cache.metrics().evictions),
        (9, 1)
    );

    cache.remove(newest);
    assert_eq!(cache.metrics().partitions, 4);
    let session = cache.session_mut(large).expect("still there");
    session.forget(&key(0).identity());
    assert_eq!(cache.metrics().partitions, 4);
    touch(&mut cache, large, 2, 200);
    assert_eq!(cache.metrics().partitions, 3);
}

#[test]
fn forgetting_the_last_partition_ends_the_session() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 2, false, 0);
    let response = incremental(&mut cache, id, 1, vec![], &[key(0), key(1)], &[]);
    assert_eq!((response.error, response.session_id), (None, 0));
    assert_eq!(cache.metrics().sessions, 0);
    let response = incremental(&mut cache, id, 2, vec![], &[], &[]);
    assert_eq!(response.error, Some(ResponseError::FetchSessionIdNotFound));
}

#[test]
fn a_final_epoch_removes_the_session() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 2, false, 0);
    let response = incremental(&mut cache, id, -1, named([0]), &[], &[idle(0)]);
    assert_eq!((response.error, response.session_id), (None, 0));
    assert_eq!(response.named, [true]);
    assert_eq!(cache.metrics().sessions, 0);
}

#[test]
fn an_incremental_response_lists_only_changed_partitions() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 2, false, 0);
    let mut is_listed = |epoch, outcome: Outcome| {
        let response = incremental(&mut cache, id, epoch, vec![], &[], &[outcome, idle(1)]);
        assert_eq!((response.error, response.session_id), (None, id));
        assert!(!response.named[1]);
        response.named[0]
    };
    // `Outcome` has no last stable offset, so a change of that offset alone never lists a
    // partition.
    assert!(!is_listed(1, idle(0)));
    let higher = Outcome {
        high_watermark: 11,
        ..idle(0)
    };
    assert!(is_listed(2, higher.clone()));
    assert!(!is_listed(3, higher.clone()));
    let deleted = Outcome {
        log_start_offset: 3,
        ..higher
    };
    assert!(is_listed(4, deleted.clone()));
    assert!(!is_listed(5, deleted.clone()));
    let hint = Outcome {
        hint: true,
        ..deleted.clone()
    };
    assert!(is_listed(6, hint.clone()));
    assert!(is_listed(7, hint));
    let failed = Outcome {
        error: true,
        high_watermark: -1,
        log_start_offset: -1,
        ..idle(0)
    };
    assert!(is_listed(8, failed.clone()));
    assert!(is_listed(9, failed));
    assert!(
        is_listed(10, deleted.clone()),
        "listed again after an error"
    );
    assert!(!is_listed(11, deleted));
}

#[test]
fn an_added_partition_is_listed_in_its_first_response() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 1, false, 0);
    let outcomes = [idle(0), idle(5)];
    let response = incremental(&mut cache, id, 1, named([5]), &[], &outcomes);
    assert_eq!(response.named, [false, true]);
    let response = incremental(&mut cache, id, 2, vec![], &[], &outcomes);
    assert_eq!(response.named, [false, false]);
}

#[test]
fn partitions_that_returned_records_move_to_the_end() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 4, false, 0);
    let outcomes: Vec<_> = (0..4)
        .map(|p| Outcome {
            has_records: p == 1 || p == 2,
            // A new high watermark alone does not move a partition to the end.
            high_watermark: 11,
            ..idle(p)
        })
        .collect();
    let response = incremental(&mut cache, id, 1, vec![], &[], &outcomes);
    assert_eq!(response.named, [true; 4]);
    let order: Vec<_> = cache.covered(id).map(|key| key.partition).collect();
    assert_eq!(order, [0, 3, 1, 2]);
}

#[test]
fn an_unknown_topic_id_stays_and_resolves_later() {
    let mut cache = cache(10, 1, 1000);
    let unknown = PartitionKey {
        topic: None,
        ..key(0)
    };
    let context = cache.begin(request(0, 0), vec![(unknown.clone(), at(0))], &[], ms(0));
    assert_eq!(cache.partitions(&context, |_| None)[0].0.topic, None);
    let failed = Outcome {
        key: unknown,
        error: true,
        high_watermark: -1,
        log_start_offset: -1,
        ..idle(0)
    };
    let id = cache.respond(&context, &[failed], ms(0)).session_id;
    assert_ne!(id, 0);

    let context = cache.begin(request(id, 1), vec![], &[], ms(1));
    let resolved = cache.partitions(&context, |_| Some(Arc::from("t")));
    assert_eq!(resolved[0].0, key(0));
    let response = cache.respond(&context, &[idle(0)], ms(1));
    assert_eq!((response.session_id, response.named), (id, vec![true]));
}

#[test]
fn sessions_fill_shards_round_robin_and_ids_identify_the_shard() {
    let mut cache = cache(16, 8, 1000);
    let range = i32::MAX / 8;
    let ids: Vec<_> = (0..16).map(|_| create(&mut cache, 1, false, 0)).collect();
    let shards: Vec<_> = ids.iter().map(|id| id / range).collect();
    assert_eq!(shards, [0, 1, 2, 3, 4, 5, 6, 7, 0, 1, 2, 3, 4, 5, 6, 7]);
    cache.remove(ids[3]);
    // Round-robin picks shard 0, which is full, although shard 3 has room.
    assert_eq!(create(&mut cache, 1, false, 0), 0);

    cache.next_shard = u32::MAX;
    assert_eq!(create(&mut cache, 1, false, 0), 0);
    assert_eq!(cache.next_shard, 0);
}

#[test]
fn fewer_slots_than_shards_allow_no_session() {
    assert_eq!(create(&mut cache(7, 8, 1000), 1, false, 0), 0);
    let mut fifteen = cache(15, 8, 1000);
    let granted = (0..16)
        .filter(|_| create(&mut fifteen, 1, false, 0) != 0)
        .count();
    assert_eq!(granted, 8);
}

#[test]
fn session_errors_do_not_remove_the_session() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 1, false, 0);
    let response = incremental(&mut cache, id, 5, vec![], &[], &[]);
    assert_eq!(
        response,
        SessionResponse::empty(Some(ResponseError::InvalidFetchSessionEpoch), 0)
    );
    let response = incremental(&mut cache, id + 1, 1, vec![], &[], &[]);
    assert_eq!(
        response,
        SessionResponse::empty(Some(ResponseError::FetchSessionIdNotFound), 0)
    );
    let by_name = FetchMetadata {
        uses_topic_ids: false,
        ..request(id, 1)
    };
    let context = cache.begin(by_name, vec![], &[], ms(0));
    let response = cache.respond(&context, &[], ms(0));
    assert_eq!(
        response,
        SessionResponse::empty(Some(ResponseError::FetchSessionTopicIdError), 0)
    );
    assert_eq!(
        incremental(&mut cache, id, 1, vec![], &[], &[idle(0)]).session_id,
        id
    );
}

#[test]
fn invalid_session_ids_are_not_found() {
    let mut cache = cache(10, 8, 1000);
    for id in [0, -1, i32::MIN, i32::MAX] {
        for epoch in [1, -2, i32::MIN, i32::MAX] {
            let response = incremental(&mut cache, id, epoch, vec![], &[], &[]);
            assert_eq!(response.error, Some(ResponseError::FetchSessionIdNotFound));
        }
    }
}

#[test]
fn the_epoch_wraps_to_one() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 1, false, 0);
    cache.session_mut(id).expect("created").epoch = i32::MAX;
    touch(&mut cache, id, i32::MAX, 0);
    touch(&mut cache, id, 1, 0);
}

#[test]
fn an_overtaken_request_gets_an_epoch_error_with_its_session_id() {
    let mut cache = cache(10, 1, 1000);
    let id = create(&mut cache, 1, false, 0);
    let waits = cache.begin(request(id, 1), vec![], &[], ms(0));
    touch(&mut cache, id, 2, 0);
    let raced = SessionResponse::empty(Some(ResponseError::InvalidFetchSessionEpoch), id);
    assert_eq!(cache.respond(&waits, &[idle(0)], ms(0)), raced);
    assert_eq!(cache.respond_throttled(&waits), raced);
}

#[test]
fn a_throttled_response_is_empty_and_consumes_the_epoch() {
    let mut cache = cache(10, 1, 1000);
    let full = cache.begin(request(0, 0), named([0]), &[], ms(0));
    assert_eq!(
        cache.respond_throttled(&full),
        SessionResponse::empty(None, 0)
    );
    assert_eq!(cache.metrics().sessions, 0);
    let id = create(&mut cache, 1, false, 0);
    let context = cache.begin(request(id, 1), vec![], &[], ms(0));
    assert_eq!(
        cache.respond_throttled(&context),
        SessionResponse::empty(None, id)
    );
    touch(&mut cache, id, 2, 0);
}

#[test]
fn a_full_request_without_partitions_gets_a_session_of_size_zero() {
    let mut cache = cache(10, 1, 1000);
    assert_ne!(create(&mut cache, 0, false, 0), 0);
    assert_eq!(
        cache.metrics(),
        CacheMetrics {
            sessions: 1,
            partitions: 0,
            evictions: 0
        }
    );
}

#[test]
fn a_partition_listed_twice_counts_once_with_its_last_offset() {
    let mut cache = cache(10, 1, 1000);
    let twice = vec![(key(0), at(3)), (key(1), at(0)), (key(0), at(7))];
    let context = cache.begin(request(0, 0), twice, &[], ms(0));
    let read: Vec<_> = cache
        .partitions(&context, |_| None)
        .into_iter()
        .map(|(key, parameters)| (key.partition, parameters.fetch_offset))
        .collect();
    assert_eq!(read, [(0, 7), (1, 0)]);
}
