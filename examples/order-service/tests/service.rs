//! Runs the service's executable against the embedded broker and a temporary PostgreSQL server.

use std::env;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use test_broker::TestBroker;
use tokio::time::{sleep, timeout};

const NO_DATABASE: &str = "this test needs PostgreSQL; run `./with-postgres cargo test`";

/// The steps share one test, because they stop the one database.
#[tokio::test(flavor = "multi_thread")]
async fn each_accepted_order_gets_one_row_and_one_invoice() {
    pg_ctl("status");
    let broker = TestBroker::builder()
        .topic("orders", 3)
        .topic("invoices", 1)
        .topic("orders.dlq", 1);
    let broker = broker.start().await.unwrap();
    let service = Service::start(&broker);
    repeated_order_has_one_row_and_one_invoice(&service, &broker).await;
    bad_request_names_its_fault(&service);
    bad_record_becomes_a_dead_letter(&service, &broker).await;
    order_outlasts_a_database_outage(&service, &broker).await;
    order_outlasts_a_slow_database(&service, &broker).await;
    sigterm_finishes_the_running_call_and_commits(service, &broker).await;
    assert_eq!(
        sql("SELECT id, customer, cents FROM orders ORDER BY id"),
        "a|alice|250\nb|alice|1\nc|alice|2\nd|alice|3"
    );
    assert_eq!(count(&broker, "orders.dlq"), 3);
}

async fn repeated_order_has_one_row_and_one_invoice(service: &Service, broker: &TestBroker) {
    assert_eq!(service.post(&order("a", 250)).0, 202);
    assert_eq!(service.post(&order("a", 250)).0, 202);
    until("both commits", || committed(broker) == 2).await;
    assert_eq!(count(broker, "invoices"), 1);
    for invoice in broker.records("invoices").unwrap() {
        let value: Value = invoice.value_json().unwrap().unwrap();
        assert_eq!(
            value,
            json!({"order": "a", "customer": "alice", "cents": 250})
        );
    }
    assert_eq!(sql("SELECT id, customer, cents FROM orders"), "a|alice|250");
    assert_eq!(service.get("/health/ready").0, 200);
    assert_eq!(service.metric("producer_metrics_record_send_total"), 2);
}

fn bad_request_names_its_fault(service: &Service) {
    for (body, expected, reason) in [
        ("{".to_owned(), 400, "JSON"),
        (r#"{"id":"x"}"#.to_owned(), 422, "missing field `customer`"),
        (order("x", 0), 422, "`cents` must be positive"),
        (order("", 1), 422, "`id` must have"),
        (order("x\0", 1), 422, "`id` must have"),
        (order(&"x".repeat(65), 1), 422, "`id` must have"),
    ] {
        let (status, text) = service.post(&body);
        assert!(status == expected && text.contains(reason), "{text}");
    }
}

async fn bad_record_becomes_a_dead_letter(service: &Service, broker: &TestBroker) {
    let records = ["not JSON".to_owned(), order("x\0", 1)];
    broker.produce("orders", 0, records).unwrap();
    assert_eq!(service.post(&order("a", 999)).0, 202);
    until("three dead letters", || count(broker, "orders.dlq") == 3).await;
    assert_eq!(service.retries(), 0);
}

async fn order_outlasts_a_database_outage(service: &Service, broker: &TestBroker) {
    pg_ctl("stop");
    assert_eq!(service.post(&order("b", 1)).0, 202);
    // Without `retry_for`, an error is retried only four times.
    until("five retries", || service.retries() >= 5).await;
    assert_eq!(service.get("/health/live").0, 200);
    assert_eq!(count(broker, "invoices"), 1);
    pg_ctl("start");
    until("the invoice of b", || count(broker, "invoices") == 2).await;
}

async fn order_outlasts_a_slow_database(service: &Service, broker: &TestBroker) {
    let (lock, before) = (lock_table().await, service.retries());
    assert_eq!(service.post(&order("c", 2)).0, 202);
    until("five timeouts", || service.retries() >= before + 5).await;
    unlock(lock);
    until("the invoice of c", || count(broker, "invoices") == 3).await;
}

async fn sigterm_finishes_the_running_call_and_commits(mut service: Service, broker: &TestBroker) {
    let lock = lock_table().await;
    assert_eq!(service.post(&order("d", 3)).0, 202);
    until("the insert", || locks("NOT granted") > 0).await;
    let kill = format!("kill -TERM {}", service.process.id());
    run(Command::new("sh").args(["-c", &kill]));
    until("the drain", || service.get("/health/ready").0 == 503).await;
    unlock(lock);
    until("the exit", || service.process.try_wait().unwrap().is_some()).await;
    assert!(service.process.wait().unwrap().success());
    assert_eq!(count(broker, "invoices"), 4);
    assert_eq!(committed(broker), count(broker, "orders") as i64);
}

#[tokio::test(flavor = "multi_thread")]
async fn order_is_not_accepted_while_kafka_is_down() {
    let broker = TestBroker::builder().start().await.unwrap();
    let service = Service::start(&broker);
    broker.kill_node(1).await.unwrap();
    let (status, text) = service.post(&order("a", 1));
    assert!(status == 503 && text.contains("the same id"), "{text}");
    assert_eq!(service.metric("producer_metrics_record_error_total"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_setting_is_named() {
    let broker = TestBroker::builder().start().await.unwrap();
    for (variable, name) in [
        ("DATABASE_URL", "DATABASE_URL"),
        ("HTTP_ADDRESS", "HTTP_ADDRESS"),
        ("KAFKA_SECURITY_PROTOCOL", "security.protocol"),
    ] {
        let output = command(&broker).env(variable, "wrong").output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && log.contains(name), "{log}");
    }
}

fn command(broker: &TestBroker) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_order-service"));
    command
        .env_clear()
        .env("DATABASE_URL", env::var("DATABASE_URL").expect(NO_DATABASE))
        .env("KAFKA_BOOTSTRAP_SERVERS", broker.bootstrap_servers())
        .env("HTTP_ADDRESS", "127.0.0.1:0")
        .env("INSPECTOR_ADDRESS", "127.0.0.1:0");
    command
}

/// The service's process, which is killed when this is dropped.
struct Service {
    process: Child,
    orders: String,
    inspector: String,
}

impl Service {
    fn start(broker: &TestBroker) -> Self {
        let mut process = command(broker).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut address = || {
            let line = lines.next().expect("the service has stopped").unwrap();
            line.split('/').nth(2).unwrap().to_owned()
        };
        Self {
            process,
            orders: address(),
            inspector: address(),
        }
    }

    fn post(&self, body: &str) -> (u16, String) {
        http(&self.orders, "POST /orders", body)
    }

    fn get(&self, path: &str) -> (u16, String) {
        http(&self.inspector, &format!("GET {path}"), "")
    }

    fn metric(&self, name: &str) -> u64 {
        let (text, series) = (self.get("/metrics").1, format!("kafka_{name}{{"));
        let line = text.lines().find(|line| line.starts_with(&series));
        let (_, value) = line.expect(name).rsplit_once(' ').unwrap();
        value.parse().unwrap()
    }

    fn retries(&self) -> u64 {
        self.metric("processor_metrics_retries_total")
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the status and the whole response.
fn http(address: &str, request: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    let length = body.len();
    let headers = format!("content-type: application/json\r\ncontent-length: {length}");
    write!(stream, "{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let status = response.split(' ').nth(1).unwrap();
    (status.parse().unwrap(), response)
}

fn order(id: &str, cents: i64) -> String {
    json!({"id": id, "customer": "alice", "cents": cents}).to_string()
}

fn count(broker: &TestBroker, topic: &str) -> usize {
    broker.records(topic).unwrap().len()
}

fn committed(broker: &TestBroker) -> i64 {
    let commits = broker.committed_offsets("order-service");
    commits.values().map(|commit| commit.offset).sum()
}

async fn until(event: &str, mut has_happened: impl FnMut() -> bool) {
    let wait = async {
        while !has_happened() {
            sleep(Duration::from_millis(200)).await;
        }
    };
    timeout(Duration::from_secs(120), wait).await.expect(event);
}

/// Returns a `psql` that blocks all inserts until its input closes.
async fn lock_table() -> Child {
    let mut psql = psql().stdin(Stdio::piped()).spawn().unwrap();
    writeln!(psql.stdin.as_mut().unwrap(), "BEGIN; LOCK orders;").unwrap();
    let is_held = || locks("granted AND mode = 'AccessExclusiveLock'") > 0;
    until("the lock", is_held).await;
    psql
}

fn unlock(mut psql: Child) {
    drop(psql.stdin.take());
    psql.wait().unwrap();
}

fn locks(condition: &str) -> u32 {
    let all = "SELECT count(*) FROM pg_locks WHERE relation = 'orders'::regclass";
    sql(&format!("{all} AND {condition}")).parse().unwrap()
}

fn sql(query: &str) -> String {
    run(psql().args(["-c", query]))
}

fn psql() -> Command {
    let mut psql = Command::new("psql");
    psql.args(["-XAtqd", &env::var("DATABASE_URL").expect(NO_DATABASE)]);
    psql
}

fn pg_ctl(action: &str) {
    run(Command::new(env::var("TEST_PG_CTL").expect(NO_DATABASE)).arg(action));
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
