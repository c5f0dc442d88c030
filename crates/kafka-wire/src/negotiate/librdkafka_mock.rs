//! Corrects the version list of librdkafka's mock cluster, which applications use in their tests.
//!
//! Since librdkafka 2.1, the mock lists versions of the group APIs that it parses in the layout of
//! an older version. It then closes the connection or sends a malformed response. librdkafka's own
//! consumer never sends those versions.

use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::VersionRange;

/// Each API, the maximum that the mock wrongly lists, and the newest version that it implements. A
/// mock that lists another maximum is trusted.
const BROKEN: [(ApiKey, i16, i16); 4] = [
    // In the next three APIs, the mock lacks the compact arrays of flexible versions (KIP-482).
    (ApiKey::OffsetCommit, 8, 7),
    (ApiKey::JoinGroup, 6, 5),
    (ApiKey::SyncGroup, 4, 3),
    // The mock's LeaveGroup lacks the list of members (KIP-345).
    (ApiKey::LeaveGroup, 4, 2),
];

/// The maxima that identify the mock. Kafka 4.4 has no Heartbeat v5, and the release that added v4
/// also added ApiVersions v3.
const SIGNATURE: [(ApiKey, i16); 2] = [(ApiKey::Heartbeat, 5), (ApiKey::ApiVersions, 2)];

/// Whether `ranges` is the mock's list.
pub(super) fn matches(ranges: &[(i16, VersionRange)]) -> bool {
    SIGNATURE.iter().all(|&(api, max)| {
        let mut ranges = ranges.iter();
        ranges.any(|(key, range)| *key == api as i16 && range.max == max)
    })
}

/// Lowers the maxima in the mock's list to those that it implements.
pub(super) fn remove_broken_versions(ranges: &mut [(i16, VersionRange)]) {
    for (key, range) in ranges {
        for (api, listed, implemented) in BROKEN {
            if *key == api as i16 && range.max == listed {
                range.max = implemented;
            }
        }
    }
}
