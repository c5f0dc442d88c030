//! API version negotiation with older and newer brokers.

use std::ops::RangeInclusive;
use std::time::Duration;

use consumer_app::{Error, WireError};
use test_broker::{ApiKey, TestBroker};

use crate::support::delivered::Delivered;
use crate::support::traffic::{count, fetches};
use crate::support::{older_broker, poll_error, produce, produce_each, reader_of, run};

/// An empty version range, which removes an API from the broker.
#[expect(clippy::reversed_empty_ranges, reason = "an empty range is meant")]
const NO_VERSION: RangeInclusive<i16> = 1..=0;

/// KIP-511, KIP-896: the consumer uses each API within the version range that the broker supports.
#[test]
fn records_are_read_with_old_and_new_api_versions() {
    let cases = [
        (ApiKey::Fetch, 4, 4),
        (ApiKey::Fetch, 4, 6),
        (ApiKey::Fetch, 4, 7),
        (ApiKey::Fetch, 4, 11),
        (ApiKey::Fetch, 4, 12),
        (ApiKey::Fetch, 4, 13),
        (ApiKey::Fetch, 4, 17),
        (ApiKey::Fetch, 13, 17),
        (ApiKey::Metadata, 0, 1),
        (ApiKey::Metadata, 0, 4),
        (ApiKey::Metadata, 0, 6),
        (ApiKey::Metadata, 0, 8),
        (ApiKey::Metadata, 0, 9),
        (ApiKey::Metadata, 0, 12),
        (ApiKey::ListOffsets, 1, 1),
        (ApiKey::ListOffsets, 1, 3),
        (ApiKey::ListOffsets, 1, 5),
        (ApiKey::ListOffsets, 1, 7),
        (ApiKey::ApiVersions, 0, 0),
        (ApiKey::ApiVersions, 0, 2),
        (ApiKey::ApiVersions, 0, 3),
    ];
    for (api, least, most) in cases {
        run(async {
            let broker = TestBroker::builder()
                .nodes(2)
                .topic("t", 4)
                .api_versions(api, least..=most)
                .start_in_memory()
                .unwrap();
            let mut consumer = reader_of(&broker, 4, &[]).await;
            let mut delivered = Delivered::default();
            for round in 1..=5 {
                produce_each(&broker, 0..4, 1);
                delivered.read_to(&mut consumer, 4 * round).await;
                broker
                    .move_leader("t", 0, 1 + i32::try_from(round % 2).unwrap())
                    .unwrap();
            }
            let used = broker.requests_of(api);
            let used: Vec<_> = used.iter().map(|r| r.api_version).collect();
            // ApiVersions is exempt because the consumer tries its own newest version first.
            let sound = used.iter().all(|v| (least..=most).contains(v));
            assert!(sound || api == ApiKey::ApiVersions, "{api:?} {used:?}");
            assert!(
                fetches(&broker)
                    .iter()
                    .all(|(_, f)| api != ApiKey::Fetch || most >= 7 || f.session_id == 0)
            );
        });
    }
}

#[test]
fn an_api_without_a_common_version_is_named_in_the_error() {
    run(async {
        let broker = older_broker(1, ApiKey::Metadata, NO_VERSION);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let error = poll_error(&mut consumer).await;
        assert!(
            matches!(
                &error,
                Error::Unreachable {
                    source: WireError::UnsupportedVersion { .. }
                }
            ),
            "{error}"
        );
        assert!(error.to_string().contains("Metadata"), "{error}");
    });
    run(async {
        let broker = older_broker(1, ApiKey::Fetch, NO_VERSION);
        produce(&broker, 0, 1);
        let mut consumer = reader_of(&broker, 1, &[("default.api.timeout.ms", "5000")]).await;
        let error = poll_error(&mut consumer).await;
        assert!(matches!(error, Error::BrokerUnusable { .. }), "{error}");
        assert!(error.to_string().contains("Fetch"), "{error}");
        tokio::time::sleep(Duration::from_secs(60)).await;
        let attempts = count(&broker, 1, ApiKey::ApiVersions);
        assert!(attempts <= 200, "{attempts}");
    });
}
