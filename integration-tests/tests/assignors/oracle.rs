//! Assigns 2,000 random groups with our assignors and with Java's, and compares the results.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use coordinator_actor::assign::{
    Assignment, Assignor, CooperativeSticky, Member, Range, RoundRobin, Sticky, Subscription,
};
use integration_tests::kafka::{Assigned as JavaAssigned, JavaAssignors, Result};
use record_batch::TopicPartition;

use crate::assignors::cases::Case;
use crate::assignors::quality::{self, Assigned, Cost};

const CASES: u64 = 2_000;

static JAVA: LazyLock<JavaAssignors> =
    LazyLock::new(|| JavaAssignors::start().expect("the Java helper starts"));

/// A case with our assignment and Java's, which may be an exception.
type Compared = (Case, Assigned, Result<Assigned, String>);

fn both(assignor: &dyn Assignor) -> Result<Vec<Compared>> {
    let cases: Vec<Case> = (0..CASES).map(Case::random).collect();
    let groups: Vec<_> = cases.iter().map(|case| case.group(assignor)).collect();
    let for_java: Vec<_> = cases
        .iter()
        .zip(&groups)
        .map(|(case, group)| case.for_java(group))
        .collect();
    let of_java = JAVA.assign(assignor.name(), &for_java)?;
    assert_eq!(
        of_java.len(),
        cases.len(),
        "Java returns a result for each case"
    );

    let mut all = Vec::new();
    for (((case, group), sent), java) in cases.into_iter().zip(groups).zip(for_java).zip(of_java) {
        let ours: Assigned = group
            .iter()
            .map(|member| member.id.clone())
            .zip(assignor.assign(&case.metadata(), &group))
            .collect();
        let theirs = java.map(|java| {
            for (id, java) in &java {
                check_subscription(&case, &group, id, &sent.members[id].subscription, java);
            }
            assert_eq!(java.len(), ours.len(), "all members: {case:?}");
            decoded(java)
        });
        all.push((case, ours, theirs));
    }
    Ok(all)
}

/// Asserts that a subscription survives Java's decoding and encoding, and our decoding.
fn check_subscription(case: &Case, group: &[Member], id: &str, sent: &[u8], java: &JavaAssigned) {
    assert_eq!(
        java.subscription, sent,
        "Java encodes the subscription of {id} differently: {case:?}"
    );
    let joined = group.iter().find(|member| member.id == id);
    let mut joined = joined
        .expect("Java assigns only to members")
        .subscription
        .clone();
    // The encoding sorts topics and partitions.
    joined.topics.sort();
    joined.owned_partitions.sort();
    let read = Subscription::decode(&Bytes::copy_from_slice(sent));
    assert_eq!(read, Ok(joined), "the subscription of {id}: {case:?}");
}

fn decoded(java: BTreeMap<String, JavaAssigned>) -> Assigned {
    let decode = |(id, java): (String, JavaAssigned)| {
        let assignment = Assignment::decode(&Bytes::from(java.assignment));
        let mut partitions = assignment.expect("Java's assignment is valid").partitions;
        partitions.sort();
        (id, partitions)
    };
    java.into_iter().map(decode).collect()
}

fn assert_same_as_java(assignor: &dyn Assignor) -> Result<()> {
    for (case, ours, theirs) in both(assignor)? {
        assert_eq!(
            Ok(&ours),
            theirs.as_ref(),
            "ours and Java's differ: {case:?}"
        );
        quality::check_complete(&case, &ours);
    }
    Ok(())
}

#[test]
fn range_assigns_as_java_does() -> Result<()> {
    assert_same_as_java(&Range)
}

#[test]
fn roundrobin_assigns_as_java_does() -> Result<()> {
    assert_same_as_java(&RoundRobin)
}

/// Counts how our assignments compare with Java's, for the test's output.
#[derive(Debug, Default)]
struct Tally {
    equal: usize,
    more_even: usize,
    more_rack_local: usize,
    stickier: usize,
    /// Cases in which Java throws, or assigns a missing or unsubscribed partition.
    java_fails: usize,
    /// Cases in which Java still withholds partitions that are moving.
    java_unsettled: usize,
}

impl Tally {
    /// Asserts that Java assigned most of the groups, since the comparison would otherwise prove
    /// little.
    fn check_enough(&self) {
        let compared = self.equal + self.more_even + self.more_rack_local + self.stickier;
        assert!(compared > 1_700, "too few groups compared: {self:?}");
    }

    fn count(&mut self, case: &Case, ours: &Assigned, theirs: &Result<Assigned, String>) {
        let Some(theirs) = theirs
            .as_ref()
            .ok()
            .filter(|theirs| quality::is_possible(case, theirs))
        else {
            assert!(
                case.is_inconsistent(),
                "Java fails on a consistent group: {theirs:?} {case:?}"
            );
            self.java_fails += 1;
            return;
        };
        let number = |assigned: &Assigned| assigned.values().map(Vec::len).sum::<usize>();
        if number(theirs) < number(ours) {
            self.java_unsettled += 1;
            return;
        }
        let (ours, theirs) = (Cost::of(case, ours), Cost::of(case, theirs));
        assert!(
            ours <= theirs,
            "ours {ours:?} is worse than Java's {theirs:?}: {case:?}"
        );
        if ours.unbalanced < theirs.unbalanced {
            self.more_even += 1;
        } else if ours.off_rack < theirs.off_rack {
            self.more_rack_local += 1;
        } else if ours.moved < theirs.moved {
            self.stickier += 1;
        } else {
            self.equal += 1;
        }
    }
}

#[test]
fn sticky_is_no_worse_than_java_in_balance_rack_locality_and_stickiness() -> Result<()> {
    let mut tally = Tally::default();
    for (case, ours, theirs) in both(&Sticky)? {
        quality::check_complete(&case, &ours);
        quality::check_balanced(&case, &ours);
        tally.count(&case, &ours, &theirs);
    }
    tally.check_enough();
    assert_eq!(
        tally.java_unsettled, 0,
        "an eager assignor withholds nothing"
    );
    println!("sticky against Java's, of {CASES} groups: {tally:?}");
    Ok(())
}

#[test]
fn cooperative_sticky_withholds_partitions_that_another_member_owns() -> Result<()> {
    let mut withheld = 0;
    for (case, ours, _) in both(&CooperativeSticky)? {
        let owners = quality::owners(&case);
        let whole: Assigned = {
            // The eager assignor yields the complete assignment for the same claims.
            let group = case.group(&Sticky);
            let assigned = Sticky.assign(&case.metadata(), &group);
            group
                .iter()
                .map(|member| member.id.clone())
                .zip(assigned)
                .collect()
        };
        for (member, partitions) in whole {
            let may_have = |partition: &TopicPartition| match owners.get(partition) {
                Some(owner) => *owner == Some(member.as_str()),
                None => true,
            };
            let (now, later): (Vec<_>, Vec<_>) = partitions.into_iter().partition(may_have);
            withheld += later.len();
            assert_eq!(
                ours[&member], now,
                "the first assignment of {member}: {case:?}"
            );
        }
    }
    assert!(withheld > 0, "no case in which a partition moves");
    println!("cooperative-sticky, of {CASES} groups: {withheld} partitions withheld");
    Ok(())
}

/// A cooperative assignment is complete only after the second rebalance, so the test compares the
/// results of that one.
#[test]
fn cooperative_sticky_is_no_worse_than_java_after_two_rebalances() -> Result<()> {
    let first = both(&CooperativeSticky)?;
    let settle = |case: &Case, assigned: &Assigned| {
        let mut next = case.clone();
        for member in &mut next.members {
            member.owned.clone_from(&assigned[&member.id]);
            member.generation = 1_000;
        }
        next
    };
    let mut tally = Tally::default();
    let ours: Vec<Case> = first
        .iter()
        .map(|(case, ours, _)| settle(case, ours))
        .collect();
    let theirs: Vec<Case> = first
        .iter()
        .map(|(case, _, theirs)| match theirs {
            Ok(theirs) => settle(case, theirs),
            // Java will fail on this case again.
            Err(_) => case.clone(),
        })
        .collect();
    let groups = |cases: &[Case]| -> Vec<_> {
        let group = |case: &Case| case.for_java(&case.group(&CooperativeSticky));
        cases.iter().map(group).collect()
    };
    let java = JAVA.assign(CooperativeSticky.name(), &groups(&theirs))?;
    for (((case, _, _), ours), java) in first.iter().zip(&ours).zip(java) {
        let group = ours.group(&CooperativeSticky);
        let assigned = CooperativeSticky.assign(&ours.metadata(), &group);
        let assigned: Assigned = group
            .iter()
            .map(|member| member.id.clone())
            .zip(assigned)
            .collect();
        quality::check_complete(case, &assigned);
        quality::check_balanced(case, &assigned);
        for member in &ours.members {
            let revoked = member
                .owned
                .iter()
                .find(|one| !assigned[&member.id].contains(one));
            assert_eq!(
                revoked, None,
                "a third rebalance for {}: {case:?}",
                member.id
            );
        }
        let theirs = java.map(decoded);
        tally.count(case, &assigned, &theirs);
    }
    tally.check_enough();
    println!(
        "cooperative-sticky against Java's after two rebalances, of {CASES} groups: {tally:?}"
    );
    Ok(())
}
