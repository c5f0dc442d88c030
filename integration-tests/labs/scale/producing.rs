//! The work of a measured producer.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Result, ensure};
use consumer_app::Consumer;
use consumer_app::inspector::{Inspector, InspectorServer};
use consumer_app::producer::{Output, Producer};
use tokio::task::spawn_blocking;

use super::workload::{Layout, Production};

/// A producer on the current thread, and its inspector.
pub(super) struct Service {
    producer: Producer,
    inspector: InspectorServer,
    topics: Vec<String>,
}

impl Service {
    /// Returns when the producer has written to every topic once.
    pub(super) async fn start(servers: &str, layout: Layout) -> Result<Self> {
        let builder = Consumer::builder().bootstrap_servers(servers);
        let producer = builder.spawn_producer_local()?;
        let inspector = Inspector::for_producer(producer.clone());
        let service = Self {
            producer,
            inspector: inspector.start_on(([127, 0, 0, 1], 0).into())?,
            topics: layout.topic_names(),
        };
        service.write_round().await?;
        Ok(service)
    }

    pub(super) async fn perform(&self, production: Production) -> Result<()> {
        match production {
            Production::Rounds(rounds) => {
                for _ in 0..rounds {
                    self.write_round().await?;
                }
            }
            Production::Scrape => {
                let address = self.inspector.local_addr();
                let text = spawn_blocking(move || scrape(address)).await??;
                ensure!(text.contains("topic=\"t0\""), "no topic has series: {text}");
            }
        }
        Ok(())
    }

    async fn write_round(&self) -> Result<()> {
        for topic in &self.topics {
            let output = Output::to(topic.as_str()).value(&[b'x'; 100][..]);
            self.producer.try_enqueue(output)?;
        }
        Ok(self.producer.flush().await?)
    }
}

fn scrape(address: SocketAddr) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}
