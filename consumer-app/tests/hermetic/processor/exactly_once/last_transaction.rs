//! An operator can give up the record that keeps the last transaction before a revocation from
//! committing.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{DeadLetter, DeadLetterSink, Output};

use super::*;
use crate::processor::pipeline::start_with;
use crate::support::tp;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Skip,
    LetterInTopic,
    LetterInSink,
}

struct SlowSink;

impl DeadLetterSink for SlowSink {
    async fn write(&self, _: DeadLetter) -> Handled {
        sleep(SECOND * 10).await;
        Ok(())
    }
}

/// In both partitions, offset 3 has an unavailable output, and the call for offset 5 hangs until
/// the drain cancels it.
fn serve(builder: ConsumerBuilder, remedy: Remedy) -> Service {
    let processor = pipeline(builder).drain_timeout(SECOND);
    let processor = match remedy {
        Remedy::LetterInSink => processor.dead_letter_sink(SlowSink),
        Remedy::Skip | Remedy::LetterInTopic => processor.dead_letter_topic("dead"),
    };
    start_with(processor, async |record| {
        hang_if(record.offset() == 5).await?;
        let topic = if record.offset() == 3 { "audit" } else { "out" };
        Ok(vec![Output::to(topic).value("v")])
    })
}

async fn give_up(service: &Service, remedy: Remedy, partition: i32, offset: i64) {
    let (handle, partition) = (&service.handle, tp(partition));
    let result = match remedy {
        Remedy::Skip => handle.skip(&partition, offset).await,
        _ => handle.dead_letter(&partition, offset).await,
    };
    assert_eq!(result, Ok(()), "{remedy:?} of {partition} at {offset}");
}

sweep!(
    long,
    records_can_be_given_up_while_the_last_transaction_is_failing
);
fn records_can_be_given_up_while_the_last_transaction_is_failing(sweep: &Sweep) {
    for remedy in [Remedy::Skip, Remedy::LetterInTopic, Remedy::LetterInSink] {
        for (key, value) in sweep.one_of(PROTOCOLS) {
            run(async {
                let broker = versioned(2, 2, 7);
                broker.create_topic("audit", 1).unwrap();
                broker.remove_leader("audit", 0).unwrap();
                let first = serve(member(&broker).set(key, value), remedy);
                until(|| first.journal.len() == 12).await;
                let second = serve(member(&broker).set(key, value), remedy);
                sleep(SECOND * 20).await;
                for (offset, partition) in [(5, 0), (5, 1), (3, 0), (3, 1)] {
                    give_up(&first, remedy, partition, offset).await;
                }
                sleep(SECOND * 6).await;
                assert_eq!((committed(&broker, 0), committed(&broker, 1)), (7, 7));
                let in_topic = if remedy == Remedy::LetterInTopic {
                    4
                } else {
                    0
                };
                let counts = ["out", "dead"].map(|topic| broker.records(topic).unwrap().len());
                assert_eq!(counts, [10, in_topic]);
                assert_eq!(second.stop().await.len(), 0);
            });
        }
    }
}
