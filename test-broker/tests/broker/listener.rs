//! Serves the connections of a listener that is not TCP.

use std::future::pending;
use std::io;

use test_broker::{Listener, TestBroker};
use tokio::io::{DuplexStream, duplex};
use tokio::sync::mpsc;

use crate::client::{Client, Fetch, batches};

struct Pipes(mpsc::UnboundedReceiver<DuplexStream>);

impl Listener for Pipes {
    type Stream = DuplexStream;

    async fn accept(&mut self) -> io::Result<DuplexStream> {
        match self.0.recv().await {
            Some(stream) => Ok(stream),
            None => pending().await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_connection_of_a_custom_listener_is_served() {
    let broker = TestBroker::builder().topic("t", 1).start_in_memory();
    let broker = broker.expect("started");
    let (connections, accepted) = mpsc::unbounded_channel();
    broker.serve(1, Pipes(accepted)).expect("the node is up");
    broker.produce("t", 0, ["v"]).expect("produced");

    let clients = [(); 2].map(|()| {
        let (client, server) = duplex(4096);
        connections.send(server).expect("the node listens");
        Client::new(client)
    });
    for mut client in clients {
        let read = client.fetch_one(&Fetch::at(&broker, "t", 0, 0)).await;
        assert_eq!(batches(&read), [(0, 0)]);
    }
}
