use kafka_protocol::ResponseError;

/// `offsets.topic.num.partitions`. Groups are spread over the partitions of `__consumer_offsets`,
/// and each partition's leader coordinates its groups.
const PARTITIONS: usize = 50;

/// The mapping from groups to their coordinator nodes. Transactional ids have their own instance,
/// because Kafka spreads them over `__transaction_state` in the same way.
#[derive(Debug)]
pub(crate) struct Coordinators {
    partitions: Vec<Placement>,
}

#[derive(Clone, Debug)]
struct Placement {
    node: Option<i32>,
    /// Whether the coordinator is still loading these groups and cannot serve them.
    loading: bool,
}

impl Coordinators {
    pub(crate) fn new(nodes: &[i32]) -> Self {
        let nodes = nodes.iter().copied().map(Some);
        let nodes = nodes.cycle().chain([None]).take(PARTITIONS);
        let placed = nodes.map(|node| Placement {
            node,
            loading: false,
        });
        Self {
            partitions: placed.collect(),
        }
    }

    fn place(&self, group: &str) -> Option<&Placement> {
        self.partitions.get(partition_of(group))
    }

    /// The coordinator of a group; none if no node is up.
    pub(crate) fn of(&self, group: &str) -> Option<i32> {
        self.place(group)?.node
    }

    /// Checks that `node` coordinates the group and has finished loading it.
    pub(crate) fn check(&self, group: &str, node: i32) -> Result<(), ResponseError> {
        match self.place(group) {
            Some(place) if place.node == Some(node) && place.loading => {
                Err(ResponseError::CoordinatorLoadInProgress)
            }
            Some(place) if place.node == Some(node) => Ok(()),
            _ => Err(ResponseError::NotCoordinator),
        }
    }

    /// Whether `node` is still loading any of its groups.
    pub(crate) fn is_loading(&self, node: i32) -> bool {
        let mut places = self.partitions.iter();
        places.any(|place| place.node == Some(node) && place.loading)
    }

    /// Moves a `__consumer_offsets` partition, with all its groups, to `node`.
    pub(crate) fn set_node(&mut self, partition: usize, node: i32) {
        if let Some(place) = self.partitions.get_mut(partition) {
            place.node = Some(node);
            place.loading = false;
        }
    }

    /// Whether a `__consumer_offsets` partition has a coordinator that has finished loading.
    pub(super) fn is_active(&self, partition: usize) -> bool {
        let place = self.partitions.get(partition);
        place.is_some_and(|place| place.node.is_some() && !place.loading)
    }

    pub(super) fn set_loading(&mut self, partition: usize, loading: bool) {
        if let Some(place) = self.partitions.get_mut(partition) {
            place.loading = loading;
        }
    }

    /// Moves a dead node's `__consumer_offsets` partitions to the next live node and returns them.
    /// `live` must be sorted.
    pub(crate) fn node_died(&mut self, node: i32, live: &[i32]) -> Vec<usize> {
        let mut moved = Vec::new();
        for (index, place) in self.partitions.iter_mut().enumerate() {
            if place.node == Some(node) {
                let next = live.iter().find(|live| **live > node);
                place.node = next.or(live.first()).copied();
                place.loading = false;
                moved.push(index);
            }
        }
        moved
    }

    /// Moves the `__consumer_offsets` partitions without a coordinator to `node` and returns them.
    pub(crate) fn node_returned(&mut self, node: i32) -> Vec<usize> {
        let mut moved = Vec::new();
        for (index, place) in self.partitions.iter_mut().enumerate() {
            if place.node.is_none() {
                place.node = Some(node);
                moved.push(index);
            }
        }
        moved
    }
}

/// The `__consumer_offsets` partition that stores a group. Kafka's `Utils.abs` is the absolute
/// value, or 0 for the lowest integer; the producer's partitioner clears the sign bit instead.
pub(crate) fn partition_of(group: &str) -> usize {
    let hash = java_hash(group).cast_signed();
    hash.checked_abs().unwrap_or(0) as usize % PARTITIONS
}

/// `String.hashCode` of Java, by which Kafka spreads groups over partitions and orders its hash
/// tables.
pub(super) fn java_hash(text: &str) -> u32 {
    text.encode_utf16().fold(0, |hash: u32, unit| {
        hash.wrapping_mul(31).wrapping_add(u32::from(unit))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_id_hash_matches_java_string_hash_code() {
        // The expected values are from jshell: "orders".hashCode(); "".hashCode();
        // "größe".hashCode()
        assert_eq!(java_hash("orders") as i32, -1_008_770_331);
        assert_eq!(java_hash(""), 0);
        assert_eq!(java_hash("gr\u{f6}\u{df}e") as i32, 98_762_257);
    }

    #[test]
    fn a_negative_hash_selects_the_partition_of_its_absolute_value() {
        assert_eq!(partition_of("orders"), 31);
        assert_eq!(java_hash("polygenelubricants") as i32, i32::MIN);
        assert_eq!(partition_of("polygenelubricants"), 0);
    }

    #[test]
    fn groups_of_a_dead_node_move_to_the_next_node_and_stay_there() {
        let mut coordinators = Coordinators::new(&[1, 2, 3]);
        let of_node = |coordinators: &Coordinators, node| {
            let of = coordinators.partitions.iter();
            of.filter(|place| place.node == Some(node)).count()
        };
        assert_eq!(of_node(&coordinators, 2), 17);
        assert_eq!(coordinators.node_died(2, &[1, 3]).len(), 17);
        assert_eq!(of_node(&coordinators, 3), 16 + 17);
        assert_eq!(coordinators.node_returned(2), Vec::<usize>::new());
        coordinators.node_died(3, &[]);
        assert_eq!(of_node(&coordinators, 3), 0);
        assert_eq!(coordinators.node_returned(3).len(), 33);
    }
}
