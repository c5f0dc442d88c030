//! The cluster that a lab reads from.

use std::ops::Deref;

use anyhow::Result;
use test_broker::TestBroker;
use tokio::runtime::Runtime;

use crate::kafka::Cluster;

/// The cluster of a lab that has the option `--embedded`.
pub enum Broker {
    /// Apache Kafka.
    Kafka(Box<Cluster>),
    /// The test broker.
    Embedded(Embedded),
}

impl Broker {
    /// The value for `bootstrap.servers`.
    pub fn servers(&self) -> String {
        match self {
            Self::Kafka(kafka) => kafka.bootstrap_servers().to_owned(),
            Self::Embedded(broker) => broker.bootstrap_servers(),
        }
    }

    /// The name for a report.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Kafka(_) => "Apache Kafka",
            Self::Embedded(_) => "the embedded broker",
        }
    }
}

/// The test broker on real sockets, in this process.
pub struct Embedded {
    broker: TestBroker,
    /// The runtime of the broker's nodes, which is dropped after the broker.
    _runtime: Runtime,
}

impl Embedded {
    /// Starts the broker in a runtime of its own.
    ///
    /// # Errors
    /// Fails if the runtime or a listener cannot be created.
    pub fn start(builder: test_broker::Builder) -> Result<Self> {
        let runtime = Runtime::new()?;
        let broker = runtime.block_on(builder.start())?;
        Ok(Self {
            broker,
            _runtime: runtime,
        })
    }
}

impl Deref for Embedded {
    type Target = TestBroker;

    fn deref(&self) -> &TestBroker {
        &self.broker
    }
}
