//! The floor: the least that any client has to do to read a topic, and nothing else.
//!
//! One thread, one connection, Fetch requests without a session. The next request leaves when only the headers of the batches that came
//! were looked at; then each batch is checked (CRC), decompressed into a buffer that is used again, and every record in it is walked. There
//! are no groups, no errors that could be dealt with, and no API. It is a floor for this way of reading, with these decoders, not a law of
//! nature.

mod batch;
mod commit;
mod connection;
mod protocol;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use contract::{Arguments, Meter, Tally};

use batch::{Decoder, next_offset};
use commit::Committer;
use connection::{connect, receive};
use protocol::{Request, Section};

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let request = Request::new(&arguments)?;
    let mut decoder = Decoder::new()?;
    let mut reply = Vec::new();
    for index in 0..arguments.passes {
        pass(
            &arguments,
            arguments.group_of(index),
            &request,
            &mut decoder,
            &mut reply,
        )?;
    }
    Ok(())
}

fn pass(
    arguments: &Arguments,
    group: Option<String>,
    request: &Request,
    decoder: &mut Decoder,
    reply: &mut Vec<u8>,
) -> Result<()> {
    let meter = Meter::begin(arguments)?;
    let mut stream = connect(arguments)?;
    let mut committer = group
        .map(|group| Committer::new(arguments, group))
        .transpose()?;
    let mut tally = Tally::default();
    let mut next = vec![0; usize::try_from(arguments.partitions)?];
    let (mut frame, mut sections) = (Vec::new(), Vec::new());
    let mut asked = next.clone();
    request.write(&next, &mut frame);
    stream.write_all(&frame)?;
    while tally.records() < arguments.records {
        meter.check(&tally)?;
        let reply = receive(&mut *stream, reply)?;
        tally.polled();
        protocol::read(reply, &mut sections)?;
        asked.clone_from(&next);
        for section in &sections {
            if let Some(offset) = next_offset(section.records(reply)?)? {
                *slot(&mut next, section)? = offset;
            }
        }
        request.write(&next, &mut frame);
        stream.write_all(&frame)?;
        for section in &sections {
            let from = *slot(&mut asked, section)?;
            decoder.read(section.records(reply)?, from, &mut tally)?;
            if let Some(committer) = &mut committer {
                committer.catch_up(
                    tally.records(),
                    section.partition,
                    *slot(&mut next, section)?,
                )?;
            }
        }
    }
    ensure!(
        tally.records() == arguments.records,
        "more records than there are"
    );
    meter.end("bare reader", &tally)
}

/// The offset of a section's partition.
fn slot<'a>(offsets: &'a mut [i64], section: &Section) -> Result<&'a mut i64> {
    let index = usize::try_from(section.partition)?;
    offsets
        .get_mut(index)
        .context("a partition that was not asked for")
}
