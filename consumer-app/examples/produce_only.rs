//! A service that only produces, without async code. It writes each line `TOPIC VALUE` of its
//! input, and serves probes, metrics and a status page meanwhile.
//!
//! ```text
//! cargo run -p consumer-app --example produce_only -- localhost:9092 127.0.0.1:9480
//! ```

use std::error::Error;
use std::io;
use std::time::Duration;

use consumer_app::inspector::Inspector;
use consumer_app::producer::{Output, Producer};

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(brokers), Some(address)) = (arguments.next(), arguments.next()) else {
        return Err("usage: produce_only BROKERS ADDRESS".into());
    };
    let builder = Producer::builder().bootstrap_servers(&brokers);
    let producer = builder.build_blocking()?;
    let inspector = Inspector::for_producer(producer.clone()).start_on(address.parse()?)?;
    println!("inspector at http://{}/", inspector.local_addr());

    for line in io::stdin().lines() {
        let line = line?;
        let (topic, value) = line.split_once(' ').unwrap_or((&line, ""));
        // The receipt is dropped, so the close reports a record that fails later.
        if let Err(error) = producer.try_enqueue(Output::to(topic).value_copied(value)) {
            eprintln!("{error}");
        }
    }
    Ok(producer.close_blocking(Duration::from_secs(10))?)
}
