use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kafka_protocol::messages::ApiKey;

/// The APIs that are served, with the versions of Apache Kafka 4.4 that the broker can decode.
const SERVED: [(ApiKey, RangeInclusive<i16>); 35] = [
    (ApiKey::Produce, 3..=13),
    (ApiKey::Fetch, 4..=18),
    (ApiKey::ListOffsets, 1..=10),
    (ApiKey::Metadata, 0..=13),
    (ApiKey::OffsetCommit, 2..=10),
    (ApiKey::OffsetFetch, 1..=10),
    (ApiKey::FindCoordinator, 0..=6),
    (ApiKey::JoinGroup, 0..=9),
    (ApiKey::Heartbeat, 0..=4),
    (ApiKey::LeaveGroup, 0..=5),
    (ApiKey::SyncGroup, 0..=5),
    (ApiKey::DescribeGroups, 0..=6),
    (ApiKey::ListGroups, 0..=5),
    (ApiKey::ConsumerGroupHeartbeat, 0..=1),
    (ApiKey::ConsumerGroupDescribe, 0..=1),
    (ApiKey::ShareGroupHeartbeat, 1..=1),
    (ApiKey::ShareGroupDescribe, 1..=1),
    (ApiKey::ShareFetch, 1..=2),
    (ApiKey::ShareAcknowledge, 1..=2),
    (ApiKey::SaslHandshake, 0..=1),
    (ApiKey::ApiVersions, 0..=5),
    (ApiKey::CreateTopics, 2..=7),
    (ApiKey::DeleteTopics, 1..=6),
    (ApiKey::CreatePartitions, 0..=3),
    (ApiKey::DeleteRecords, 0..=2),
    (ApiKey::DeleteGroups, 0..=2),
    (ApiKey::DescribeConfigs, 1..=4),
    (ApiKey::IncrementalAlterConfigs, 0..=1),
    (ApiKey::InitProducerId, 0..=5),
    (ApiKey::AddPartitionsToTxn, 0..=3),
    (ApiKey::AddOffsetsToTxn, 0..=4),
    (ApiKey::EndTxn, 0..=5),
    (ApiKey::TxnOffsetCommit, 0..=6),
    (ApiKey::OffsetForLeaderEpoch, 2..=4),
    (ApiKey::SaslAuthenticate, 0..=2),
];

/// Kafka advertises Produce from version 0 without serving it, because older librdkafka would
/// otherwise disable compression (KIP-896).
const PRODUCE_OFFERED_FROM: i16 = 0;

/// The versions of each API that the broker offers.
#[derive(Clone, Debug)]
pub(crate) struct Versions {
    served: BTreeMap<i16, (ApiKey, RangeInclusive<i16>)>,
}

impl Default for Versions {
    fn default() -> Self {
        let served = SERVED.map(|(api, versions)| (api as i16, (api, versions)));
        Self {
            served: BTreeMap::from(served),
        }
    }
}

impl Versions {
    /// Restricts an API to the versions in `cap`, and disables it if none remain.
    pub(crate) fn cap(&mut self, api: ApiKey, cap: RangeInclusive<i16>) {
        if let Some((_, versions)) = self.served.get_mut(&(api as i16)) {
            let first = *versions.start().max(cap.start());
            let last = *versions.end().min(cap.end());
            *versions = first..=last;
            if first > last {
                self.remove(api);
            }
        }
    }

    /// Adds the APIs that Kafka serves only with a telemetry plugin.
    pub(crate) fn add_telemetry(&mut self) {
        for api in [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry] {
            self.served.insert(api as i16, (api, 0..=0));
        }
    }

    pub(crate) fn remove(&mut self, api: ApiKey) {
        self.served.remove(&(api as i16));
    }

    /// The API with this key, if it is enabled.
    pub(crate) fn api(&self, key: i16) -> Option<ApiKey> {
        self.served.get(&key).map(|(api, _)| *api)
    }

    pub(crate) fn serves(&self, api: ApiKey, version: i16) -> bool {
        let served = self.served.get(&(api as i16));
        served.is_some_and(|(_, versions)| versions.contains(&version))
    }

    /// Each API's version range, as advertised by ApiVersions.
    pub(super) fn offered(&self) -> impl Iterator<Item = (ApiKey, RangeInclusive<i16>)> {
        let uncapped = self.produce_is_uncapped();
        self.served.values().map(move |(api, versions)| match api {
            ApiKey::Produce if uncapped => (*api, PRODUCE_OFFERED_FROM..=*versions.end()),
            _ => (*api, versions.clone()),
        })
    }

    fn produce_is_uncapped(&self) -> bool {
        let produce = self.served.get(&(ApiKey::Produce as i16));
        produce.is_some_and(|(_, versions)| *versions.start() == 3)
    }
}
