//! A pipeline from `t` to `out` whose outputs name their input, for the tests of `run_transform`.

use consumer_app::processor::Output;

use super::*;

/// The keys of each input partition.
pub(super) const KEYS: i64 = 7;

/// Two nodes, with `count` records in each partition of `t`, and the topics `out` and `dead`.
pub(super) fn cluster(builder: test_broker::Builder, partitions: i32, count: i64) -> TestBroker {
    let builder = builder.nodes(2).topic("t", partitions).topic("out", 3);
    let broker = with_dead_letters(builder.start_in_memory().unwrap());
    (0..partitions).for_each(|partition| extend(&broker, partition, 0..count));
    broker
}

pub(super) fn extend(broker: &TestBroker, partition: i32, offsets: std::ops::Range<i64>) {
    if !offsets.is_empty() {
        append(broker, partition, offsets.map(|offset| offset % KEYS), 1);
    }
}

/// One, two or no outputs, as pairs of key and value.
fn outputs_of(partition: i32, offset: i64) -> impl Iterator<Item = (String, String)> {
    (0..(offset + 1) % 3).map(move |index| {
        (
            format!("{partition}/{}", offset % KEYS),
            format!("{offset}.{index}"),
        )
    })
}

pub(super) fn outputs(record: &Delivery) -> Vec<Output> {
    let pairs = outputs_of(record.partition(), record.offset());
    pairs
        .map(|(key, value)| Output::to("out").key(key).value(value))
        .collect()
}

/// Runs `handler`, and then returns the record's [`outputs`].
pub(super) fn start<F: Future<Output = Handled> + Send + 'static>(
    processor: Processor,
    handler: impl Fn(Delivery) -> F + Send + Sync + 'static,
) -> Service {
    start_with(processor, move |record| {
        let call = handler(record.clone());
        async move { call.await.map(|()| outputs(&record)) }
    })
}

pub(super) fn start_with<F: Future<Output = Result<Vec<Output>, BoxError>> + Send + 'static>(
    processor: Processor,
    handler: impl Fn(Delivery) -> F + Send + Sync + 'static,
) -> Service {
    transforming(processor, boxed(handler))
}

fn transforming(processor: Processor, handler: BoxedHandler<Vec<Output>>) -> Service {
    let (stop, stopped) = oneshot::channel();
    let (handle, journal) = (processor.handle(), Journal::default());
    let entries = journal.clone();
    let task = spawn_local(
        processor
            .local()
            .shutdown_on(stopped)
            .run_transform(move |record| {
                let (call, entries) = (handler(record.clone()), entries.clone());
                async move { call.await.inspect(|_| entries.add(&record)) }
            }),
    );
    Service {
        journal,
        handle,
        stop,
        task,
    }
}

/// What a `read_committed` consumer receives, sorted by key only.
pub(super) fn visible(broker: &TestBroker) -> Vec<(String, String)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let records = broker.records("out").unwrap();
    let mut pairs: Vec<_> = records
        .iter()
        .map(|record| (text(record.key().unwrap()), text(record.value().unwrap())))
        .collect();
    pairs.sort_by(|one, other| one.0.cmp(&other.0));
    pairs
}

/// Each of these inputs has its outputs once and in key order, and no other input has any.
#[track_caller]
pub(super) fn assert_outputs(
    broker: &TestBroker,
    partitions: i32,
    offsets: impl Iterator<Item = i64> + Clone,
) {
    let inputs = (0..partitions)
        .flat_map(|partition| offsets.clone().map(move |offset| (partition, offset)));
    let mut expected: Vec<_> = inputs
        .flat_map(|(partition, offset)| outputs_of(partition, offset))
        .collect();
    expected.sort_by(|one, other| one.0.cmp(&other.0));
    let actual = visible(broker);
    assert_eq!(actual.len(), expected.len());
    assert_eq!(actual, expected);
}

/// Waits for the commit of `count` records in each partition, and then checks the outputs.
#[track_caller]
pub(super) fn complete(
    broker: &TestBroker,
    partitions: i32,
    count: i64,
) -> impl Future<Output = ()> {
    let done =
        until(move || (0..partitions).all(|partition| committed(broker, partition) == count));
    async move {
        done.await;
        // A dead member's transaction times out, and a duplicate may still be in transit.
        sleep(SECOND * 15).await;
        assert_outputs(broker, partitions, 0..count);
        assert!(
            broker
                .transactions()
                .iter()
                .all(|found| !found.state.is_open())
        );
    }
}
