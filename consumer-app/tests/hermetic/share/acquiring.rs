//! No delivery attempt is spent on a record that the application does not receive.

use test_broker::Fault;
use test_broker::ShareRecordState::Accepted;
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::support::{broker, broker_of, broker_with, produce, produce_batches, produce_each, run};

#[test]
fn rounds_of_poll_and_close_acquire_only_what_is_delivered() {
    run(async {
        let broker = broker_of(3, 3);
        produce_each(&broker, 0..2, 100);
        broker.inject(
            Fault::delay(SECOND / 20)
                .on(ApiKey::ShareFetch)
                .node(leader(&broker, 1)),
        );
        let mut delivered = 0;
        for count in 1..=8 {
            let mut consumer = member(&broker, &[]).await;
            sleep(SECOND * 2).await;
            let polled = consumer
                .poll_at_most(count, SECOND * 5)
                .await
                .unwrap()
                .len();
            assert!((1..=count).contains(&polled));
            delivered += polled;
            produce(&broker, 2, 1);
            sleep(SECOND).await;
            consumer.commit().await.unwrap().into_result().unwrap();
            consumer.close(SECOND).await.unwrap();
            assert_eq!(
                (attempts(&broker), in_state(&broker, Accepted).len()),
                (delivered, delivered)
            );
        }
    });
}

#[test]
fn a_poll_that_timed_out_leaves_no_fetch_behind_and_a_zero_timeout_makes_progress() {
    run(async {
        let broker = broker(1);
        let mut consumer = member(&broker, &[]).await;
        assert!(consumer.poll(SECOND * 21 / 10).await.unwrap().is_empty());
        produce(&broker, 0, 3);
        sleep(SECOND).await;
        assert_eq!(attempts(&broker), 0);
        assert_eq!(consumer.poll(Duration::ZERO).await.unwrap().len(), 3);
    });
}

#[test]
fn batch_optimized_returns_the_whole_batch() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = member(
            &broker,
            &[
                ("max.poll.records", "3"),
                ("share.acquire.mode", "batch_optimized"),
            ],
        )
        .await;
        assert_eq!(poll(&mut consumer).await.len(), 10);
    });
}

#[test]
fn cancelled_polls_and_commits_lose_and_repeat_nothing() {
    run(async {
        let broker = broker_of(3, 3);
        produce_each(&broker, 0..3, 100);
        broker.inject(Fault::delay(Duration::from_millis(4)).after_applying());
        let mut consumer = member(&broker, &[("max.poll.records", "7")]).await;
        let (mut delivered, mut cancelled) = (0, 0);
        for _ in 0..600 {
            let patience = || Duration::from_millis(fastrand::u64(0..8));
            match timeout(patience(), consumer.poll(SECOND * 60)).await {
                Ok(records) => delivered += records.unwrap().len(),
                Err(_) => cancelled += usize::from((1..300).contains(&delivered)),
            }
            if fastrand::bool()
                && let Ok(results) = timeout(patience(), consumer.commit()).await
            {
                results.unwrap().into_result().unwrap();
            }
            assert!(
                in_state(&broker, Accepted).len() <= delivered
                    && attempts(&broker) <= delivered + 7
            );
        }
        assert!(cancelled > 10);
        assert_eq!((delivered, in_state(&broker, Accepted).len()), (300, 300));
        sleep(SECOND).await;
        produce(&broker, 0, 1);
        sleep(SECOND).await;
        assert_eq!(attempts(&broker), 300, "a dropped poll stops fetching");
    });
}

#[test]
fn records_of_a_cancelled_poll_are_not_delivered_after_their_locks_expire() {
    run(async {
        let broker = broker(1);
        let mut slow = member(&broker, &[]).await;
        timeout(SECOND * 9 / 4, slow.poll(SECOND * 60))
            .await
            .unwrap_err();
        produce(&broker, 0, 1);
        sleep(SECOND * 31).await;
        let mut other = member(&broker, &[]).await;
        assert_eq!(deliveries(&poll(&mut other).await), [(0, 2)]);
        commit(&mut other).await.unwrap();
        assert!(poll(&mut slow).await.is_empty());
    });
}

#[test]
fn idle_and_frozen_leaders_do_not_starve_the_others() {
    run(async {
        let broker = broker_of(4, 4);
        let mut consumer = member(&broker, &[("max.poll.records", "1")]).await;
        assert!(poll(&mut consumer).await.is_empty());
        broker.freeze_node(leader(&broker, 3)).unwrap();
        produce_each(&broker, 0..2, 200);
        let (started, mut counts) = (Instant::now(), [0, 0]);
        for _ in 0..200 {
            counts[poll(&mut consumer).await.iter().next().unwrap().partition() as usize] += 1;
            sleep(SECOND / 100).await;
        }
        assert!(counts.iter().all(|count| *count >= 90), "{counts:?}");
        assert!(started.elapsed() < SECOND * 3);
    });
}

#[test]
fn responses_stay_within_the_budget() {
    run(async {
        let broker = broker_of(3, 3);
        (0..3).for_each(|partition| produce_batches(&broker, partition, 40, 50_000));
        let mut consumer = member(&broker, &[("buffer.memory", "1048576")]).await;
        let mut delivered = 0;
        while delivered < 120 {
            let records = poll(&mut consumer).await;
            let used = consumer.handle().metrics().await.unwrap().memory_used;
            assert!((50_000..1 << 20).contains(&used), "{used}");
            delivered += records.len();
        }
        assert_eq!(consumer.handle().metrics().await.unwrap().memory_used, 0);
    });
}

#[test]
fn acknowledgements_in_flight_do_not_starve_short_polls() {
    run(async {
        let broker = broker_with(&[4]);
        let mut consumer = member(&broker, &[("max.poll.records", "1")]).await;
        poll(&mut consumer).await;
        for _ in 0..3 {
            consumer.commit_async();
            assert_eq!(consumer.poll(Duration::ZERO).await.unwrap().len(), 1);
        }
    });
}

#[test]
fn a_backlog_keeps_no_partition_waiting_when_the_rotation_falls_in_step() {
    run(async {
        // Each commit advances the session's epoch, so every ShareFetch would begin with the same
        // one or two partitions.
        for count in [2, 4] {
            let broker = broker(count);
            produce_each(&broker, 0..count, 200);
            let mut consumer = member(&broker, &[]).await;
            let mut polls = vec![0; count as usize];
            for _ in 0..20 {
                let records = consumer.poll_at_most(5, SECOND * 5).await.unwrap();
                polls[records.iter().next().unwrap().partition() as usize] += 1;
                sleep(SECOND).await;
                consumer.commit().await.unwrap().into_result().unwrap();
            }
            assert!(polls.iter().all(|polls| *polls >= 10 / count), "{polls:?}");
            assert_eq!(
                (attempts(&broker), in_state(&broker, Accepted).len()),
                (100, 100)
            );
        }
    });
}

#[test]
fn the_turn_of_an_empty_partition_does_not_leave_a_poll_empty() {
    run(async {
        let broker = broker_with(&[100, 0]);
        let mut consumer = member(&broker, &[]).await;
        sleep(SECOND * 2).await;
        for _ in 0..10 {
            let records = consumer.poll_at_most(5, Duration::ZERO).await.unwrap();
            assert_eq!(records.len(), 5);
            sleep(SECOND * 2).await;
        }
    });
}

#[test]
fn polls_for_one_record_pass_aborted_offsets_without_a_backoff() {
    run(async {
        for nodes in [1, 3] {
            let broker = broker_of(nodes, 3);
            let mut consumer = member(&broker, &[("max.poll.records", "1")]).await;
            abort_records(&broker, 0, 300);
            produce(&broker, 0, 1);
            assert_eq!(deliveries(&poll(&mut consumer).await), [(301, 1)]);
        }
    });
}

#[test]
fn a_poll_loop_passes_aborted_offsets_beside_another_leaders_traffic() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = member(&broker, &[]).await;
        abort_records(&broker, 0, 1500);
        produce(&broker, 0, 1);
        let mut partitions = Vec::new();
        for _ in 0..20 {
            produce(&broker, 1, 1);
            let records = poll(&mut consumer).await;
            partitions.extend(records.iter().map(|record| record.partition()));
            sleep(SECOND / 10).await;
        }
        assert!(partitions.contains(&0));
    });
}

#[test]
fn large_records_of_many_partitions_are_read_in_few_polls() {
    run(async {
        for (partitions, busy, records) in [(48, 48, 5), (48, 1, 100), (300, 1, 100)] {
            let broker = broker(partitions);
            (0..busy).for_each(|partition| produce_batches(&broker, partition, records, 50_000));
            let mut consumer = member(&broker, &[]).await;
            let mut delivered = 0;
            for _ in 0..12 {
                delivered += poll(&mut consumer).await.len();
            }
            assert_eq!(delivered, busy as usize * records, "{partitions}, {busy}");
        }
    });
}

#[test]
fn a_quiet_topics_large_records_leave_all_partitions_in_the_session() {
    run(async {
        let broker = broker(48);
        let mut consumer = member(&broker, &[]).await;
        for partition in 0..5 {
            produce_batches(&broker, partition, 1, 50_000);
            assert_eq!(drain(&mut consumer).await, [0]);
        }
        let requests = requests(&broker);
        assert!(
            requests
                .iter()
                .all(|(_, request)| request.forgotten.is_empty())
        );
    });
}

#[test]
fn a_backlog_of_small_batches_is_requested_by_their_size_and_starves_no_larger_ones() {
    run(async {
        let broker = broker(2);
        produce_batches(&broker, 0, 1000, 100);
        let mut consumer = member(&broker, &[("max.poll.records", "16")]).await;
        for _ in 0..5 {
            assert_eq!(poll(&mut consumer).await.len(), 16);
        }
        let (_, latest) = requests(&broker).pop().unwrap();
        assert!(latest.max_bytes < 16_000, "{}", latest.max_bytes);
        produce_batches(&broker, 1, 1, 500_000);
        let mut partitions = Vec::new();
        for _ in 0..10 {
            let records = poll(&mut consumer).await;
            partitions.extend(records.iter().map(|record| record.partition()));
            sleep(SECOND / 2).await;
            consumer.commit().await.unwrap().into_result().unwrap();
        }
        assert!(partitions.contains(&1));
    });
}
