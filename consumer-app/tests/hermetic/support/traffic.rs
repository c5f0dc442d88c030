//! Queries on the test broker's request log.

use std::collections::{BTreeMap, BTreeSet};

use consumer_app::TopicPartition;
use test_broker::{ApiKey, FetchPartitionSummary, FetchSummary, RequestRecord, TestBroker};

/// Returns the Fetch requests so far, each with the node that received it.
pub(crate) fn fetches(broker: &TestBroker) -> Vec<(i32, FetchSummary)> {
    let requests = broker.requests_of(ApiKey::Fetch);
    requests
        .iter()
        .filter_map(|request| Some((request.node, request.fetch()?.clone())))
        .collect()
}

/// Returns the Fetch requests that create, continue or close a fetch session.
pub(crate) fn session_fetches(broker: &TestBroker) -> Vec<(i32, FetchSummary)> {
    let mut all = fetches(broker);
    all.retain(|(_, fetch)| fetch.session_epoch >= 0 || fetch.session_id != 0);
    all
}

/// Returns the offset at which a request fetches the partition, if it lists that partition.
pub(crate) fn fetch_offset_of(fetch: &FetchSummary, partition: &TopicPartition) -> Option<i64> {
    let mut named = fetch.partitions.iter();
    let found = named.find(|named| named.partition == *partition);
    found.map(|named| named.fetch_offset)
}

/// Returns the offsets at which the partition was fetched, in order.
pub(crate) fn fetch_offsets(broker: &TestBroker, partition: &TopicPartition) -> Vec<i64> {
    let all = fetches(broker);
    all.iter()
        .filter_map(|(_, fetch)| fetch_offset_of(fetch, partition))
        .collect()
}

/// Waits until the broker has received a Fetch for the partition at this offset.
pub(crate) async fn wait_for_fetch_at(
    broker: &TestBroker,
    partition: &TopicPartition,
    offset: i64,
) {
    let wanted = |request: &RequestRecord| {
        let fetch = request.fetch();
        fetch.is_some_and(|fetch| fetch_offset_of(fetch, partition) == Some(offset))
    };
    broker
        .wait_for_requests(|requests| requests.iter().any(wanted))
        .await;
}

/// Counts the requests of one API that a node has received.
pub(crate) fn count(broker: &TestBroker, node: i32, api: ApiKey) -> usize {
    let requests = broker.requests_of(api);
    requests.iter().filter(|r| r.node == node).count()
}

/// A summary of one node's fetch sessions: their ids, the forgotten partitions and the request
/// counts.
#[derive(Debug, Default)]
pub(crate) struct SessionHistory {
    pub(crate) ids: BTreeSet<i32>,
    pub(crate) forgotten: Vec<TopicPartition>,
    /// The number of requests with session epoch 0, which list every partition.
    pub(crate) full_requests: usize,
    pub(crate) increments: usize,
}

/// Returns the fetch session history of each node.
pub(crate) fn sessions(broker: &TestBroker) -> BTreeMap<i32, SessionHistory> {
    let mut histories: BTreeMap<i32, SessionHistory> = BTreeMap::new();
    for (node, fetch) in session_fetches(broker) {
        let history = histories.entry(node).or_default();
        if fetch.session_epoch > 0 {
            history.ids.insert(fetch.session_id);
            history.increments += 1;
        } else if fetch.session_epoch == 0 {
            history.full_requests += 1;
        }
        history.forgotten.extend(fetch.forgotten);
    }
    histories
}

/// Counts the partitions that an incremental Fetch listed although their offset, leader epoch and
/// byte limit were unchanged. Such a partition was either forgotten and added again, or listed
/// needlessly.
pub(crate) fn redundant_session_entries(broker: &TestBroker) -> usize {
    let mut known: BTreeMap<(i32, TopicPartition), FetchPartitionSummary> = BTreeMap::new();
    let mut again = 0;
    for (node, fetch) in session_fetches(broker) {
        for named in fetch.partitions {
            let key = (node, named.partition.clone());
            let before = known.insert(key, named.clone());
            again += usize::from(fetch.session_epoch > 0 && before.as_ref() == Some(&named));
        }
    }
    again
}
