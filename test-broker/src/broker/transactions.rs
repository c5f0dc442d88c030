use super::TestBroker;
use crate::error::Error;
use crate::groups::partition_of;
use crate::transactions::TransactionDescription;

impl TestBroker {
    /// Every transactional id that the coordinators know, in order of their names.
    ///
    /// ```
    /// # fn example(broker: &test_broker::TestBroker) {
    /// let transactions = broker.transactions();
    /// assert!(transactions.iter().all(|id| !id.state.is_open()));
    /// assert_eq!(transactions.iter().map(|id| id.aborts).sum::<u64>(), 0);
    /// # }
    /// ```
    pub fn transactions(&self) -> Vec<TransactionDescription> {
        self.current_cluster().transactions.describe()
    }

    /// The node that coordinates a transactional id; `None` if no node is up.
    ///
    /// The id hashes to one of 50 `__transaction_state` partitions spread over the nodes. If that
    /// node is killed, the next one takes over, and open transactions continue.
    ///
    /// ```
    /// # async fn example(broker: &test_broker::TestBroker) -> Result<(), test_broker::Error> {
    /// if let Some(node) = broker.transaction_coordinator("billing-1") {
    ///     broker.kill_node(node).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn transaction_coordinator(&self, transactional_id: &str) -> Option<i32> {
        let cluster = self.shared().cluster();
        cluster.transactions.coordinators.of(transactional_id)
    }

    /// Moves the coordinator of this transactional id, and of all ids in its `__transaction_state`
    /// partition. The old coordinator returns NOT_COORDINATOR.
    ///
    /// ```
    /// # fn example(broker: &test_broker::TestBroker) -> Result<(), test_broker::Error> {
    /// broker.move_transaction_coordinator("billing-1", 2)?;
    /// assert_eq!(broker.transaction_coordinator("billing-1"), Some(2));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::UnknownNode`], [`Error::NodeDown`].
    pub fn move_transaction_coordinator(
        &self,
        transactional_id: &str,
        node: i32,
    ) -> Result<(), Error> {
        self.check_up(node)?;
        let mut cluster = self.shared().cluster();
        let coordinators = &mut cluster.transactions.coordinators;
        coordinators.set_node(partition_of(transactional_id), node);
        Ok(())
    }

    /// Forgets a transactional id, as `transactional.id.expiration.ms` does. Its producer then gets
    /// INVALID_PRODUCER_ID_MAPPING. Returns `false` if the id is unknown or its transaction is
    /// open.
    ///
    /// ```
    /// # fn example(broker: &test_broker::TestBroker) {
    /// assert!(broker.expire_transactional_id("billing-1"));
    /// assert!(broker.transactions().is_empty());
    /// # }
    /// ```
    pub fn expire_transactional_id(&self, transactional_id: &str) -> bool {
        self.current_cluster().transactions.expire(transactional_id)
    }
}
