//! A fatal error ends the processor, also if the transaction cannot be aborted.

use actor_kit::{Sweep, sweep};

use super::*;

/// Returns the error that ends the processor within the transaction timeout, and a little more.
async fn error_after(version: i16, faults: [Fault; 2]) -> String {
    let broker = versioned(version, 1, 10);
    let service = start(pipeline(member(&broker)), succeed);
    complete(&broker, 1, 10).await;
    for fault in faults {
        broker.inject(fault);
    }
    extend(&broker, 0, 10..20);
    let error = timeout(SECOND * 15, service.error()).await;
    assert_outputs(&broker, 1, 0..10);
    error.expect("the processor is still running").to_string()
}

sweep!(a_fatal_error_is_the_result_whatever_follows_it);
fn a_fatal_error_is_the_result_whatever_follows_it(sweep: &Sweep) {
    let later = [
        Fault::error(ResponseError::ConcurrentTransactions),
        Fault::error(ResponseError::CoordinatorNotAvailable),
        Fault::error(ResponseError::TransactionalIdAuthorizationFailed),
        Fault::delay(SECOND * 3600),
        Fault::close(),
    ];
    for version in VERSIONS {
        for first in [ApiKey::Produce, ApiKey::TxnOffsetCommit] {
            for step in [ApiKey::EndTxn, ApiKey::InitProducerId] {
                for (index, later) in sweep.one_of(later.iter().enumerate()) {
                    println!("version {version}, {first:?}, {step:?}, fault {index}");
                    let fatal = Fault::error(ResponseError::UnsupportedVersion).on(first);
                    let faults = [fatal.times(1), later.clone().on(step)];
                    let error = run(error_after(version, faults));
                    assert!(error.contains("UNSUPPORTED_VERSION"), "{error}");
                }
            }
        }
    }
}

#[test]
fn a_fatal_error_of_the_abort_itself_ends_the_processor() {
    run(async {
        let broker = versioned(2, 1, 10);
        let service = start(pipeline(member(&broker)), succeed);
        complete(&broker, 1, 10).await;
        for (api, code) in [
            (ApiKey::TxnOffsetCommit, ResponseError::IllegalGeneration),
            (ApiKey::EndTxn, ResponseError::UnsupportedVersion),
            (
                ApiKey::InitProducerId,
                ResponseError::ConcurrentTransactions,
            ),
        ] {
            broker.inject(Fault::error(code).on(api));
        }
        extend(&broker, 0, 10..20);
        let error = service.error().await.to_string();
        assert!(error.contains("UNSUPPORTED_VERSION"), "{error}");
    });
}

/// The responses are those of a restarted coordinator that writes some commit markers, and of its
/// successor, which aborts. In protocol version 1 they do not prove an abort.
#[test]
fn an_abort_whose_offsets_are_committed_ends_the_processor_and_names_the_inputs() {
    use ResponseError::{InvalidTxnState, ProducerFenced};
    for (version, is_applied, code) in [
        (1, false, InvalidTxnState),
        (1, true, InvalidTxnState),
        (2, false, InvalidTxnState),
        (2, true, InvalidTxnState),
        (2, false, ProducerFenced),
        (2, true, ProducerFenced),
    ] {
        run(async {
            let broker = versioned(version, 1, 10);
            let service = start(pipeline(member(&broker)), succeed);
            complete(&broker, 1, 10).await;
            let lost = match is_applied {
                true => Fault::silence().after_applying(),
                false => Fault::silence(),
            };
            let lost = broker.inject(lost.on(ApiKey::EndTxn).times(1));
            extend(&broker, 0, 10..13);
            until(|| broker.fault_hits(lost) > 0).await;
            let abort = Fault::error(code);
            let abort = broker.inject(abort.on(ApiKey::EndTxn).times(1));
            if is_applied && version == 2 {
                let error = timeout(SECOND * 60, service.error()).await;
                let error = error.expect("the processor is still running").to_string();
                assert!(error.contains("-0 at offsets 10 to 12"), "{error}");
            } else {
                until(|| broker.fault_hits(abort) > 0).await;
                complete(&broker, 1, 13).await;
                assert_eq!(service.stop().await.len(), 13);
            }
            assert_outputs(&broker, 1, 0..13);
        });
    }
}

#[test]
fn a_shutdown_that_does_not_outlast_the_abort_names_the_fatal_error() {
    run(async {
        let broker = versioned(2, 1, 10);
        let fatal =
            broker.inject(Fault::error(ResponseError::UnsupportedVersion).on(ApiKey::Produce));
        broker.inject(Fault::error(ResponseError::ConcurrentTransactions).on(ApiKey::EndTxn));
        let processor = pipeline(member(&broker)).drain_timeout(SECOND);
        let service = start(processor, succeed);
        until(|| broker.fault_hits(fatal) > 0).await;
        drop(service.stop);
        let error = service.task.await.unwrap().unwrap_err().to_string();
        assert!(error.contains("UNSUPPORTED_VERSION"), "{error}");
    });
}

#[test]
fn a_denied_input_topic_stops_the_processor_with_the_other_topics_committed() {
    for reset in [OffsetReset::Earliest, OffsetReset::Latest] {
        run(async {
            let broker = versioned(2, 1, 10);
            broker.create_topic("denied", 1).unwrap();
            let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
            broker.inject(denied.on(ApiKey::TxnOffsetCommit).partition("denied", 0));
            let builder = member(&broker).auto_offset_reset(reset);
            let service = start(builder.processor(["denied", "t"]).exactly_once(), succeed);
            let error = service.error().await.to_string();
            assert!(error.contains("grant Read on the topic denied"), "{error}");
            assert_eq!(committed(&broker, 0), 10, "{reset:?}");
            assert_outputs(
                &broker,
                1,
                0..10 * i64::from(reset == OffsetReset::Earliest),
            );
        });
    }
}
