//! What a route with a delay costs the fetches of other routes.

use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Route};
use consumer_app::testing::{self, ApiKey, TestBroker, run, sleep};

/// The Fetch requests for a backlog of one partition, beside a route with 36 empty partitions.
fn fetches_beside_an_idle_route(delay: Option<Duration>) -> usize {
    run(async {
        let builder = TestBroker::builder().topic("t", 12).topic("idle", 36);
        let broker = builder.start_in_memory().unwrap();
        for batch in 0..600 {
            let value = vec![7_u8; 25_000 + batch * 7919 % 35_000];
            broker.produce("t", 0, [value]).unwrap();
        }
        let handler = async |_: Delivery| Ok::<_, BoxError>(());
        let idle = match delay {
            Some(delay) => Route::topic("idle", handler).delay(delay),
            None => Route::topic("idle", handler),
        };
        let router = testing::builder(&broker).group_id("g").router().local();
        let router = router.route(Route::topic("t", handler)).route(idle);
        let handle = router.handle();
        tokio::task::spawn_local(router.run_routes());
        while handle.metrics().succeeded < 600 {
            sleep(Duration::from_millis(10)).await;
        }
        broker.requests_of(ApiKey::Fetch).len()
    })
}

#[test]
fn an_idle_route_with_a_delay_does_not_shrink_the_fetches_of_another() {
    let usual = fetches_beside_an_idle_route(None);
    let fetches = fetches_beside_an_idle_route(Some(Duration::from_secs(60)));
    println!("{fetches} fetches, and {usual} without the delay");
    assert!(fetches <= usual + usual / 4);
}
