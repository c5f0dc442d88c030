//! Measures the gains and the costs of fetching ahead of the application. It needs no Kafka.
//!
//! ```sh
//! cargo run --example fetch_sessions
//! ```
//!
//! It fails if the default fetch policy loses a session or exceeds `buffer.memory`.

mod cluster;
mod compaction;
mod memory;
mod sessions;
mod table;

fn main() -> anyhow::Result<()> {
    println!(
        "Every figure is measured in this run, against the embedded broker. The clock is simulated:\n\
         round trips, waits and the application's work take time, but the client's own code takes none."
    );
    sessions::report()?;
    memory::report()?;
    compaction::report()
}
