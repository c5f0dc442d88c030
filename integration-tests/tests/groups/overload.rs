//! Delayed handling by Kafka's timestamps, and adaptive concurrency against an HTTP server that
//! responds with 429.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use axum::Router;
use axum::http::StatusCode;
use consumer_app::processor::{BoxError, Delivery, Order, Overloaded};
use integration_tests::kafka::ProduceSpec;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::member::{LIMIT, builder};
use super::shared::KAFKA;

const CAPACITY: usize = 50;

/// What the server has done.
#[derive(Default)]
struct Counts {
    served: AtomicU64,
    rejected: AtomicU64,
    /// The sum of the times for which requests have held a slot.
    busy_micros: AtomicU64,
    /// The start of the first request, and the end of the latest.
    period: Mutex<Option<(Instant, Instant)>>,
}

impl Counts {
    fn note_served(&self, start: Instant) {
        let (end, mut period) = (Instant::now(), self.period.lock().unwrap());
        *period = Some((period.map_or(start, |(first, _)| first), end));
        (self.busy_micros).fetch_add((end - start).as_micros() as u64, Relaxed);
        self.served.fetch_add(1, Relaxed);
    }

    /// The slots in use, averaged over time. Requests arrive in waves, so a mean over their starts
    /// would be about half of that.
    fn mean_load(&self) -> f64 {
        let (first, last) = self.period.lock().unwrap().unwrap();
        self.busy_micros.load(Relaxed) as f64 / (last - first).as_micros() as f64
    }
}

/// Serves up to [`CAPACITY`] requests at once. It has a thread of its own, so that its slots do not
/// wait for the client's work.
fn serve(counts: Arc<Counts>, stop: oneshot::Receiver<()>) -> Result<SocketAddr> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let (address, slots) = (listener.local_addr()?, Arc::new(Semaphore::new(CAPACITY)));
    let respond = move || async move {
        let Ok(_slot) = slots.try_acquire() else {
            counts.rejected.fetch_add(1, Relaxed);
            return StatusCode::TOO_MANY_REQUESTS;
        };
        let start = Instant::now();
        sleep(Duration::from_millis(20)).await;
        counts.note_served(start);
        StatusCode::OK
    };
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let serve = async move {
        let listener = TcpListener::from_std(listener).unwrap();
        tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
        stop.await
    };
    std::thread::spawn(move || runtime.block_on(serve));
    Ok(address)
}

/// Keeps its connections open, as HTTP clients do.
struct Client {
    server: SocketAddr,
    idle: Mutex<Vec<TcpStream>>,
}

impl Client {
    async fn get(self: Arc<Self>) -> Result<(), BoxError> {
        let idle = self.idle.lock().unwrap().pop();
        let mut stream = match idle {
            Some(stream) => stream,
            None => TcpStream::connect(self.server).await?,
        };
        (stream.write_all(b"GET / HTTP/1.1\r\nhost: test\r\n\r\n")).await?;
        let mut response = Vec::with_capacity(256);
        // No response has a body.
        while !response.ends_with(b"\r\n\r\n") {
            if stream.read_buf(&mut response).await? == 0 {
                return Err("the server closed the connection".into());
            }
        }
        self.idle.lock().unwrap().push(stream);
        let response = String::from_utf8(response)?;
        match response.split(' ').nth(1) {
            Some("200") => Ok(()),
            Some("429") => Err(Overloaded::new("429 Too Many Requests").into()),
            _ => Err(response.into()),
        }
    }
}

#[tokio::test]
async fn few_calls_are_rejected_by_a_server_with_limited_capacity() -> Result<()> {
    const RECORDS: u64 = 50_000;
    let (topic, counts) = ("overload", Arc::new(Counts::default()));
    KAFKA.create_topic(topic, 4, 1, &[])?;
    KAFKA.produce(ProduceSpec::new(topic, RECORDS))?;
    let (_stop, stopped) = oneshot::channel();
    let client = Arc::new(Client {
        server: serve(Arc::clone(&counts), stopped)?,
        idle: Mutex::default(),
    });
    // No call misses this target on a busy machine, so only the rejections lower the limit. A spent
    // attempt would stop the job.
    let job = builder(&KAFKA, topic, &[])
        .processor([topic])
        .order(Order::Unordered)
        .until_end();
    let job = job
        .concurrency(1_000)
        .adaptive_concurrency(LIMIT)
        .max_attempts(1);
    timeout(LIMIT, job.run(move |_| Arc::clone(&client).get())).await??;
    let (served, rejected) = (counts.served.load(Relaxed), counts.rejected.load(Relaxed));
    let load = counts.mean_load();
    println!(
        "served {served} with a mean of {load:.1} of {CAPACITY} slots in use, and rejected {rejected}"
    );
    assert_eq!(served, RECORDS);
    assert!((1..=RECORDS / 50).contains(&rejected));
    Ok(())
}

#[tokio::test]
async fn no_call_precedes_its_timestamp_plus_the_delay() -> Result<()> {
    const RECORDS: u64 = 2_000;
    const DELAY: Duration = Duration::from_secs(10);
    let (topic, calls) = ("delayed", Arc::new(AtomicU64::new(0)));
    KAFKA.create_topic(topic, 4, 1, &[("message.timestamp.type", "LogAppendTime")])?;
    KAFKA.produce(ProduceSpec::new(topic, RECORDS))?;
    let job = builder(&KAFKA, topic, &[])
        .processor([topic])
        .delay(DELAY)
        .until_end()
        .max_attempts(1);
    let own = Arc::clone(&calls);
    let handle = move |record: Delivery| {
        own.fetch_add(1, Relaxed);
        let due = UNIX_EPOCH + Duration::from_millis(record.timestamp().cast_unsigned()) + DELAY;
        // The error says by how much the call is early.
        std::future::ready(SystemTime::now().duration_since(due).map(drop))
    };
    timeout(LIMIT, job.run(handle)).await??;
    assert_eq!(calls.load(Relaxed), RECORDS);
    Ok(())
}
