//! Pairs a record with its schema, for the benchmarks of the schema decoders.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::time::Duration;

use schema_registry::{Client, Payload};

/// Looks up the schema of `framed` in a loopback registry that responds to one request with `schema`. The registry's
/// thread has ended on return, so it cannot affect a measurement. JSON validation is off.
pub(crate) fn payload<'a>(format: &str, schema: &str, framed: &'a [u8]) -> Payload<'a> {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let body = serde_json::json!({"schemaType": format, "schema": schema}).to_string();
    let registry = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a connection");
        let mut head = BufReader::new(&stream).lines();
        while head
            .next()
            .is_some_and(|line| !line.expect("a request").is_empty())
        {}
        let length = body.len();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).expect("a response");
    });
    // Programs run slowly under callgrind.
    let client = Client::builder(&url).timeout(Duration::from_secs(120));
    let client = client.validate_json(false).build().expect("a client");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let payload = runtime.block_on(client.payload(framed, None));
    registry.join().expect("the registry's thread");
    payload.expect("a usable schema")
}
