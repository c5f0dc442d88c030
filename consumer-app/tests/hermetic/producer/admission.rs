//! Invalid records, the memory, flushes and the close.

use futures_util::FutureExt;

use super::*;

#[test]
fn a_bad_record_fails_clearly_and_costs_no_other() {
    use SendErrorKind::{Invalid, TooLarge, Unauthorized, UnknownTopic};
    run(async {
        let broker = broker(1);
        broker.deny_topic("denied");
        let producer = start(
            &broker,
            &[
                ("allow.auto.create.topics", "false"),
                ("delivery.timeout.ms", "3000"),
            ],
        );
        let cases = [
            (sized(-1, 17 << 20), TooLarge, "max.request.size"),
            (sized(-1, 2 << 20), TooLarge, "max.message.bytes"),
            (Output::to("a\nb"), Invalid, r"a\nb was not written"),
            (numbered(-1).partition(-2), Invalid, "negative"),
            (numbered(-1).partition(i32::MAX), Invalid, "no partition"),
            (numbered(-1).timestamp(-5), Invalid, "timestamp"),
            (Output::to("missing"), UnknownTopic, "create the topic"),
            (Output::to("denied"), Unauthorized, "grant Write"),
        ];
        for (number, (output, kind, text)) in (0..).zip(cases) {
            let (bad, good) =
                tokio::join!(biased; producer.send(output), producer.send(numbered(number)));
            assert!(
                bad.as_ref()
                    .is_err_and(|error| error.to_string().contains(text)),
                "{bad:?}"
            );
            assert_eq!(
                (failure(bad), good.unwrap().offset),
                ((kind, Outcome::NotWritten), Some(number.into()))
            );
        }
        producer.close(SECOND).await.unwrap();
        let error = producer.try_enqueue(numbered(9)).unwrap_err();
        assert_eq!(
            (error.kind(), error.into_output()),
            (SendErrorKind::Closed, Some(numbered(9)))
        );
    });
}

#[test]
fn senders_wait_for_memory_in_order_and_no_longer_than_max_block() {
    run(async {
        let broker = broker(1);
        let producer = start(
            &broker,
            &[("buffer.memory", "1048576"), ("max.block.ms", "2000")],
        );
        assert_eq!(
            failure(producer.try_enqueue(sized(-1, 1_100_000))).0,
            SendErrorKind::TooLarge
        );
        producer.send(numbered(9)).await.unwrap();
        broker.inject(next_write(Fault::delay(3 * SECOND)));
        let (_first, began) = (enqueue(&producer, sized(0, 400_000)), Instant::now());
        assert_eq!(
            failure(producer.enqueue(sized(-1, 400_000)).await).0,
            SendErrorKind::Full
        );
        assert_eq!(began.elapsed(), 2 * SECOND);
        assert!(
            producer
                .enqueue(sized(-1, 400_000))
                .now_or_never()
                .is_none()
        );
        // The small record would fit at once.
        join_all([sized(1, 400_000), numbered(2)].map(|output| producer.send(output))).await;
        assert_eq!(numbers(&broker), [9, 0, 1, 2]);
    });
}

#[test]
fn a_flush_reports_each_failure_once_per_clone_unless_a_receipt_has() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        let (clone, bad) = (producer.clone(), || {
            enqueue(&producer, numbered(0).partition(7))
        });
        let [awaited, _dropped, _kept] = [bad(), bad(), bad()];
        awaited.await.unwrap_err();
        drop(producer.flush());
        let flush = producer.flush();
        drop(bad());
        assert_eq!(flush.await.unwrap_err().not_written, 2);
        assert_eq!(producer.flush().await.unwrap_err().not_written, 1);
        producer.flush().await.unwrap();
        assert_eq!(clone.flush().await.unwrap_err().not_written, 3);
        producer.clone().flush().await.unwrap();
    });
}

#[test]
fn only_a_transmitted_record_is_unknown_after_a_close() {
    run(async {
        let broker = three_brokers();
        let producer = start(&broker, &[]);
        producer.send(numbered(0)).await.unwrap();
        [1, 3]
            .into_iter()
            .for_each(|node| broker.freeze_node(node).unwrap());
        let [connected, connecting] =
            [0, 2].map(|partition| enqueue(&producer, numbered(1).partition(partition)));
        let error = producer.close(SECOND).await.unwrap_err();
        assert_eq!((error.not_written, error.unknown), (1, 1));
        assert_eq!(
            failure(connected.await),
            (SendErrorKind::Closed, Outcome::Unknown)
        );
        assert_eq!(
            failure(connecting.await),
            (SendErrorKind::Closed, Outcome::NotWritten)
        );
    });
}

#[test]
fn a_full_batch_a_flush_or_a_lack_of_memory_ends_the_linger() {
    run(async {
        let broker = broker(1);
        let (producer, began) = (
            start(
                &broker,
                &[
                    ("linger.ms", "9000"),
                    ("batch.size", "1000"),
                    ("buffer.memory", "1048576"),
                ],
            ),
            Instant::now(),
        );
        producer.send(numbered(0)).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 9);
        for (number, size) in [(1, None), (2, Some(1_000)), (3, Some(1_046_000))] {
            let receipt = enqueue(&producer, numbered(number));
            sleep(SECOND).await;
            match size {
                Some(size) => assert!(producer.send(sized(-1, size)).await.is_ok()),
                None => producer.flush().await.unwrap(),
            }
            receipt.await.unwrap();
            assert_eq!(began.elapsed().as_secs(), 9 + number as u64);
        }
    });
}

/// librdkafka #2677.
#[test]
fn a_slow_brokers_records_leave_memory_for_the_others() {
    run(async {
        let broker = three_brokers();
        let (producer, began) = (
            start(&broker, &[("buffer.memory", "1048576")]),
            Instant::now(),
        );
        producer.send(numbered(0)).await.unwrap();
        broker.freeze_node(3).unwrap();
        let held = (0..)
            .take_while(|_| producer.try_enqueue(sized(0, 10_000).partition(2)).is_ok())
            .count();
        assert!((40..53).contains(&held), "{held}");
        join_all((1..200).map(|number| producer.send(sized(number, 10_000)))).await;
        assert_eq!(
            (numbers(&broker).len(), began.elapsed().as_secs()),
            (200, 0)
        );
    });
}
