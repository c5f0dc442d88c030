//! One actor, started by the consumer's own wiring, with a probe in place of its neighbours.

use std::any::TypeId;
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, Addr, Context, Handler, Message, Recipient};
use buffer_actor::*;
use coordinator_actor::CoordinatorActor;
use fetch_actor::{FetchActor, LaneHandle, LaneReports};
use metadata_actor::MetadataActor;
use producer_actor::ProducerActor;
use session_actor::{Located, PartitionTable, SessionActor};
use test_broker::{BatchBuilder, TestBroker};

use super::messages::*;
use super::{Probe, oneshot};
use crate::Producer;
use crate::builder::ConsumerBuilder;
use crate::facade::wiring::{Route, Wiring};
use crate::facade::{Plan, bootstrap, group_config, prepare};

/// The first node of a test broker.
const NODE: NodeId = NodeId(1);

/// One running actor whose neighbours are mocked. Create it inside [`run`](super::run), from a
/// [`builder`](super::builder).
pub struct Harness<A: Actor> {
    /// The actor under test.
    pub actor: Addr<A>,
    /// The messages that it has sent.
    pub sent: Probe,
    /// The second copy of each message that it has sent to two neighbours.
    pub copies: Probe,
    pub(crate) wiring: Wiring<Probes>,
    /// Counts the buffer's takes, or the grants that the planner or the session has received.
    requests: Cell<u64>,
}

#[derive(Default)]
pub(crate) struct Probes {
    sent: Probe,
    copies: Probe,
    routed: RefCell<HashSet<TypeId>>,
}

impl Route for Probes {
    fn to<A: Actor, M>(&self, _: &Addr<A>) -> Recipient<M>
    where
        M: Message<Result = ()> + Send + 'static,
    {
        let is_first = self.routed.borrow_mut().insert(TypeId::of::<M>());
        if is_first { &self.sent } else { &self.copies }.recipient()
    }
}

fn plan(builder: ConsumerBuilder) -> Plan {
    builder.check().unwrap_or_else(|error| panic!("{error}"))
}

/// The metadata of all topics of `broker`, as the fetch and coordinator actors receive it.
pub async fn snapshot(broker: &TestBroker) -> SnapshotChanged {
    let metadata = Harness::metadata(super::builder(broker));
    metadata.actor.do_send(WatchTopics {
        all: true,
        ..WatchTopics::default()
    });
    let snapshot = metadata.sent.next().await;
    metadata.send(Stop).await;
    snapshot
}

impl<A: Actor<Context = Context<A>>> Harness<A> {
    fn new(actor: Addr<A>, wiring: Wiring<Probes>) -> Self {
        Self {
            actor,
            sent: wiring.route.sent.clone(),
            copies: wiring.route.copies.clone(),
            wiring,
            requests: Cell::new(0),
        }
    }

    /// Sends a message to the actor and returns the handler's result.
    pub async fn send<M: Message<Result: Send> + Send + 'static>(&self, message: M) -> M::Result
    where
        A: Handler<M>,
    {
        self.actor.send(message).await.expect("the actor stopped")
    }

    /// The buffer's grant of every offered partition at `offset`.
    fn granted(&self, reserve: Reserve, offset: i64) -> Granted {
        let config = &self.wiring.plan.config;
        let max_bytes = config.max_partition_fetch_bytes();
        let ask = |candidate: &Candidate| Ask {
            partition: candidate.partition,
            epoch: FetchEpoch(0),
            offset,
            leader_epoch: candidate.leader_epoch,
            max_bytes,
            parked: false,
            served: 0,
        };
        let grant = Grant {
            ticket: TicketId(self.requests.replace(self.requests.get() + 1)),
            node: reserve.node,
            lane: reserve.lane,
            plan: reserve.plan,
            max_wait: MaxWait::Full,
            max_bytes: max_bytes.unsigned_abs(),
            reserved: config.buffer_memory(),
            asks: Arc::new(reserve.candidates.iter().map(ask).collect()),
            changes: Derived(None),
        };
        let ticket = Ticket::new(grant.ticket, self.sent.recipient());
        Granted { grant, ticket }
    }
}

impl Harness<BufferActor> {
    /// Starts the buffer actor.
    pub fn buffer(builder: ConsumerBuilder) -> Self {
        let (wiring, contexts) = prepare(plan(builder), Probes::default());
        Self::new(wiring.start_buffer(contexts.buffer), wiring)
    }

    /// Acts as the fetch actor: offers to fetch `partitions` from node 1. The buffer responds with
    /// [`Granted`].
    pub fn reserve(&self, partitions: &[PartitionId]) {
        let candidate = |&partition| Candidate {
            partition,
            leader_epoch: 0,
        };
        self.actor.do_send(Reserve {
            node: NODE,
            lane: Lane::Session,
            plan: 1,
            candidates: partitions.iter().map(candidate).collect(),
            refused: false,
        });
    }

    /// Acts as the session actor: completes a fetch with one batch of `values` for each requested
    /// partition.
    pub fn respond(&self, Granted { grant, ticket }: Granted, values: &[&str]) {
        let mut received = 0;
        let replies = grant.asks.iter().filter(|ask| !ask.parked).map(|ask| {
            let batch = BatchBuilder::new().base_offset(ask.offset);
            let records = values.iter().map(|value| value.to_string());
            let bytes = records.fold(batch, BatchBuilder::record).build();
            let size = bytes.len() as u32;
            let end = ask.offset + values.len() as i64;
            received += u64::from(size);
            PartitionReply {
                partition: ask.partition,
                epoch: ask.epoch,
                error_code: 0,
                high_watermark: end,
                last_stable_offset: end,
                log_start_offset: 0,
                preferred_replica: None,
                diverging: None,
                fetched: (!values.is_empty()).then_some(Fetched {
                    bytes: size,
                    next_offset: end,
                    leader_epoch: Some(ask.leader_epoch),
                    largest_batch: size,
                    flaw: Flaw::None,
                    data: FetchedRecords {
                        bytes,
                        aborted: Vec::new(),
                        claim: None,
                    },
                }),
            }
        });
        let outcome = Outcome::Reply(replies.collect());
        self.actor.do_send(FetchDone {
            ticket,
            outcome,
            received,
        });
    }

    /// Acts as `poll`: takes the buffered batches and errors, waiting up to a second for the first.
    pub async fn take(&self) -> Vec<LeasedItem> {
        let received = self.requests.replace(self.requests.get() + 1);
        let until = tokio::time::Instant::now() + Duration::from_secs(1);
        let request = TakeRequest {
            id: TakeId(received),
            received,
            holding: Vec::new(),
            returned: Vec::new(),
            until: Some(until.into_std()),
        };
        let (reply, items) = oneshot::channel();
        self.actor.do_send(Take { request, reply });
        items.await.expect("the actor stopped")
    }
}

impl Harness<FetchActor> {
    /// Starts the fetch actor. Its sessions are mocked too, so their [`StartJob`] messages arrive
    /// in [`sent`](Self::sent).
    pub fn fetch(builder: ConsumerBuilder) -> Self {
        let (wiring, contexts) = prepare(plan(builder), Probes::default());
        let sent = wiring.route.sent.clone();
        let open = move |_, _, _, _| {
            let start = sent.recipient();
            let close = sent.recipient();
            LaneHandle { start, close }
        };
        wiring.start_fetch(contexts.fetch, Box::new(open));
        Self::new(wiring.ports.fetch.clone(), wiring)
    }

    /// Acts as the buffer: grants every partition of `reserve` at `offset`. The fetch actor passes
    /// the grant to a session, in a [`StartJob`].
    pub fn grant(&self, reserve: Reserve, offset: i64) {
        self.actor.do_send(self.granted(reserve, offset));
    }
}

impl Harness<SessionActor> {
    /// Starts a session actor for node 1, the first bootstrap server. Wait for its [`LaneIdle`]
    /// between requests.
    pub fn session(builder: ConsumerBuilder) -> Self {
        let (wiring, _) = prepare(plan(builder), Probes::default());
        let address = bootstrap(&wiring.plan.config).remove(0);
        let sent = &wiring.route.sent;
        let reports = LaneReports {
            idle: sent.recipient(),
            unavailable: sent.recipient(),
            lost: sent.recipient(),
        };
        let actor = wiring.start_session(NODE, Lane::Session, address, reports);
        Self::new(actor, wiring)
    }

    /// Acts as the fetch actor: requests partition `index` of `topic` at `offset`. The session
    /// responds with [`FetchDone`].
    pub fn request(&self, broker: &TestBroker, topic: &str, index: i32, offset: i64) {
        let (_, leader_epoch) = broker.leader(topic, index).expect("unknown partition");
        let name = topic.into();
        let id = broker.topic_id(topic).expect("unknown topic");
        let topic = Arc::new(kafka_types::Topic { name, id });
        let partition = PartitionId::new(index.unsigned_abs(), id.as_fields().0);
        let mut table = PartitionTable::default();
        table.insert(Located {
            partition,
            topic,
            index,
        });
        let candidate = Candidate {
            partition,
            leader_epoch,
        };
        let reserve = Reserve {
            node: NODE,
            lane: Lane::Session,
            plan: 1,
            candidates: [candidate].into(),
            refused: false,
        };
        let Granted { grant, ticket } = self.granted(reserve, offset);
        let job = LaneJob::Fetch { grant, ticket };
        let table = Arc::new(table);
        self.actor.do_send(StartJob { job, table });
    }
}

impl Harness<MetadataActor> {
    /// Starts the metadata actor.
    pub fn metadata(builder: ConsumerBuilder) -> Self {
        let (wiring, contexts) = prepare(plan(builder), Probes::default());
        Self::new(wiring.start_metadata(contexts.metadata), wiring)
    }
}

impl Harness<CoordinatorActor> {
    /// Starts the coordinator actor, which requires `group.id`. [`Rebalance`] events arrive in
    /// [`sent`](Self::sent) too.
    pub fn coordinator(builder: ConsumerBuilder) -> Self {
        let plan = plan(builder);
        let group = group_config(&plan).expect("group.id is required");
        let (wiring, contexts) = prepare(plan, Probes::default());
        let actor = actix::AsyncContext::address(&contexts.coordinator);
        let port = wiring.start_coordinator(contexts.coordinator, group);
        let mut port = port.expect("invalid assignors");
        let sent = wiring.route.sent.clone();
        actix_rt::spawn(async move {
            while let Some(event) = port.events.recv().await {
                sent.record(event);
            }
        });
        Self::new(actor, wiring)
    }
}

impl Harness<ProducerActor> {
    /// Starts the producer actor, with the handle that feeds it. It has no neighbours, so it sends
    /// only the report of a panic.
    pub fn producer(builder: ConsumerBuilder) -> (Self, Producer) {
        let (wiring, _) = prepare(plan(builder), Probes::default());
        let (actor, producer) = Producer::for_harness(&wiring.plan, wiring.vital("producer"))
            .unwrap_or_else(|error| panic!("{error}"));
        (Self::new(actor, wiring), producer)
    }
}
