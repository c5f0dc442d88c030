//! An actor as the rebalance listener.

use actix::{Message, Recipient};
use kafka_types::TopicPartition;
use tracing::{debug, warn};

use super::listener::{RebalanceContext, RebalanceListener};

/// A change of the assignment, as a message. A `Recipient<Rebalanced>` is a [`RebalanceListener`]
/// that awaits each reply.
///
/// Each change is sent once: if the actor has stopped or drops its reply, the rebalance continues.
///
/// ```
/// use actix::{Actor, Context, Handler};
/// use consumer_app::Rebalanced;
///
/// struct Cache;
///
/// impl Actor for Cache {
///     type Context = Context<Self>;
/// }
///
/// impl Handler<Rebalanced> for Cache {
///     type Result = ();
///
///     fn handle(&mut self, change: Rebalanced, _: &mut Context<Self>) {
///         if let Rebalanced::Revoked(partitions) | Rebalanced::Lost(partitions) = change {
///             println!("evicting {partitions:?}");
///         }
///     }
/// }
///
/// # fn example(builder: consumer_app::ConsumerBuilder) {
/// let builder = builder.rebalance_listener(Cache.start().recipient::<Rebalanced>());
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rebalanced {
    /// These partitions were added, possibly none. Their records follow the reply.
    Assigned(Vec<TopicPartition>),
    /// These partitions deliver no more records, and are released after the reply.
    Revoked(Vec<TopicPartition>),
    /// Another member may already own these partitions.
    Lost(Vec<TopicPartition>),
}

impl Message for Rebalanced {
    type Result = ();
}

impl RebalanceListener for Recipient<Rebalanced> {
    async fn assigned(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        notify(self, Rebalanced::Assigned(partitions.to_vec())).await;
    }

    async fn revoked(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        notify(self, Rebalanced::Revoked(partitions.to_vec())).await;
    }

    async fn lost(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        notify(self, Rebalanced::Lost(partitions.to_vec())).await;
    }
}

async fn notify(actor: &Recipient<Rebalanced>, change: Rebalanced) {
    match actor.send(change).await {
        Ok(()) => {}
        Err(_) if actor.connected() => {
            warn!("the actor dropped its reply to Rebalanced; the rebalance continues");
        }
        // This is normal after `System::stop()`, which ends the actor before the member leaves.
        Err(_) => debug!("the recipient of Rebalanced has stopped; the rebalance continues"),
    }
}
