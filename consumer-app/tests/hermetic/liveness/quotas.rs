//! Client quotas: the id that brokers apply them to, and throttled responses.

use std::time::Duration;

use test_broker::{ApiKey, Fault};

use crate::support::log::logged;
use crate::support::{broker, broker_with, builder, produce, read, reader_of, run};

#[test]
fn an_empty_client_id_is_generated_as_in_java() {
    run(async {
        let broker = broker(1);
        let unnamed = || builder(&broker).client_id("");
        let [first, second, long] = [
            unnamed(),
            unnamed(),
            unnamed().group_id(&"g".repeat(32_767)),
        ]
        .map(|builder| {
            builder
                .spawn_local()
                .unwrap()
                .config()
                .client_id()
                .to_owned()
        });
        assert!(first.starts_with("consumer-null-"), "{first}");
        assert_ne!(first, second);
        assert!(long.len() <= 32_767);

        produce(&broker, 0, 1);
        let mut member = unnamed()
            .group_id("g")
            .set("group.instance.id", "a")
            .spawn_local()
            .unwrap();
        broker.clear_requests();
        member.subscribe(["t"]).await.unwrap();
        read(&mut member, 1).await;
        for request in broker.requests() {
            assert_eq!(request.client_id.as_deref(), Some("consumer-g-a"));
        }
    });
}

#[test]
fn a_long_throttle_time_is_not_reported_as_a_client_fault() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker_with(&[1]);
            broker.inject(
                Fault::throttle(Duration::from_secs(120))
                    .on(ApiKey::Fetch)
                    .times(1),
            );
            let mut consumer = reader_of(&broker, 1, &[]).await;
            assert!(
                consumer
                    .poll(Duration::from_secs(100))
                    .await
                    .unwrap()
                    .is_empty()
            );
            assert_eq!(read(&mut consumer, 1).await, [0]);
        });
    });
    assert_eq!(log, "");
}
