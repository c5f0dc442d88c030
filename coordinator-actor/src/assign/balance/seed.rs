//! Builds the initial sticky assignment greedily. If all subscriptions are equal and racks do not matter, the result is
//! balanced and moves few partitions. Otherwise it is the starting point for the optimization in `improve`.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Flow;

/// Lets members keep their partitions up to a fair share, and assigns the rest to the least loaded members.
pub(super) fn seed(flow: &mut Flow<'_>) {
    keep(flow);
    fill(flow);
}

/// Lets each member keep its previous partitions, up to the partition count divided by the member count. If that
/// division leaves a remainder, the members that owned the most partitions keep one more each, so that fewer partitions
/// move.
fn keep(flow: &mut Flow<'_>) {
    let mut owned: Vec<Vec<(usize, usize)>> = vec![Vec::new(); flow.loads.len()];
    for (place, class) in flow.classes.iter().enumerate() {
        for &(index, owner) in &class.partitions {
            if let Some(rank) = owner.filter(|rank| !flow.is_far(place, *rank)) {
                owned[rank].push((index, place));
            }
        }
    }
    let partitions: usize = flow
        .classes
        .iter()
        .map(|class| class.partitions.len())
        .sum();
    let mut subscribed = vec![false; flow.loads.len()];
    for rank in flow.classes.iter().flat_map(|class| class.subscribers) {
        subscribed[*rank] = true;
    }
    let members = subscribed
        .iter()
        .filter(|subscribed| **subscribed)
        .count()
        .max(1);
    let share = partitions / members;
    let mut larger = partitions % members;

    let mut order: Vec<usize> = (0..owned.len()).collect();
    order.sort_by_key(|rank| Reverse(owned[*rank].len()));
    for rank in order {
        let owned = &mut owned[rank];
        let mut kept = share.min(owned.len());
        if larger > 0 && owned.len() > share {
            larger -= 1;
            kept += 1;
        }
        // A member that must give up partitions keeps those with the lowest partition numbers, whatever their topic.
        // The kept partitions are thus spread over its topics.
        owned.sort_unstable();
        for &(_, class) in owned.iter().take(kept) {
            flow.assign(class, rank);
        }
    }
}

fn fill(flow: &mut Flow<'_>) {
    let mut order: Vec<usize> = (0..flow.classes.len()).collect();
    // Partitions whose topics have few subscribers are assigned first, because partitions with many subscribers can
    // still find lightly loaded members afterwards.
    order.sort_by_key(|class| flow.classes[*class].subscribers.len());
    for class in order {
        let free = flow.classes[class].free();
        if free == 0 {
            continue;
        }
        let price = |flow: &Flow<'_>, rank: usize| {
            let moves = flow.classes[class]
                .share(rank)
                .is_none_or(|share| share.count >= share.owned);
            Reverse((flow.loads[rank], flow.is_far(class, rank), moves, rank))
        };
        let subscribers = flow.classes[class].subscribers;
        let mut cheapest: BinaryHeap<_> =
            subscribers.iter().map(|rank| price(flow, *rank)).collect();
        for _ in 0..free {
            let Some(mut first) = cheapest.peek_mut() else {
                break;
            };
            let rank = first.0.3;
            flow.assign(class, rank);
            *first = price(flow, rank);
        }
    }
}
