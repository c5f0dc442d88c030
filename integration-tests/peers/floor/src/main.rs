//! The baseline, named "floor" in the results: the minimum work that any client must do to read a
//! topic.
//!
//! It uses one thread, one connection and sessionless Fetch requests. It sends the next request as
//! soon as it has read the response's batch headers. Then it checks each batch's CRC, decompresses
//! it into a reused buffer, and iterates over its records. It has no group membership, error
//! recovery or API. It is a lower bound only for this approach and these decoders.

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

/// The entry of `offsets` for a section's partition.
fn slot<'a>(offsets: &'a mut [i64], section: &Section) -> Result<&'a mut i64> {
    let index = usize::try_from(section.partition)?;
    offsets
        .get_mut(index)
        .context("a partition that was not asked for")
}
