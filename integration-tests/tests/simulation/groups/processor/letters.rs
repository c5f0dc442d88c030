//! The dead letters of a run: which must exist at its end, and their redrive.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use consumer_app::processor::{BoxError, DeadLetter, DeadLetterSink, Delivery, Permanent};
use consumer_app::{ConsumerBuilder, OffsetReset, TopicPartition};
use test_broker::TestBroker;
use tokio::time::{sleep, timeout};

use super::controls::Controls;
use super::handler::row;
use super::member::Member;
use super::{DEAD_LETTERS, Group, Plan, TOPICS, millis, workload};
use crate::checker::processor::ProcessorChecker;
use crate::groups::member::connected;
use crate::groups::{LIMIT, lock};
use crate::network::Dial;

pub(super) const LETTER_PARTITIONS: i32 = 3;

/// The original header, and the seven that a letter adds.
const LETTER_HEADERS: usize = 8;

/// The number of letters by original log and offset.
type Letters = BTreeMap<(usize, i64), u32>;

/// A `DeadLetterSink`. It does not hold its member, whose handle would then keep the processor alive.
pub(super) struct Table {
    member: String,
    controls: Controls,
    checker: Arc<Mutex<ProcessorChecker>>,
}

impl Table {
    pub(super) fn of(member: &Member) -> Self {
        Self {
            member: member.name.clone(),
            controls: member.plan.controls,
            checker: Arc::clone(&member.checker),
        }
    }
}

impl DeadLetterSink for Table {
    async fn write(&self, letter: DeadLetter) -> Result<(), BoxError> {
        sleep(millis(0..40)).await;
        let (row, mut checker) = (row(&letter.record, self.controls), lock(&self.checker));
        let is_requested = letter.failure.to_string().contains("processor's handle");
        if !is_requested {
            checker.given_up(&self.member, row, letter.failure.is_permanent());
        }
        // The checker has judged the others, which are not certain to exist.
        if is_requested || self.controls.is_poison(row.offset) {
            *checker.table.entry((row.log, row.offset)).or_default() += 1;
        }
        Ok(())
    }
}

/// Exactly the poison records and those that the operator named are dead letters: once each where no record may be repeated.
pub(super) async fn verify(group: &Group, broker: &TestBroker, plan: Plan) -> turmoil::Result {
    let letters = match plan.controls.has_table {
        true => std::mem::take(&mut group.checker().table),
        false => read(group, broker, Some(plan.controls)).await?,
    };
    compare(group, plan.controls, letters.clone())?;
    if plan.controls.redrives {
        redrive(group, broker, letters).await?;
    }
    Ok(())
}

fn compare(group: &Group, controls: Controls, mut letters: Letters) -> turmoil::Result {
    let checker = group.checker();
    for (id, log) in checker.logs().iter().enumerate() {
        for offset in 0..log.end() {
            let (marks, is_poison) = (checker.marks((id, offset)), controls.is_poison(offset));
            let is_owed = is_poison && !log.was_excused(offset) && marks.requests == 0;
            let may_repeat = !group.setup.is_graceful || log.is_disturbed() || marks.may_repeat();
            let most = match u32::from(is_poison) + marks.letter_requests {
                1.. if may_repeat => u32::MAX,
                letters => letters,
            };
            let count = letters.remove(&(id, offset)).unwrap_or(0);
            if !(marks.written_requests + u32::from(is_owed)..=most).contains(&count) {
                return Err(format!("offset {offset} of {log} has {count} dead letters").into());
            }
        }
    }
    if !letters.is_empty() {
        return Err(format!("unexpected dead letters: {letters:?}").into());
    }
    Ok(())
}

/// A consumer on the director's host.
fn auditor(group: &Group) -> ConsumerBuilder {
    connected(group, 0, "auditor")
        .group_id("auditors")
        .auto_offset_reset(OffsetReset::Earliest)
        .connector(Arc::new(Dial {
            client: "director".into(),
            cuts: group.cuts.clone(),
        }))
}

/// Reads all letters. With `controls`, each must be in the topic of its route.
async fn read(
    group: &Group,
    broker: &TestBroker,
    controls: Option<Controls>,
) -> turmoil::Result<Letters> {
    let mut remaining = BTreeMap::new();
    for topic in DEAD_LETTERS {
        for partition in 0..LETTER_PARTITIONS {
            let end = broker.offsets(topic, partition)?.high_watermark;
            remaining.insert(TopicPartition::new(topic, partition), end);
        }
    }
    let builder = auditor(group).set("enable.auto.commit", "false");
    let mut consumer = builder.group_id("none").spawn_local()?;
    consumer.assign(remaining.keys().cloned()).await?;
    let mut letters = Letters::new();
    while !remaining.is_empty() {
        for record in &consumer.poll(Duration::from_millis(100)).await? {
            let offset = workload::number(record.headers(), "__dlq.errors.offset");
            let origin = workload::number(record.headers(), workload::LOG_HEADER).zip(offset);
            let origin: (usize, i64) = origin.ok_or("a dead letter lacks its origin")?;
            *letters.entry(origin).or_default() += 1;
            let mut checker = group.checker();
            let is_second = checker.logs()[origin.0].partition.topic() == TOPICS[1].0;
            let route = controls.map(|controls| controls.route_of(is_second.into()));
            let is_misplaced = route.is_some_and(|route| record.topic() != DEAD_LETTERS[route]);
            let headers = record.headers().into_iter().count();
            if is_misplaced || headers != LETTER_HEADERS {
                let topic = record.topic();
                return Err(format!("{origin:?} is in {topic}, with {headers} headers").into());
            }
            (checker.journal).reach_if(route == Some(1), "a route's own dead-letter topic");
        }
        remaining.retain(|partition, end| consumer.position(partition) < Some(*end));
    }
    Ok(letters)
}

/// The first redrive must deliver each letter once, and write those that fail to a topic that it reads. The second must deliver
/// exactly these.
async fn redrive(group: &Group, broker: &TestBroker, mut letters: Letters) -> turmoil::Result {
    let fails: fn(i64) -> bool = |offset| offset % 3 == 1;
    let mut failed = letters.clone();
    failed.retain(|(_, offset), _| fails(*offset));
    for (expected, fails) in [(&letters, fails), (&failed, |_| false)] {
        let delivered = redrive_once(group, fails).await?;
        if delivered != *expected {
            return Err(format!("a redrive delivered {delivered:?}, not {expected:?}").into());
        }
    }
    (group.checker().journal).reach_if(!failed.is_empty(), "a letter that failed its redrive");
    for (origin, count) in failed {
        *letters.entry(origin).or_default() += count;
    }
    if read(group, broker, None).await? != letters {
        return Err("the redrives have not added exactly the letters that failed".into());
    }
    Ok(())
}

async fn redrive_once(group: &Group, fails: fn(i64) -> bool) -> turmoil::Result<Letters> {
    let delivered = Arc::<Mutex<Letters>>::default();
    let (letters, checker) = (Arc::clone(&delivered), Arc::clone(&group.checker));
    let handler = move |record: Delivery| {
        let log: usize = workload::number(record.headers(), workload::LOG_HEADER).expect("a log");
        let (checker, offset) = (lock(&checker), record.offset());
        assert_eq!(*record.topic_partition(), checker.logs()[log].partition);
        *lock(&letters).entry((log, offset)).or_default() += 1;
        async move {
            sleep(millis(0..40)).await;
            match fails(offset) {
                true => Err(Permanent::new("still poison")),
                false => Ok(()),
            }
        }
    };
    let processor = auditor(group)
        .processor_matching("dead.*")
        .local()
        .redrive()
        .dead_letter_topic(DEAD_LETTERS[0]);
    let ended = timeout(LIMIT, processor.run(handler)).await;
    ended.or(Err("the redrive has not returned"))??;
    Ok(std::mem::take(&mut *lock(&delivered)))
}
