//! The `sticky` assignor (KIP-54).

use std::sync::Arc;

use bytes::Bytes;
use kafka_types::TopicPartition;

use super::balance::balance;
use super::owners::{Claims, Owners};
use super::protocol::StickyUserData;
use super::subscribers::Subscribers;
use super::{Assignor, Member, TopicsMetadata};

/// `sticky`: optimizes first for balance, then for members whose `client.rack` holds a replica
/// (KIP-881), then for the fewest moved partitions (KIP-54).
///
/// The result is optimal even if subscriptions differ, whereas Java uses a heuristic in that case.
/// Time and memory grow about linearly with the partitions and the subscriptions. The search is
/// limited to a fixed number of steps, which only a huge group with hundreds of different
/// subscriptions reaches. That group's assignment is as balanced, but less local, and at worst less
/// sticky.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sticky;

impl Assignor for Sticky {
    fn name(&self) -> &str {
        "sticky"
    }

    /// Encodes the member's previous assignment and its generation. The leader needs them in the
    /// user data, because an eager member revokes all its partitions before it joins.
    fn user_data(
        &self,
        owned: &[TopicPartition],
        generation: i32,
        _topics: &[Arc<str>],
    ) -> Option<Bytes> {
        if owned.is_empty() && generation < 0 {
            return None;
        }
        StickyUserData::encode(owned, generation)
    }

    fn assign(&self, cluster: &TopicsMetadata, group: &[Member]) -> Vec<Vec<TopicPartition>> {
        let group = Subscribers::new(cluster, group);
        let claims: Vec<Claims> = group.members.iter().map(|member| claims(member)).collect();
        let assigned = balance(&group, &Owners::new(&claims));
        group.in_place(assigned)
    }
}

/// Decodes the partitions that a member previously owned from its user data. Undecodable data
/// counts as no partitions instead of an error, since it may come from another client's assignor of
/// the same name.
fn claims(member: &Member) -> Claims {
    let user_data = member.subscription.user_data.as_ref();
    let previous = user_data.and_then(|bytes| StickyUserData::decode(bytes).ok());
    previous.map_or_else(Claims::default, |previous| Claims {
        partitions: previous.partitions,
        generation: previous.generation.unwrap_or(-1),
    })
}
