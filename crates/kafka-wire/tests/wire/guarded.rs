//! Tests that the guard accepts what `kafka-protocol` encodes, and that the crate can safely decode
//! what the guard accepts.

use crate::allocations::allocated;
use crate::random::Random;
use crate::responses::cases;
use kafka_protocol::messages::ApiKey;
use kafka_wire::guard;
use proptest::prelude::*;

/// The most that `kafka-protocol` may allocate for an accepted message of `len` bytes. The worst
/// case is an empty structure with one unknown tagged field, whose three bytes become a map of
/// about 400.
pub(crate) fn allocation_bound(len: usize) -> usize {
    16 * 1024 + 250 * len
}

/// Counts and lengths that a hostile broker might declare.
const CLAIMS: [&[u8]; 9] = [
    &[0x7f, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xfe],
    &[0x80, 0, 0, 0],
    &[0, 0xff, 0xff, 0xff],
    &[0x7f, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0x7f],
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn the_guard_accepts_what_kafka_protocol_encodes(seed: u64) {
        let mut random = Random::new(seed);
        for case in cases() {
            prop_assert!(!case.schema.has(case.versions.min - 1) && !case.schema.has(case.versions.max + 1));
            for version in case.versions.min..=case.versions.max {
                let mut body = (case.encode)(&mut random, version);
                prop_assert_eq!(guard::skim(case.schema, version, &body), Ok(()));
                let cut = random.0.usize(0..body.len());
                prop_assert!(guard::skim(case.schema, version, &body[..cut]).is_err());
                body.push(0);
                prop_assert!(guard::skim(case.schema, version, &body).is_err());
                prop_assert_eq!(guard::skim_prefix(case.schema, version, &body), Ok(body.len() - 1));
            }
        }
    }

    #[test]
    fn messages_that_pass_the_guard_are_safe_to_decode(seed: u64) {
        let mut random = Random::new(seed);
        for case in cases() {
            for version in case.versions.min..=case.versions.max {
                let whole = (case.encode)(&mut random, version);
                for _ in 0..8 {
                    let body = mutated(&whole, &mut random);
                    if guard::skim(case.schema, version, &body).is_err() {
                        continue;
                    }
                    let (left, bytes) = allocated(|| (case.decode)(&body, version));
                    prop_assert!(left.is_none_or(|left| left == 0), "the crate left {left:?} of {body:x?}");
                    prop_assert!(bytes <= allocation_bound(body.len()), "{bytes} bytes for {body:x?}");
                }
            }
        }
    }
}

pub(crate) fn mutated(whole: &[u8], random: &mut Random) -> Vec<u8> {
    let mut body = whole.to_vec();
    for _ in 0..random.0.usize(1..3) {
        let at = random.0.usize(..body.len());
        match random.0.u8(0..5) {
            0 => body[at] = random.0.u8(..),
            1 => body[at] = body[at].wrapping_add(1),
            2 => body[at] = body[at].wrapping_sub(1),
            3 => body.insert(at, random.0.u8(..)),
            _ => {
                let claim = random.0.choice(CLAIMS).expect("there are some");
                let end = body.len().min(at + claim.len());
                body[at..end].copy_from_slice(&claim[..end - at]);
            }
        }
    }
    body
}

#[test]
fn every_guarded_response_has_a_case() {
    let apis = (0..=i16::MAX).filter_map(|key| ApiKey::try_from(key).ok());
    for name in apis.filter_map(guard::response).map(guard::Schema::name) {
        assert!(cases().any(|case| case.schema.name() == name), "{name}");
    }
}

#[test]
fn a_few_bytes_that_claim_billions_allocate_nothing() {
    // Each message is a few zero bytes that end in a hostile count or length.
    for case in cases() {
        for version in case.versions.min..=case.versions.max {
            for fixed in 0..24 {
                for claim in CLAIMS {
                    let mut body = vec![0; fixed];
                    body.extend_from_slice(claim);
                    let (skimmed, bytes) = allocated(|| guard::skim(case.schema, version, &body));
                    assert_eq!(bytes, 0);
                    if skimmed.is_ok() {
                        let (_, bytes) = allocated(|| (case.decode)(&body, version));
                        assert!(
                            bytes <= allocation_bound(body.len()),
                            "{bytes} bytes for {body:x?}"
                        );
                    }
                }
            }
        }
    }
}
