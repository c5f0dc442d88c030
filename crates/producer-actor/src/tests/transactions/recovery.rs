//! Timeouts, takeovers and combinations of faults.

use actor_kit::Jitter;

use super::*;

#[test]
fn t18_the_producer_recovers_after_the_coordinators_timeout() {
    in_both_versions(async |test| {
        test.broker
            .inject(Fault::delay(SECOND).on(ApiKey::Produce).times(1));
        let (result, ()) = tokio::join!(test.copy(0), async {
            sleep(SECOND / 2).await;
            // The clock jumps as it does for a frozen process.
            tokio::time::advance(3 * TIMEOUT).await;
        });
        assert_transient(result);
        test.copy(1).await.unwrap();
        test.assert_copied(&[1]).await;
    });
}

#[test]
fn t18_the_producer_recovers_if_it_never_learned_that_the_transaction_was_open() {
    in_both_versions(async |test| {
        for api in [
            ApiKey::AddPartitionsToTxn,
            ApiKey::Produce,
            ApiKey::TxnOffsetCommit,
        ] {
            test.broker.inject(Fault::close().on(api).after_applying());
        }
        test.broker.inject(Fault::close().on(ApiKey::EndTxn));
        let (result, ()) = tokio::join!(test.copy(0), async {
            sleep(2 * TIMEOUT).await;
            assert_eq!(test.state().aborts, 1);
            test.broker.clear_faults();
        });
        assert_transient(result);
        // The timeout bumps the epoch once. In version 1 that epoch could have been a successor's,
        // so two more bumps follow.
        assert_eq!(
            test.state().producer_epoch,
            if test.level == V1 { 3 } else { 1 }
        );
        test.copy(1).await.unwrap();
        test.assert_copied(&[1]).await;
    });
}

#[test]
fn t18_the_producer_recovers_after_its_id_has_expired() {
    in_both_versions(async |test| {
        test.copy(0).await.unwrap();
        sleep(SECOND).await;
        assert!(test.broker.expire_transactional_id("id"));
        assert_transient(test.copy(1).await);
        test.copy(1).await.unwrap();
        test.assert_copied(&[0, 1]).await;
    });
}

#[test]
fn a_transaction_that_cannot_finish_is_aborted_at_its_timeout() {
    in_both_versions(async |test| {
        test.stall_records();
        let start = Instant::now();
        assert_transient(test.copy(0).await);
        assert!((TIMEOUT..TIMEOUT + SECOND).contains(&start.elapsed()));
        test.broker.clear_faults();
        test.copy(1).await.unwrap();
        test.assert_copied(&[1]).await;
    });
}

#[test]
fn t19_a_replaced_producer_stops_without_disturbing_its_successor() {
    for is_open in [false, true] {
        in_both_versions(async |test| {
            let successor = transactional(&test.broker);
            test.broker.inject(
                Fault::delay(SECOND)
                    .on(ApiKey::TxnOffsetCommit)
                    .times(is_open.into()),
            );
            let first = async {
                sleep(if is_open { Duration::ZERO } else { SECOND }).await;
                test.copy(0).await
            };
            // The successor's transaction is open while the first producer recovers.
            let second = async {
                sleep(SECOND / 2).await;
                successor.init_transactions().await.unwrap();
                test.broker
                    .inject(Fault::delay(SECOND).on(ApiKey::EndTxn).times(1));
                successor.transact(test.transaction(numbered([1]), 2)).await
            };
            let (first, second) = tokio::join!(first, second);
            assert!(matches!(first, Err(Fatal(FatalError::Fenced))), "{first:?}");
            second.unwrap();
            test.broker.clear_requests();
            assert!(matches!(
                test.producer.init_transactions().await,
                Err(Fatal(FatalError::Fenced))
            ));
            assert!(test.broker.requests().is_empty());
            test.assert_copied(&[1]).await;
        });
    }
}

#[test]
fn t19_a_takeover_after_an_unconfirmed_commit_is_not_taken_for_a_timeout() {
    in_both_versions(async |test| {
        let successor = transactional(&test.broker);
        test.broker
            .inject(Fault::close().on(ApiKey::EndTxn).after_applying());
        let (result, ()) = tokio::join!(test.copy(0), async {
            sleep(2 * TIMEOUT).await;
            successor.init_transactions().await.unwrap();
            test.broker.clear_faults();
        });
        assert!(
            matches!(result, Err(Fatal(FatalError::Fenced))),
            "{result:?}"
        );
        successor
            .transact(test.transaction(numbered([1]), 2))
            .await
            .unwrap();
        test.assert_copied(&[0, 1]).await;
    });
}

#[test]
fn t18_the_producer_recovers_after_its_own_delayed_init_producer_id() {
    in_both_versions(async |test| {
        test.broker.inject(error_once(
            ApiKey::Produce,
            ResponseError::TransactionAbortable,
        ));
        // In version 2, InitProducerId follows only an abort that has failed.
        if test.level != V1 {
            let failure = error_once(ApiKey::EndTxn, ResponseError::InvalidTxnState);
            test.broker.inject(failure.after_applying());
        }
        test.broker.inject(
            Fault::delay(2 * REQUEST_TIMEOUT)
                .on(ApiKey::InitProducerId)
                .times(1),
        );
        assert_transient(test.copy(0).await);
        // The delayed request aborts this transaction, long before its timeout.
        test.broker
            .inject(Fault::silence().on(ApiKey::EndTxn).times(1));
        let result = test.copy(0).await;
        assert!(matches!(result, Err(Unknown)), "{result:?}");
        test.copy(1).await.unwrap();
        test.assert_copied(&[1]).await;
    });
}

fn random_fault(random: &mut impl FnMut(u64) -> u64) -> Fault {
    let apis = [
        ApiKey::FindCoordinator,
        ApiKey::InitProducerId,
        ApiKey::AddPartitionsToTxn,
        ApiKey::AddOffsetsToTxn,
        ApiKey::Produce,
        ApiKey::TxnOffsetCommit,
        ApiKey::EndTxn,
    ];
    let api = apis[random(apis.len() as u64) as usize];
    let fault = match random(5) {
        0 => Fault::close(),
        1 => Fault::silence(),
        2 => Fault::error(ResponseError::RequestTimedOut),
        3 => Fault::error(ResponseError::UnknownServerError),
        _ => Fault::delay(Duration::from_millis(random(15_000))),
    };
    let fault = if random(2) == 0 {
        fault.after_applying()
    } else {
        fault
    };
    fault.on(api).times(1 + random(3) as u32)
}

#[test]
fn random_faults_copy_each_input_once_and_are_never_fatal() {
    for seed in 1..=10_u64 {
        in_both_versions(async |test| {
            let mut jitter = Jitter::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let mut random = |bound: u64| (jitter.next() >> 20) % bound;
            let mut next = 0;
            for _ in 0..12 {
                for _ in 0..random(4) {
                    test.broker.inject(random_fault(&mut random));
                }
                match test.copy(next).await {
                    Ok(()) => next += 1,
                    Err(Aborted(_)) => {}
                    Err(Unknown) => {
                        let committed = test.broker.committed("group", "in", 0);
                        next = committed.map_or(0, |committed| committed.offset as i32);
                    }
                    Err(error) => panic!("seed {seed}, level {}: {error}", test.level),
                }
                let idle = if random(8) == 0 { 12_000 } else { random(200) };
                sleep(Duration::from_millis(idle)).await;
            }
            test.broker.clear_faults();
            sleep(4 * TIMEOUT).await;
            test.assert_copied(&Vec::from_iter(0..next)).await;
        });
    }
}
