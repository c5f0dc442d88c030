//! librdkafka's producer, through the crate's `ThreadedProducer`, on which its `FutureProducer` is
//! built.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use anyhow::{Result, bail};
use contract::write::{Input, Style};
use contract::{Arguments, Meter};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DeliveryResult, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};

/// The wait for room in the producer's queue.
const BACKOFF: Duration = Duration::from_millis(5);

/// Signals after every `step` delivery reports. The crate's `flush` would add up to 100 ms.
struct Reports {
    count: AtomicU64,
    step: u64,
    signal: Sender<()>,
}

impl ClientContext for Reports {}

impl ProducerContext for Reports {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {
        if (self.count.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(self.step) {
            // The receiver is gone only after an error.
            let _ = self.signal.send(());
        }
    }
}

/// Enqueues a record, and waits while the queue is full.
#[expect(
    clippy::disallowed_methods,
    reason = "this program has no runtime to block"
)]
pub(crate) fn enqueue(
    producer: &ThreadedProducer<impl ProducerContext<DeliveryOpaque = ()>>,
    topic: &str,
    (key, value): (&[u8], &[u8]),
) -> Result<()> {
    while let Err((error, _)) = producer.send(BaseRecord::to(topic).key(key).payload(value)) {
        match error {
            KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) => {
                std::thread::sleep(BACKOFF)
            }
            error => return Err(error.into()),
        }
    }
    Ok(())
}

pub(crate) fn run(arguments: &Arguments, style: Style) -> Result<()> {
    let (step, linger) = match style {
        Style::Enqueue => (arguments.records, "5"),
        Style::Single => (1, "0"),
        Style::Concurrent => bail!("this peer has no concurrent sends"),
    };
    let (signal, reported) = channel();
    let producer: ThreadedProducer<_> = ClientConfig::new()
        .set("bootstrap.servers", &arguments.bootstrap_server)
        .set("enable.idempotence", "true")
        .set("compression.type", &arguments.writing.codec)
        .set("linger.ms", linger)
        .create_with_context(Reports {
            count: AtomicU64::new(0),
            step,
            signal,
        })?;
    let input = Input::read(arguments)?;
    for _ in 0..arguments.passes {
        let (meter, mut tally) = (Meter::begin(arguments)?, input.tally());
        for (key, value) in input.records() {
            let stop = (style == Style::Single).then(|| tally.stopwatch());
            enqueue(&producer, &arguments.topic, (key, value))?;
            if let Some(stop) = stop {
                reported.recv()?;
                stop();
            }
        }
        if style == Style::Enqueue {
            reported.recv()?;
        }
        meter.end(&crate::client(), &tally)?;
    }
    Ok(())
}
