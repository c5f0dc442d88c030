//! A broker on object storage that applies the fetch limits before compression, as WarpStream does.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use consumer_app::TopicPartition;
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::testing::{Pipe, builder};
use kafka_protocol::messages::{FetchRequest, RequestHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, duplex, split};

use super::*;

/// Divides the limits of each Fetch request by a compression ratio.
struct Compressing(Pipe, i32);

impl Connect for Compressing {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let (mut from_broker, mut to_broker) = split(self.0.connect(host, port).await?);
            let ((client, near), ratio) = (duplex(1 << 20), self.1);
            let (mut from_client, mut to_client) = split(near);
            tokio::spawn(async move { copy(&mut from_broker, &mut to_client).await });
            tokio::spawn(async move {
                while let Ok(length) = from_client.read_u32().await {
                    let mut frame = vec![0; length as usize];
                    from_client.read_exact(&mut frame).await?;
                    let frame = divide_limits(frame.into(), ratio);
                    to_broker.write_u32(frame.len() as u32).await?;
                    to_broker.write_all(&frame).await?;
                }
                to_broker.shutdown().await
            });
            Ok(Box::new(client) as Stream)
        })
    }
}

fn divide_limits(mut frame: Bytes, ratio: i32) -> Bytes {
    if frame[..2] != (ApiKey::Fetch as i16).to_be_bytes() {
        return frame;
    }
    let version = i16::from_be_bytes([frame[2], frame[3]]);
    let header_version = FetchRequest::header_version(version);
    let header = RequestHeader::decode(&mut frame, header_version).unwrap();
    let mut request = FetchRequest::decode(&mut frame, version).unwrap();
    request.max_bytes /= ratio;
    for partition in request
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions)
    {
        partition.partition_max_bytes /= ratio;
    }
    let mut changed = BytesMut::new();
    header.encode(&mut changed, header_version).unwrap();
    request.encode(&mut changed, version).unwrap();
    changed.freeze()
}

fn fetches_for_a_backlog(ratio: i32) -> usize {
    run(async {
        let broker = broker_of(1, 1);
        fill_each(&broker, 0..1, 600, 20_000);
        broker.inject(Fault::delay(ROUND_TRIP * 4).on(ApiKey::Fetch));
        let connector = Arc::new(Compressing(Pipe::new(&broker), ratio));
        let mut consumer = builder(&broker).connector(connector).spawn_local().unwrap();
        consumer
            .assign([TopicPartition::new("t", 0)])
            .await
            .unwrap();
        read(&mut consumer, 600, Duration::ZERO).await;
        broker.requests_of(ApiKey::Fetch).len()
    })
}

#[test]
fn fetches_grow_if_the_limits_count_uncompressed_bytes() {
    let (usual, fetches) = (fetches_for_a_backlog(1), fetches_for_a_backlog(4));
    assert!(fetches <= 2 * usual, "{fetches} fetches instead of {usual}");
}
