//! The producer id and epoch with which batches are written (KIP-98, KIP-360).

use crate::ProducerConfig;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProducerId {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

/// The version of the transaction protocol. Version 2 (KIP-890) adds partitions implicitly and
/// bumps the epoch in EndTxn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    V1,
    V2,
}

/// A transactional producer's identity. The protocol changes only with the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) producer: ProducerId,
    pub(crate) protocol: Protocol,
}

impl Session {
    /// The session that the coordinator has after it has aborted the transaction by itself.
    pub(super) const fn with_next_epoch(mut self) -> Self {
        self.producer.epoch = self.producer.epoch.saturating_add(1);
        self
    }
}

/// How batches are numbered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Batches have no producer id and no sequence numbers.
    Plain,
    /// The value is the producer id for the partitions that have none yet, once a broker has
    /// assigned it.
    Idempotent(Option<ProducerId>),
    /// The value is the session of the running transaction; `None` while no batch may be sent.
    Transactional(Option<Session>),
}

/// Who starts a new epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Epochs {
    /// Brokers keep the epoch per partition, so an idempotent producer bumps it for one partition
    /// at any time.
    Producer,
    /// A transactional producer gets the next epoch only after its transaction has ended.
    Coordinator,
}

#[derive(Debug)]
pub(super) struct Identity {
    pub(super) mode: Mode,
}

impl Identity {
    pub(super) fn new(config: &ProducerConfig) -> Self {
        let mode = match (&config.transactions, config.idempotence) {
            (Some(_), _) => Mode::Transactional(None),
            (None, true) => Mode::Idempotent(None),
            (None, false) => Mode::Plain,
        };
        Self { mode }
    }

    pub(super) const fn epochs(&self) -> Epochs {
        match self.mode {
            Mode::Plain | Mode::Idempotent(_) => Epochs::Producer,
            Mode::Transactional(_) => Epochs::Coordinator,
        }
    }

    /// The protocol version of the running transaction.
    pub(super) const fn protocol(&self) -> Option<Protocol> {
        match self.mode {
            Mode::Transactional(Some(session)) => Some(session.protocol),
            _ => None,
        }
    }

    /// Makes the producer obtain another id, because a partition has used this one's last epoch.
    pub(super) fn retire(&mut self, exhausted: ProducerId) {
        if let Mode::Idempotent(current) = &mut self.mode {
            current.take_if(|current| current.id == exhausted.id);
        }
    }
}
