//! Outputs that are withdrawn from batches in doubt, also while the producer searches one of those
//! for an invalid output.

use std::ops::Range;

use actor_kit::{Sweep, sweep};
use record_batch::{DecodeOptions, Decoder, FreshBuffers, entries};

use super::*;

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

/// A partition's leader, which rejects batches with an `invalid` output without naming that.
#[derive(Default)]
struct Leader {
    invalid: Range<u8>,
    epoch: i16,
    /// The first sequence number and the length of each batch of the epoch.
    batches: Vec<(i32, i32)>,
    log: Vec<u8>,
}

impl Leader {
    fn append(&mut self, request: &[(TopicPartition, Bytes)]) -> ErrorCode {
        let values = values(&request[0].1);
        if values.iter().any(|value| self.invalid.contains(value)) {
            return ErrorCode::INVALID_RECORD;
        }
        let header = header(request);
        if header.producer_epoch() < self.epoch {
            return ErrorCode::INVALID_PRODUCER_EPOCH;
        }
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

fn admit(test: &mut Harness, outputs: Range<u8>, value_bytes: usize) {
    for output in outputs {
        let value = Bytes::from(vec![output; value_bytes]);
        let message = Message::new("out".into(), 0, None, Some(value), Vec::new());
        (test.machine.writer).admit_output(ticket(output), message.view());
    }
}

/// The writer sends nothing after an output has failed, until the processor has withdrawn it.
fn next_request(test: &mut Harness) -> Vec<(TopicPartition, Bytes)> {
    let request = test.produce();
    if !request.is_empty() {
        return request;
    }
    let failed = std::mem::take(&mut test.failed_outputs);
    test.machine.writer.withdraw(&failed);
    test.produce()
}

/// Returns the log, and the outputs that it must have. A withdrawn output is among those only if it
/// was in the log at its withdrawal.
fn write(invalid: u8, faults: &[(Fate, Withdrawal)]) -> (Vec<u8>, Vec<u8>) {
    let mut test = Harness::new();
    let mut leader = Leader {
        invalid: invalid..invalid + 1,
        ..Leader::default()
    };
    admit(&mut test, 0..OUTPUTS, 1);
    // The batch is in doubt, and the rejection of its retry begins the search.
    for code in [ErrorCode::REQUEST_TIMED_OUT, ErrorCode::INVALID_RECORD] {
        let request = test.produce();
        test.respond(&request, code);
    }

    let mut expected = Vec::from_iter((0..OUTPUTS).filter(|output| *output != invalid));
    let mut remaining = expected.clone();
    let mut faults = faults.iter().copied();
    while let request = next_request(&mut test)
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
fn check_all(sweep: &Sweep, invalid: u8, requests: u32) {
    let mut kinds = Vec::new();
    for fate in [Fate::Answered, Fate::Applied, Fate::Ignored] {
        for withdrawal in [Withdrawal::None, Withdrawal::First, Withdrawal::Second] {
            kinds.push((fate, withdrawal));
        }
    }
    for case in sweep.one_in(4, 0..kinds.len().pow(requests)) {
        let digit = |place| case / kinds.len().pow(place) % kinds.len();
        let faults = Vec::from_iter((0..requests).map(|place| kinds[digit(place)]));
        let (log, expected) = write(invalid, &faults);
        assert_eq!(log, expected, "output {invalid} is invalid: {faults:?}");
    }
}

sweep!(two_withdrawals_during_a_search_repeat_no_output);
fn two_withdrawals_during_a_search_repeat_no_output(sweep: &Sweep) {
    for invalid in [0, 1, 2, 3, 4, 7, 8, OUTPUTS - 1] {
        check_all(sweep, invalid, 2);
    }
}

sweep!(three_withdrawals_repeat_no_output_if_enough_valid_ones_remain);
/// Each withdrawal needs a longer substitute. If output 4 or 5 were invalid, the third substitute
/// could have it, and the limits page lists the duplicate that follows.
fn three_withdrawals_repeat_no_output_if_enough_valid_ones_remain(sweep: &Sweep) {
    check_all(sweep, 6, 3);
}

type ProduceRequest = [(TopicPartition, Bytes); 1];

/// Writes output 0, and then lets the requests for `batches` time out. The leader has none of them.
/// A batch has one output or four. One further output follows, and has not been sent.
fn in_doubt(batches: &[Range<u8>]) -> (Harness, Leader, Vec<ProduceRequest>) {
    /// Holds four outputs with a value of one byte.
    const BATCH_BYTES: usize = 125;
    let (mut test, mut leader) = (Harness::new(), Leader::default());
    test.machine.writer.config.batch_size = BATCH_BYTES;
    admit(&mut test, 0..1, 1);
    let first = test.produce();
    test.respond(&first, leader.append(&first));

    for batch in batches {
        let value_bytes = if batch.len() == 1 { BATCH_BYTES } else { 1 };
        admit(&mut test, batch.clone(), value_bytes);
    }
    let next = batches.last().unwrap().end;
    admit(&mut test, next..next + 1, 1);
    let mut requests = Vec::new();
    for effect in test.advance() {
        if let Effect::Produce(.., mut batches, _) = effect {
            let (partition, fields, parts) = batches.remove(0);
            requests.push([(partition, fields.encode(&parts.concat()))]);
        }
    }
    assert_eq!(requests.len(), batches.len());
    for (request, batch) in requests.iter().zip(batches) {
        assert_eq!(values(&request[0].1), Vec::from_iter(batch.clone()));
        test.respond(request, ErrorCode::REQUEST_TIMED_OUT);
    }
    (test, leader, requests)
}

/// Lets the leader answer the next request. Returns `None` if there is none.
fn answer(test: &mut Harness, leader: &mut Leader) -> Option<ErrorCode> {
    let request = next_request(test);
    if request.is_empty() {
        return None;
    }
    let code = leader.append(&request);
    test.respond(&request, code);
    Some(code)
}

#[test]
fn a_withdrawal_from_an_unsent_part_does_not_end_the_search() {
    let (mut test, mut leader, requests) = in_doubt(&[1..5, 5..9]);
    leader.append(&requests[0]);
    leader.append(&requests[1]);
    leader.invalid = 1..5;
    // The producer halves the first batch, and has not sent outputs 3 and 4 as a part yet.
    answer(&mut test, &mut leader);
    test.machine.writer.withdraw(&[ticket(3)].into());
    while answer(&mut test, &mut leader).is_some() {}
    assert_eq!(leader.log, Vec::from_iter(0..10));
}

#[test]
fn a_probe_omits_withdrawn_outputs_after_a_substitute_was_out_of_order() {
    let (mut test, mut leader, requests) = in_doubt(&[1..5, 5..9]);
    leader.append(&requests[0]);
    test.machine.writer.withdraw(&[1, 5].map(ticket).into());
    let code = answer(&mut test, &mut leader);
    assert_eq!(code, Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
    leader.invalid = 1..5;
    while answer(&mut test, &mut leader).is_some() {}
    assert_eq!(leader.log, [0, 1, 2, 3, 4, 6, 7, 8, 9]);
}

#[test]
fn a_substitute_is_not_taken_for_a_batch_that_the_search_looks_for() {
    let (mut test, mut leader, requests) = in_doubt(&[1..2, 2..6]);
    leader.append(&requests[0]);
    leader.invalid = 1..2;
    test.machine.writer.withdraw(&[ticket(2)].into());
    answer(&mut test, &mut leader);
    let part = next_request(&mut test);
    assert_eq!(values(&part[0].1), [3, 4, 5]);
    test.respond(&part, ErrorCode::REQUEST_TIMED_OUT);
    // A substitute of one output would have the numbers of the first batch.
    test.machine.writer.withdraw(&[ticket(3)].into());
    while answer(&mut test, &mut leader).is_some() {}
    assert_eq!(leader.log, [0, 1, 4, 5, 6]);
}

#[test]
fn a_late_request_cannot_follow_a_substitute() {
    let (mut test, mut leader, requests) = in_doubt(&[1..2, 2..3, 3..4, 4..5]);
    test.machine.writer.withdraw(&[1, 2].map(ticket).into());
    // A substitute of outputs 3 and 4 would end where the batch of output 3 begins.
    while answer(&mut test, &mut leader).is_some() {
        leader.append(&requests[2]);
    }
    assert_eq!(leader.log, [0, 3, 4, 5]);
}
