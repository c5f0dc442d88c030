//! Sends orders over HTTP, and records which of them the service has acknowledged.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::soak::clock::Clock;
use crate::soak::run::join;

/// The number of clients. Each has one request in flight, so a slow machine lowers the rate.
const CLIENTS: u32 = 4;
/// Of this many orders, a client repeats one, and reuses the id of another.
const CYCLE: u64 = 50;

/// An order, a row or an invoice.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Order {
    #[serde(alias = "order")]
    pub(super) id: String,
    pub(super) customer: String,
    pub(super) cents: i64,
}

/// Orders, each with the duration of the request that was acknowledged, if there is one.
pub(super) type Sent = BTreeMap<Order, Option<Duration>>;

#[derive(Default)]
pub(super) struct Requests {
    pub(super) good: Sent,
    /// The orders that have the id of an acknowledged one, and another amount.
    pub(super) conflicting: Sent,
}

/// The addresses of the running instances.
pub(super) struct Balancer(Mutex<[Option<SocketAddr>; 3]>);

impl Balancer {
    pub(super) fn new(addresses: [SocketAddr; 3]) -> Self {
        Self(Mutex::new(addresses.map(Some)))
    }

    pub(super) fn set(&self, index: usize, address: Option<SocketAddr>) {
        self.0.lock().expect("no holder panics")[index] = address;
    }

    /// Tries two random instances, and returns the duration of the request that was acknowledged.
    fn post(&self, order: &Order) -> Result<Option<Duration>> {
        let body = serde_json::to_string(order)?;
        let mut addresses = *self.0.lock().expect("no holder panics");
        fastrand::shuffle(&mut addresses);
        for address in addresses.into_iter().flatten().take(2) {
            let begin = Instant::now();
            match http(address, "POST /orders", &body) {
                Ok((202, _)) => return Ok(Some(begin.elapsed())),
                // Kafka is unavailable, or the instance has ended.
                Ok((503, _)) | Err(_) => {}
                Ok((_, response)) => bail!("the service has rejected {body}: {response}"),
            }
        }
        Ok(None)
    }
}

pub(super) fn run(balancer: &Balancer, orders_per_second: u32, clock: Clock) -> Result<Requests> {
    let interval = Duration::from_secs(CLIENTS.into()) / orders_per_second;
    thread::scope(|scope| {
        let send = move |client| clock.end_on_error(send_orders(client, balancer, interval, clock));
        let clients = Vec::from_iter((0..CLIENTS).map(|client| scope.spawn(move || send(client))));
        let mut all = Requests::default();
        for client in clients {
            let requests = join(client)?;
            all.good.extend(requests.good);
            all.conflicting.extend(requests.conflicting);
        }
        Ok(all)
    })
}

fn send_orders(
    client: u32,
    balancer: &Balancer,
    interval: Duration,
    clock: Clock,
) -> Result<Requests> {
    let mut requests = Requests::default();
    for count in 0_u64.. {
        let order = Order {
            id: format!("{client}-{count}"),
            customer: format!("customer-{}", fastrand::u8(..)),
            cents: fastrand::i64(1..100_000),
        };
        let acknowledged = balancer.post(&order)?;
        match (acknowledged, count % CYCLE) {
            (Some(_), 0) => _ = balancer.post(&order)?,
            (Some(_), 1) => {
                let mut other = order.clone();
                other.cents += 1;
                let acknowledged = balancer.post(&other)?;
                requests.conflicting.insert(other, acknowledged);
            }
            _ => {}
        }
        requests.good.insert(order, acknowledged);
        if !clock.wait(interval.saturating_sub(acknowledged.unwrap_or_default())) {
            break;
        }
    }
    Ok(requests)
}

/// Sends one request on a new connection, and returns the status and the whole response.
pub(super) fn http(address: SocketAddr, request: &str, body: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(120)))?;
    let length = body.len();
    let headers = format!("content-type: application/json\r\ncontent-length: {length}");
    stream.write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let status = response.split(' ').nth(1).context("no response")?;
    Ok((status.parse()?, response))
}
