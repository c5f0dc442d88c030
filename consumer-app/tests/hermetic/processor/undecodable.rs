//! A record that cannot be decoded is given up at once, and is no evidence of an outage.

use consumer_app::processor::{Outage, RetryAfter};
use consumer_app::{Field, NotDecodable};

use super::*;
use crate::support::run;

pub(super) fn undecodable() -> ProducerRecord {
    ProducerRecord::new(vec![0xff_u8])
}

#[test]
fn undecodable_records_that_block_every_key_do_not_open_the_breaker() {
    for (keys, bad, total) in [(None, 10..13, 23), (Some(50), 100..300, 1200)] {
        run(async {
            let broker = with_dead_letters(broker(1));
            let records = (0..total).map(|offset| {
                let record = if bad.contains(&offset) {
                    undecodable()
                } else {
                    ProducerRecord::new("1")
                };
                match keys {
                    Some(keys) => record.key((offset % keys).to_string()),
                    None => record,
                }
            });
            broker.produce("t", 0, records).unwrap();
            let processor = processor(&broker).concurrency(64).circuit_breaker();
            let service = Service::start(
                processor.dead_letter_topic("dead"),
                async |record: Delivery| {
                    record.value_str()?;
                    sleep(SECOND / 200).await;
                    Ok(())
                },
            );
            until(|| committed(&broker, 0) == total).await;
            assert_eq!(letters(&broker), bad.end - bad.start);
            assert_eq!(service.journal.len() as i64, total - letters(&broker));
        });
    }
}

/// Whether an undecodable record gets a second call, if the first returns this error.
fn is_retried(error: impl Fn(&Delivery) -> BoxError + Send + Sync + 'static) -> bool {
    let calls = Counter::default();
    run(async {
        let (broker, calls) = (broker(1), calls.clone());
        broker.produce("t", 0, [undecodable()]).unwrap();
        let _service = Service::start(processor(&broker).skip_failed(), move |record| {
            calls.count_if(true);
            std::future::ready(if calls.get() == 1 {
                Err(error(&record))
            } else {
                Ok(())
            })
        });
        until(|| committed(&broker, 0) == 1).await;
    });
    calls.get() > 1
}

fn is_retried_inside(wrap: fn(NotDecodable) -> BoxError) -> bool {
    is_retried(move |record| wrap(record.value_str().unwrap_err()))
}

#[test]
fn a_decoding_error_is_permanent_inside_any_wrapper() {
    #[derive(Debug, thiserror::Error)]
    #[error(transparent)]
    struct Transparent(NotDecodable);

    assert!(!is_retried_inside(Into::into));
    assert!(!is_retried_inside(|error| anyhow::Error::new(error).into()));
    assert!(!is_retried_inside(|error| anyhow::Error::new(error)
        .context("order")
        .into()));
    assert!(!is_retried_inside(|error| Arc::new(error).into()));
    assert!(!is_retried_inside(|error| Transparent(error).into()));
}

#[test]
fn a_decoding_error_is_retried_if_the_handler_or_the_decoder_marks_it() {
    assert!(is_retried_inside(|error| Outage::new(error).into()));
    assert!(is_retried_inside(
        |error| RetryAfter::new(error, SECOND).into()
    ));
    assert!(is_retried(|record| {
        let decoder = |_| Err::<(), _>(Outage::new("the key service is down"));
        record.decode(Field::Value, decoder).unwrap_err().into()
    }));
}

#[test]
fn another_error_is_retried_although_the_handler_has_inspected_a_decoding_error() {
    assert!(is_retried_inside(|error| {
        assert!(std::error::Error::source(&error).is_some());
        error.source
    }));
}
