//! A full buffer (KIP-81) blocks only fetching. Heartbeats, commits and offset lookups have their
//! own connections and memory.

use std::time::Duration;

use test_broker::ApiKey;

use super::support::{committed, each, joined, manual, members, request_count};
use crate::support::{broker_of, fill_each, offsets_of, poll, settle, tp};

#[test]
fn heartbeats_commits_seeks_and_lookups_work_with_a_full_buffer() {
    each(|protocol| async move {
        let broker = broker_of(3, 6);
        fill_each(&broker, 0..6, 100, 50_000);
        let builder = manual(&broker, protocol)
            .set("buffer.memory", "1048576")
            .set("auto.offset.reset", "earliest");
        let mut consumer = joined(builder, 6).await;
        while poll(&mut consumer).await.is_empty() {}
        settle().await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let beats: usize = protocol
            .membership()
            .iter()
            .map(|&api| request_count(&broker, api))
            .sum();
        let fetches = request_count(&broker, ApiKey::Fetch);
        // The application stops polling while another task commits. The 50 s are too short for a
        // keep-alive Fetch.
        let handle = consumer.handle();
        for second in 0..50 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            handle.commit_offsets([(tp(0), second)]).await.unwrap();
        }
        assert_eq!(
            request_count(&broker, ApiKey::Fetch),
            fetches,
            "the buffer is full"
        );
        assert!(handle.metrics().await.unwrap().budget_depleted >= Duration::from_secs(50));
        assert_eq!(committed(&broker, 0), Some(49));
        let after: usize = protocol
            .membership()
            .iter()
            .map(|&api| request_count(&broker, api))
            .sum();
        assert!(after - beats >= 9, "{} heartbeats in 50 s", after - beats);
        assert_eq!(members(&broker), 1);
        handle.seek(&tp(3), 40).await.unwrap();
        assert_eq!(handle.seek_to_end(&tp(4)).await.unwrap(), 100);
        // All remaining records are delivered, and partition 3 starts at the offset of its seek.
        let mut returned = [Vec::new(), Vec::new()];
        while returned.iter().any(|returned| returned.last() != Some(&99)) {
            let records = poll(&mut consumer).await;
            assert!(!records.is_empty(), "{returned:?}");
            returned[0].extend(offsets_of(&records, 3));
            returned[1].extend(offsets_of(&records, 5));
            assert!(offsets_of(&records, 4).is_empty());
        }
        assert_eq!(returned[0], (40..100).collect::<Vec<_>>());
        assert_eq!(handle.metrics().await.unwrap().discarded_replies, 0);
        consumer.close(Duration::from_secs(1)).await.unwrap();
    });
}
