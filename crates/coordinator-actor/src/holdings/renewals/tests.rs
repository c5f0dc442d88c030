//! The cases in which a renewal would write an offset that the group must not have.

use super::*;

const OLD: Option<Uuid> = Some(Uuid::from_u128(1));
const NEW: Option<Uuid> = Some(Uuid::from_u128(2));

/// A partition that has started at offset 10, and has delivered nothing.
struct Quiet {
    name: TopicPartition,
    topic_id: Option<Uuid>,
}

impl OwnedPartition for Quiet {
    fn name(&self) -> &TopicPartition {
        &self.name
    }

    fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    fn has_position(&self) -> bool {
        true
    }

    fn has_delivered(&self) -> bool {
        false
    }

    fn group_offset(&self) -> Option<i64> {
        Some(10)
    }

    fn is_covered_by(&self, _: i64) -> bool {
        true
    }
}

struct Case {
    renewals: Renewals,
    partition: Quiet,
    now: Instant,
}

impl Case {
    /// A commit of `offset` was sent a minute ago.
    fn after_commit(topic_id: Option<Uuid>, offset: i64) -> Self {
        let (mut renewals, now, name) = (
            Renewals::default(),
            actor_kit::now(),
            TopicPartition::new("t", 0),
        );
        renewals.sent(&name, &BoundOffset::new(topic_id, offset.into()), now);
        Self {
            renewals,
            partition: Quiet { name, topic_id },
            now: now + 2 * GIVE_WAY,
        }
    }

    /// The offset that a commit repeats without a lookup.
    fn repeated(&mut self) -> Option<BoundOffset> {
        let mut offsets = BoundOffsets::new();
        self.renewals.add(
            &self.partition,
            Tenure::Member,
            &mut offsets,
            &mut Lookups::default(),
            self.now,
        );
        offsets.remove(&self.partition.name)
    }

    fn written_back(&mut self, topic_id: Option<Uuid>, offset: Option<i64>) -> Option<i64> {
        let found = GroupOffset {
            topic_id,
            next: offset.map(Into::into),
        };
        Some(
            self.renewals
                .looked_up(&self.partition, Tenure::Manual, found, self.now)?
                .next
                .offset,
        )
    }
}

#[test]
fn only_an_acknowledged_commit_is_repeated_and_counts_as_a_renewal() {
    assert_eq!(Case::after_commit(OLD, 20).repeated(), None);
    let mut case = Case::after_commit(OLD, 10);
    let repeated = case.repeated().unwrap();
    assert!(case.renewals.is_renewal(&case.partition.name, &repeated));
    assert!(
        !case
            .renewals
            .is_renewal(&case.partition.name, &BoundOffset::new(OLD, 9.into()))
    );
}

#[test]
fn the_offset_of_an_earlier_assignment_is_not_repeated() {
    let mut case = Case::after_commit(OLD, 10);
    case.renewals.forget(&case.partition.name);
    assert_eq!(case.repeated(), None);
}

#[test]
fn the_offset_of_a_deleted_topic_is_not_written_to_its_successor() {
    assert_eq!(
        Case::after_commit(OLD, 10).written_back(OLD, Some(10)),
        Some(10)
    );
    for looked_up in [OLD, NEW] {
        let mut case = Case::after_commit(OLD, 10);
        case.partition.topic_id = NEW;
        assert_eq!(case.written_back(looked_up, Some(10)), None);
    }
}

#[test]
fn an_expired_offset_is_restored_only_if_it_was_acknowledged_for_a_known_topic() {
    for (topic_id, sent, restored) in [(OLD, 10, Some(10)), (OLD, 20, None), (None, 10, None)] {
        assert_eq!(
            Case::after_commit(topic_id, sent).written_back(topic_id, None),
            restored
        );
    }
}
