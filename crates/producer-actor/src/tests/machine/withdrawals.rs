//! Outputs that are withdrawn while the producer searches a batch in doubt for an invalid one.

use record_batch::{DecodeOptions, Decoder, FreshBuffers, entries};

use super::*;
use crate::Ticket;

/// The outputs of the first batch. Each has its number as its value and in its ticket.
const OUTPUTS: u8 = 16;

#[derive(Debug, Clone, Copy)]
enum Fate {
    Answered,
    /// The request times out, after the broker has handled it.
    Applied,
    /// The request times out, and the broker never handles it.
    Ignored,
}

/// Which of the remaining outputs is withdrawn while a request is in flight.
#[derive(Debug, Clone, Copy)]
enum Withdrawal {
    None,
    First,
    Second,
}

/// A partition's leader, which rejects batches with the `invalid` output without naming that.
#[derive(Default)]
struct Leader {
    invalid: u8,
    epoch: i16,
    /// The first sequence number and the length of each batch of the epoch.
    batches: Vec<(i32, i32)>,
    log: Vec<u8>,
}

impl Leader {
    fn append(&mut self, request: &[(TopicPartition, Bytes)]) -> ErrorCode {
        let values = values(&request[0].1);
        if values.contains(&self.invalid) {
            return ErrorCode::INVALID_RECORD;
        }
        let header = header(request);
        if header.producer_epoch() > self.epoch {
            self.epoch = header.producer_epoch();
            self.batches.clear();
        }
        let batch = (header.base_sequence(), values.len() as i32);
        if self.batches.contains(&batch) {
            return ErrorCode::NONE;
        }
        let next = self.batches.last().map_or(0, |(first, len)| first + len);
        if header.base_sequence() != next {
            return ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER;
        }
        self.batches.push(batch);
        self.log.extend(values);
        ErrorCode::NONE
    }
}

fn values(bytes: &Bytes) -> Vec<u8> {
    let mut decoder = Decoder::new(DecodeOptions::default());
    let entry = entries(bytes).next().unwrap().unwrap();
    let batch = decoder.decode(bytes, &entry, &mut FreshBuffers).unwrap();
    batch.records().map(|it| it.value().unwrap()[0]).collect()
}

fn ticket(output: u8) -> Ticket {
    Ticket {
        partition: 0,
        sequence: output.into(),
        write: 0,
    }
}

/// The writer sends nothing after the `invalid` output has failed, until that is withdrawn.
fn next_request(test: &mut Harness, invalid: u8) -> Vec<(TopicPartition, Bytes)> {
    let request = test.produce();
    if !request.is_empty() {
        return request;
    }
    test.machine.writer.withdraw(&[ticket(invalid)].into());
    test.produce()
}

/// Returns the log, and the outputs that it must have. A withdrawn output is among those only if it
/// was in the log at its withdrawal.
fn write(invalid: u8, faults: &[(Fate, Withdrawal)]) -> (Vec<u8>, Vec<u8>) {
    let mut test = Harness::new();
    let mut leader = Leader {
        invalid,
        ..Leader::default()
    };
    for output in 0..OUTPUTS {
        let value = Bytes::from(vec![output]);
        let message = Message::new("out".into(), 0, None, Some(value), Vec::new());
        (test.machine.writer).admit_output(ticket(output), message.view());
    }
    // The batch is in doubt, and the rejection of its retry begins the search.
    for code in [ErrorCode::REQUEST_TIMED_OUT, ErrorCode::INVALID_RECORD] {
        let request = test.produce();
        test.respond(&request, code);
    }

    let mut expected = Vec::from_iter((0..OUTPUTS).filter(|output| *output != invalid));
    let mut remaining = expected.clone();
    let mut faults = faults.iter().copied();
    while let request = next_request(&mut test, invalid)
        && !request.is_empty()
    {
        let (fate, withdrawal) = faults.next().unwrap_or((Fate::Answered, Withdrawal::None));
        let code = match fate {
            Fate::Answered => leader.append(&request),
            Fate::Applied => {
                leader.append(&request);
                ErrorCode::REQUEST_TIMED_OUT
            }
            Fate::Ignored => ErrorCode::REQUEST_TIMED_OUT,
        };
        let withdrawn = match withdrawal {
            Withdrawal::None => None,
            Withdrawal::First => Some(remaining.remove(0)),
            Withdrawal::Second => Some(remaining.remove(1)),
        };
        if let Some(withdrawn) = withdrawn {
            test.machine.writer.withdraw(&[ticket(withdrawn)].into());
            if !leader.log.contains(&withdrawn) {
                expected.retain(|output| *output != withdrawn);
            }
        }
        test.respond(&request, code);
    }
    (leader.log, expected)
}

/// Tries every fate and withdrawal for the search's first `requests`.
fn check_all(invalid: u8, requests: u32) {
    let mut kinds = Vec::new();
    for fate in [Fate::Answered, Fate::Applied, Fate::Ignored] {
        for withdrawal in [Withdrawal::None, Withdrawal::First, Withdrawal::Second] {
            kinds.push((fate, withdrawal));
        }
    }
    for case in 0..kinds.len().pow(requests) {
        let digit = |place| case / kinds.len().pow(place) % kinds.len();
        let faults = Vec::from_iter((0..requests).map(|place| kinds[digit(place)]));
        let (log, expected) = write(invalid, &faults);
        assert_eq!(log, expected, "output {invalid} is invalid: {faults:?}");
    }
}

#[test]
fn two_withdrawals_during_a_search_repeat_no_output() {
    for invalid in [0, 1, 2, 3, 4, 7, 8, OUTPUTS - 1] {
        check_all(invalid, 2);
    }
}

/// Each withdrawal needs a longer substitute. The third could reach an earlier invalid output, and
/// the limits page lists the duplicate that follows.
#[test]
fn three_withdrawals_repeat_no_output_if_enough_valid_ones_remain() {
    check_all(6, 3);
}
