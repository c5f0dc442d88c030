//! TLS errors that concern one connection, and must not end a processor.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use actor_kit::{Sweep, sweep};
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::processor::{BoxError, Delivery, Output};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split};
use tokio::time::{sleep, timeout};

use super::*;
use crate::support::pipes::Pipe;

const RECORDS: usize = 30;
const NODES: i32 = 3;
const HANDSHAKE: u8 = 22;
const CLOSE_NOTIFY: u8 = 0;
const RECORD_OVERFLOW: u8 = 22;
const USER_CANCELED: u8 = 90;

/// What happens to a connection. Records are counted from the start of the handshake.
#[derive(Clone, Copy, Debug)]
enum Accident {
    /// A bit flips in the content type of this record from the broker.
    ContentType(usize),
    /// A bit flips in the length of this record from the client, so that the broker ends the
    /// connection.
    Length(usize),
    /// The broker requests another key share, and then sends these alerts as warnings.
    AlertsAfterHelloRetry(&'static [u8]),
}

/// Relays TLS records between the client and the broker.
struct Relay {
    pipe: Pipe,
    accident: Accident,
    /// The number of further connections that have the accident.
    due: AtomicUsize,
    happened: Arc<AtomicUsize>,
}

impl Connect for Relay {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let broker = self.pipe.connect(host, port).await?;
            let due = self
                .due
                .try_update(Relaxed, Relaxed, |due| due.checked_sub(1));
            if due.is_err() {
                return Ok(broker);
            }
            let (ours, client) = duplex(1 << 16);
            tokio::spawn(relay(
                Box::new(client),
                broker,
                self.accident,
                Arc::clone(&self.happened),
            ));
            Ok(Box::new(ours) as Stream)
        })
    }
}

async fn relay(
    mut client: Stream,
    broker: Stream,
    accident: Accident,
    happened: Arc<AtomicUsize>,
) -> io::Result<()> {
    let (down, up) = match accident {
        Accident::ContentType(index) => (Some((index, 0)), None),
        Accident::Length(index) => (None, Some((index, 3))),
        Accident::AlertsAfterHelloRetry(alerts) => {
            let hello = read_record(&mut client).await?;
            client.write_all(&hello_retry(&hello)).await?;
            while read_record(&mut client).await?[0] != HANDSHAKE {}
            happened.fetch_add(1, Relaxed);
            for alert in alerts {
                client.write_all(&[21, 3, 3, 0, 2, 1, *alert]).await?;
            }
            return client.read_to_end(&mut Vec::new()).await.map(drop);
        }
    };
    let ((from_client, to_client), (from_broker, to_broker)) = (split(client), split(broker));
    tokio::select! {
        biased;
        result = forward(from_broker, to_client, down, &happened) => result,
        result = forward(from_client, to_broker, up, &happened) => result,
    }
}

/// Copies records. `flip` is the index of a record and of the byte in it whose highest bit flips.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    flip: Option<(usize, usize)>,
    happened: &AtomicUsize,
) -> io::Result<()> {
    for index in 0..usize::MAX {
        let mut record = read_record(&mut from).await?;
        if let Some((_, byte)) = flip.filter(|(damaged, _)| *damaged == index) {
            record[byte] ^= 0x80;
            happened.fetch_add(1, Relaxed);
        }
        to.write_all(&record).await?;
    }
    Ok(())
}

async fn read_record(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut record = vec![0; 5];
    from.read_exact(&mut record).await?;
    record.resize(
        5 + usize::from(u16::from_be_bytes([record[3], record[4]])),
        0,
    );
    from.read_exact(&mut record[5..]).await?;
    Ok(record)
}

/// A HelloRetryRequest for P-384 (RFC 8446, section 4.1.4).
fn hello_retry(client_hello: &[u8]) -> Vec<u8> {
    const RANDOM: &[u8] = b"\xcf\x21\xad\x74\xe5\x9a\x61\x11\xbe\x1d\x8c\x02\x1e\x65\xb8\x91\
                            \xc2\xa2\x11\x16\x7a\xbb\x8c\x5e\x07\x9e\x09\xe2\xc8\xa8\x33\x9c";
    let session_id = &client_hello[43..44 + usize::from(client_hello[43])];
    let suite_and_extensions = [0x13, 2, 0, 0, 12, 0, 43, 0, 2, 3, 4, 0, 51, 0, 2, 0, 24];
    let body = [&[3, 3], RANDOM, session_id, &suite_and_extensions].concat();
    let length = u8::try_from(body.len()).unwrap();
    [
        &[HANDSHAKE, 3, 3, 0, length + 4, 2, 0, 0, length],
        &body[..],
    ]
    .concat()
}

/// Asserts that a job copies its topic although the producer's first connections have the accident.
fn assert_copies_despite(accident: Accident, version: &str, exactly_once: bool) {
    run(async {
        let broker = TestBroker::builder()
            .nodes(NODES)
            .topic("t", 1)
            .topic("out", NODES);
        let broker = broker.tls(
            CA.issue(&["node-1", "node-2", "node-3"], Validity::Now)
                .unwrap()
                .server()
                .unwrap(),
        );
        let broker = broker.start_in_memory().unwrap();
        broker.produce("t", 0, ["input"; RECORDS]).unwrap();
        let relay = Arc::new(Relay {
            pipe: Pipe::new(&broker),
            accident,
            due: AtomicUsize::new(0),
            happened: Arc::default(),
        });
        let happened = Arc::clone(&relay.happened);
        let builder = builder(&broker).group_id("g").tls_ca_pem(&CA.pem());
        let builder = builder
            .set("ssl.enabled.protocols", version)
            .connector(Arc::<Relay>::clone(&relay));
        let job = builder.processor(["t"]).local().concurrency(1).until_end();
        let job = if exactly_once {
            job.exactly_once()
        } else {
            job
        };
        let job = job.run_transform(move |record: Delivery| {
            if record.offset() == 0 {
                relay.due.store(4, Relaxed);
            }
            async move {
                sleep(Duration::from_millis(200)).await;
                let partition = i32::try_from(record.offset())? % NODES;
                Ok::<_, BoxError>([Output::to("out").partition(partition).value("output")])
            }
        });
        let case = format!("{accident:?}, {version}, exactly once: {exactly_once}");
        let result = timeout(Duration::from_secs(600), job).await.expect(&case);
        assert_eq!(result.map_err(|error| error.to_string()), Ok(()), "{case}");
        assert_eq!(broker.records("out").unwrap().len(), RECORDS, "{case}");
        assert!(happened.load(Relaxed) > 0, "{case}");
    });
}

sweep!(a_damaged_content_type_costs_only_its_connection);
fn a_damaged_content_type_costs_only_its_connection(sweep: &Sweep) {
    for version in ["TLSv1.2", "TLSv1.3"] {
        for index in sweep.one_in(3, [0, 1, 2, 3, 4, 5, 6, 12]) {
            assert_copies_despite(Accident::ContentType(index), version, index % 2 == 0);
        }
    }
}

sweep!(a_damaged_length_costs_only_its_connection);
fn a_damaged_length_costs_only_its_connection(sweep: &Sweep) {
    for version in ["TLSv1.2", "TLSv1.3"] {
        for index in sweep.one_in(3, [0, 2, 3, 4, 9]) {
            assert_copies_despite(Accident::Length(index), version, index % 2 == 0);
        }
    }
}

#[test]
fn a_broker_that_shuts_down_during_the_handshake_is_retried() {
    let cases: [&[u8]; 3] = [
        &[USER_CANCELED, CLOSE_NOTIFY],
        &[CLOSE_NOTIFY],
        &[RECORD_OVERFLOW],
    ];
    for alerts in cases {
        for exactly_once in [false, true] {
            assert_copies_despite(
                Accident::AlertsAfterHelloRetry(alerts),
                "TLSv1.3",
                exactly_once,
            );
        }
    }
}
