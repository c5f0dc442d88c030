//! KIP-848 groups, in which the broker computes the assignment.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use test_broker::{GroupProtocol, GroupState, TestBroker};

use crate::client::{Client, client, text, topic_name};

const GROUP: &str = "billing";

fn broker() -> TestBroker {
    let broker = TestBroker::builder().topic("orders", 4).start_in_memory();
    broker.expect("a broker")
}

struct Member {
    client: Client,
    id: StrBytes,
    instance: Option<StrBytes>,
    epoch: i32,
    owned: Vec<i32>,
    topic_id: uuid::Uuid,
}

impl Member {
    fn new(broker: &TestBroker, id: &str, instance: Option<&str>) -> Self {
        Self {
            client: client(broker, broker.coordinator(GROUP).expect("a live node")),
            id: text(id),
            instance: instance.map(text),
            epoch: 0,
            owned: Vec::new(),
            topic_id: broker.topic_id("orders").expect("a topic"),
        }
    }

    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_instance_id(self.instance.clone())
            .with_rebalance_timeout_ms(-1)
    }

    fn join_request(&self) -> ConsumerGroupHeartbeatRequest {
        self.request()
            .with_rebalance_timeout_ms(20_000)
            .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
            .with_topic_partitions(Some(Vec::new()))
    }

    /// Sends a heartbeat and adopts the epoch and assignment of its response.
    async fn call(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Option<ResponseError> {
        let response = self.send(request).await;
        if response.error_code == 0 {
            self.epoch = response.member_epoch;
            if let Some(assignment) = response.assignment {
                let topics = assignment.topic_partitions.into_iter();
                self.owned = topics.flat_map(|topic| topic.partitions).collect();
            }
        }
        ResponseError::try_from_code(response.error_code)
    }

    async fn send(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        self.client.call(request, 1).await
    }

    async fn join(&mut self) -> Option<ResponseError> {
        self.epoch = 0;
        let request = self.join_request();
        self.call(&request).await
    }

    async fn heartbeat(&mut self) -> Option<ResponseError> {
        let request = self.request();
        self.call(&request).await
    }

    /// Reports the owned partitions, which acknowledges a revocation.
    async fn acknowledge(&mut self) -> Option<ResponseError> {
        let owned = TopicPartitions::default()
            .with_topic_id(self.topic_id)
            .with_partitions(self.owned.clone());
        let request = self.request().with_topic_partitions(Some(vec![owned]));
        self.call(&request).await
    }

    async fn commit(&mut self, partition: i32, epoch: i32) -> i16 {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(7);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(epoch)
            .with_topics(vec![topic]);
        let response = self.client.call(&request, 9).await;
        response.topics[0].partitions[0].error_code
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_reassigned_only_after_its_revocation() {
    let broker = broker();
    let (mut a, mut b) = (
        Member::new(&broker, "a", None),
        Member::new(&broker, "b", None),
    );
    assert_eq!(a.join().await, None);
    assert_eq!(
        (a.epoch, a.owned.len()),
        (2, 4),
        "the group epoch starts at 1"
    );
    assert_eq!(b.join().await, None);
    assert_eq!(
        (b.epoch, b.owned.len()),
        (3, 0),
        "a still owns all partitions"
    );
    let group = broker.group(GROUP).expect("a group");
    assert_eq!(
        (group.protocol, group.state),
        (GroupProtocol::Consumer, GroupState::Reconciling)
    );

    assert_eq!(a.heartbeat().await, None);
    assert_eq!(
        (a.epoch, a.owned.len()),
        (2, 2),
        "a must revoke two partitions"
    );
    b.heartbeat().await;
    assert_eq!(b.owned.len(), 0);
    assert_eq!(a.acknowledge().await, None);
    assert_eq!(a.epoch, 3);
    b.heartbeat().await;
    assert_eq!((b.epoch, b.owned.len()), (3, 2));
    let group = broker.group(GROUP).expect("a group");
    assert_eq!((group.state, group.generation), (GroupState::Stable, 3));
    assert_eq!(
        group.members[0].assignment.len() + group.members[1].assignment.len(),
        4
    );

    let leave = b.request().with_member_epoch(-1);
    assert_eq!(b.call(&leave).await, None);
    a.heartbeat().await;
    assert_eq!((a.epoch, a.owned.len()), (4, 4));
    let describe =
        ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(GROUP))]);
    let described = a.client.call(&describe, 1).await;
    assert_eq!(described.groups[0].members[0].member_epoch, 4);
}

#[tokio::test(start_paused = true)]
async fn members_are_fenced_by_epoch_session_and_rebalance_timeout() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    let unknown = a.request().with_member_epoch(1);
    assert_eq!(a.call(&unknown).await, Some(ResponseError::GroupIdNotFound));
    a.join().await;
    let ahead = a.request().with_member_epoch(9);
    assert_eq!(a.call(&ahead).await, Some(ResponseError::FencedMemberEpoch));
    let mut b = Member::new(&broker, "b", None);
    let non_member = b.request().with_member_epoch(1);
    assert_eq!(
        b.call(&non_member).await,
        Some(ResponseError::UnknownMemberId)
    );

    // Member a must revoke partitions but never acknowledges that, so its rebalance timeout
    // expires.
    b.join().await;
    a.heartbeat().await;
    for _ in 0..5 {
        tokio::time::sleep(Duration::from_secs(5)).await;
        b.heartbeat().await;
    }
    assert_eq!(a.heartbeat().await, Some(ResponseError::UnknownMemberId));
    assert_eq!(b.owned.len(), 4);
    // Member b sends no heartbeat for a whole session timeout.
    tokio::time::sleep(Duration::from_secs(46)).await;
    assert_eq!(
        broker.group(GROUP).map(|group| group.state),
        Some(GroupState::Empty)
    );
    assert_eq!(b.heartbeat().await, Some(ResponseError::UnknownMemberId));
    assert_eq!(b.join().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_commit_from_an_older_epoch_is_stale_unless_the_partition_was_owned_then() {
    let broker = broker();
    let (mut a, mut b) = (
        Member::new(&broker, "a", None),
        Member::new(&broker, "b", None),
    );
    a.join().await;
    b.join().await;
    a.heartbeat().await;
    a.acknowledge().await;
    b.heartbeat().await;
    let stale = ResponseError::StaleMemberEpoch.code();
    let (kept, revoked) = (a.owned[0], b.owned[0]);
    assert_eq!(a.commit(kept, 3).await, 0);
    assert_eq!(
        a.commit(kept, 2).await,
        0,
        "a has owned the partition since epoch 2"
    );
    assert_eq!(a.commit(revoked, 2).await, stale);
    assert_eq!(a.commit(kept, 4).await, stale);
    assert_eq!(
        b.commit(revoked, 2).await,
        stale,
        "b has owned the partition only since epoch 3"
    );
    let mut non_member = Member::new(&broker, "c", None);
    let unknown = ResponseError::UnknownMemberId.code();
    assert_eq!(non_member.commit(0, 3).await, unknown);
}

#[tokio::test(start_paused = true)]
async fn a_static_member_keeps_its_partitions_while_it_is_away() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", Some("i"));
    a.join().await;
    let mut again = Member::new(&broker, "a2", Some("i"));
    assert_eq!(
        again.join().await,
        Some(ResponseError::UnreleasedInstanceId)
    );
    let leave = a.request().with_member_epoch(-2);
    assert_eq!(a.call(&leave).await, None);
    let mut b = Member::new(&broker, "b", None);
    b.join().await;
    assert_eq!(b.owned.len(), 0, "the partitions are reserved for a");
    assert_eq!(again.join().await, None);
    assert_eq!(again.owned.len(), 2);
    let kept = again.owned[0];
    assert_eq!(
        again.commit(kept, 0).await,
        0,
        "inherited partitions count from epoch 0"
    );
    a.epoch = 2;
    assert_eq!(a.heartbeat().await, Some(ResponseError::FencedInstanceId));
}

#[tokio::test(start_paused = true)]
async fn new_topics_and_partitions_raise_the_epoch() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    let pattern = a
        .join_request()
        .with_subscribed_topic_names(None)
        .with_subscribed_topic_regex(Some(text("orders|or.*new")));
    assert_eq!(a.call(&pattern).await, None);
    assert_eq!((a.epoch, a.owned.len()), (2, 4));
    broker.add_partitions("orders", 6).expect("a topic");
    broker.create_topic("orders-new", 1).expect("a name");
    broker.create_topic("my-orders", 1).expect("a name");
    a.heartbeat().await;
    assert_eq!((a.epoch, a.owned.len()), (3, 7));
    // An empty pattern removes the subscription; it does not match every topic.
    let none = a.request().with_subscribed_topic_regex(Some(text("")));
    a.call(&none).await;
    assert_eq!(a.owned.len(), 0);
    for wrong in ["(", "a)(b", "(?=look)"] {
        let wrong = a.request().with_subscribed_topic_regex(Some(text(wrong)));
        let rejected = Some(ResponseError::InvalidRegularExpression);
        assert_eq!(a.call(&wrong).await, rejected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_pattern_creates_no_group() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    let bad = a
        .join_request()
        .with_subscribed_topic_regex(Some(text("(")));
    let rejected = Some(ResponseError::InvalidRegularExpression);
    assert_eq!(a.call(&bad).await, rejected);
    assert_eq!(broker.group(GROUP), None);
    broker
        .set_committed(GROUP, "orders", 0, 1)
        .expect("a topic");
    assert_eq!(a.call(&bad).await, rejected);
    let group = broker.group(GROUP).expect("a group");
    assert_eq!(group.protocol, GroupProtocol::Classic);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_with_missing_or_invalid_fields_are_rejected() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    let good = a.join_request();
    let invalid = Some(ResponseError::InvalidRequest);
    for wrong in [
        good.clone().with_group_id(GroupId::default()),
        good.clone().with_group_id(GroupId(text(" "))),
        good.clone().with_rack_id(Some(text(" "))),
        good.clone().with_member_id(StrBytes::default()),
        good.clone().with_rebalance_timeout_ms(-1),
        good.clone().with_subscribed_topic_names(None),
        good.clone().with_topic_partitions(None),
        good.clone().with_instance_id(Some(text(""))),
        good.clone().with_member_epoch(-3),
        good.clone().with_member_epoch(-2),
    ] {
        assert_eq!(a.call(&wrong).await, invalid, "{wrong:?}");
    }
    let assignor = good.clone().with_server_assignor(Some(text("mine")));
    assert_eq!(
        a.call(&assignor).await,
        Some(ResponseError::UnsupportedAssignor)
    );
    let response = a
        .client
        .call(&good.with_member_id(StrBytes::default()), 0)
        .await;
    assert_eq!(
        response.member_id.expect("an id").len(),
        22,
        "version 0 lets the broker choose"
    );
}

#[tokio::test(start_paused = true)]
async fn classic_requests_to_a_consumer_group_are_rejected() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    a.join().await;
    let classic = HeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text("a"))
        .with_generation_id(1);
    let response = a.client.call(&classic, 4).await;
    assert_eq!(response.error_code, ResponseError::UnknownMemberId.code());
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text("a"))
        .with_session_timeout_ms(10_000)
        .with_protocol_type(text("consumer"));
    let response = a.client.call(&join, 9).await;
    let rejected = ResponseError::InconsistentGroupProtocol.code();
    assert_eq!((response.error_code, &*response.member_id), (rejected, ""));
}

#[tokio::test(start_paused = true)]
async fn rejoining_during_a_rebalance_completes_the_pending_revocation() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    let mut b = Member::new(&broker, "b", None);
    a.join().await;
    b.join().await;
    a.heartbeat().await;
    let described = describe(&mut a).await;
    let held = |group: &DescribedGroup, member: usize| {
        let assignment = &group.members[member].assignment;
        let topics = assignment.topic_partitions.iter();
        topics.map(|topic| topic.partitions.len()).sum::<usize>()
    };
    assert_eq!(
        held(&described, 0),
        4,
        "a has not revoked any partition yet"
    );
    assert_eq!(a.join().await, None);
    assert_eq!((a.epoch, a.owned.len()), (3, 2));
    b.heartbeat().await;
    assert_eq!(b.owned.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_without_topics_does_not_increment_the_epoch() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    a.join().await;
    let mut b = Member::new(&broker, "b", None);
    let nothing = b.join_request().with_subscribed_topic_names(Some(vec![]));
    assert_eq!(b.call(&nothing).await, None);
    assert_eq!((a.epoch, b.epoch), (2, 2));
    let of_nothing = b
        .request()
        .with_subscribed_topic_regex(Some(text("nothing")));
    assert_eq!(b.call(&of_nothing).await, None);
    assert_eq!(b.epoch, 2);
}

#[tokio::test(start_paused = true)]
async fn the_epoch_increments_once_when_the_last_subscriber_of_a_topic_leaves() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    let mut b = Member::new(&broker, "b", None);
    let nothing = b.join_request().with_subscribed_topic_names(Some(vec![]));
    a.join().await;
    b.call(&nothing).await;
    let leave = a.request().with_member_epoch(-1);
    assert_eq!((a.call(&leave).await, b.heartbeat().await), (None, None));
    assert_eq!(b.epoch, 3);
    // The epoch also increments only once when the group becomes empty.
    b.call(&nothing.clone().with_member_epoch(-1)).await;
    a.join().await;
    assert_eq!(a.epoch, 5);
    a.call(&leave).await;
    b.call(&nothing).await;
    assert_eq!(b.epoch, 6);
}

#[tokio::test(start_paused = true)]
async fn leave_group_removes_members_by_member_id_or_instance_id() {
    let broker = broker();
    let mut a = Member::new(&broker, "a", None);
    let mut b = Member::new(&broker, "b", Some("i"));
    a.join().await;
    b.join().await;
    let named = |id: &str, instance: Option<&str>| {
        MemberIdentity::default()
            .with_member_id(text(id))
            .with_group_instance_id(instance.map(text))
    };
    let request = LeaveGroupRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_members(vec![
            named("a", None),
            named("unknown", None),
            named("a", Some("i")),
            named("", Some("i")),
        ]);
    let response = a.client.call(&request, 5).await;
    let codes: Vec<i16> = response.members.iter().map(|m| m.error_code).collect();
    let unknown = ResponseError::UnknownMemberId.code();
    let fenced = ResponseError::FencedInstanceId.code();
    assert_eq!(codes, [0, unknown, fenced, 0]);
    let group = describe(&mut a).await;
    assert_eq!(group.group_state.as_str(), "Empty");
    assert_eq!((group.group_epoch, group.assignment_epoch), (4, 4));
}

async fn describe(member: &mut Member) -> DescribedGroup {
    let request =
        ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(GROUP))]);
    let response = member.client.call(&request, 1).await;
    response.groups[0].clone()
}

#[tokio::test(start_paused = true)]
async fn each_revocation_gets_the_full_rebalance_timeout() {
    let broker = broker();
    let [mut a, mut b, mut c, mut d] =
        ["a", "b", "c", "d"].map(|id| Member::new(&broker, id, None));
    a.join().await;
    b.join().await;
    a.heartbeat().await;
    assert_eq!(a.owned.len(), 2);
    tokio::time::sleep(Duration::from_secs(15)).await;
    c.join().await;
    d.join().await;
    a.acknowledge().await;
    assert_eq!(a.owned.len(), 1, "a must revoke another partition");
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!(a.acknowledge().await, None);
}
