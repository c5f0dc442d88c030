use super::*;
use crate::FetchFuture;

const SECOND: Duration = Duration::from_secs(1);

/// Issues the number of the request as its token.
#[derive(Default)]
struct Script {
    requests: u32,
    delay: Duration,
    lifetime: Duration,
    failure: Option<FetchError>,
}

type Shared = Arc<Mutex<Script>>;

impl Provider for Shared {
    fn fetch(&self) -> FetchFuture<'_> {
        let mut script = self.lock().unwrap();
        script.requests += 1;
        let issued = Issued::new(&script.requests.to_string(), script.lifetime);
        let (result, delay) = (script.failure.clone().map_or(issued, Err), script.delay);
        Box::pin(async move {
            sleep(delay).await;
            result
        })
    }
}

fn setup() -> (Shared, TokenCache) {
    let script = Shared::default();
    script.lock().unwrap().lifetime = 60 * SECOND;
    (
        Arc::clone(&script),
        TokenCache::new(script, RefreshPolicy::default()),
    )
}

fn token(number: u32) -> Token {
    Token::new(&number.to_string()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn concurrent_and_cancelled_callers_share_one_request() {
    let (script, cache) = setup();
    script.lock().unwrap().delay = 5 * SECOND;
    assert!(timeout(SECOND, cache.token()).await.is_err());
    assert_eq!(
        tokio::join!(cache.token(), cache.token()),
        (Ok(token(1)), Ok(token(1)))
    );
}

#[tokio::test(start_paused = true)]
async fn tokens_are_refreshed_early_until_the_cache_is_dropped() {
    let (script, cache) = setup();
    cache.token().await.unwrap();
    sleep(47 * SECOND).await;
    assert_eq!(cache.token().await, Ok(token(1)));
    sleep(5 * SECOND).await;
    assert_eq!(script.lock().unwrap().requests, 2);
    assert_eq!(cache.token().await, Ok(token(2)));
    drop(cache);
    sleep(600 * SECOND).await;
    assert_eq!(script.lock().unwrap().requests, 2);
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_hidden_until_the_token_expires() {
    for failure in [FetchError::Unavailable, FetchError::Invalid] {
        let (script, cache) = setup();
        cache.token().await.unwrap();
        let failure = failure("down".to_owned());
        let is_rejection = matches!(failure, FetchError::Invalid(_));
        script.lock().unwrap().failure = Some(failure);
        sleep(54 * SECOND).await;
        assert_eq!(cache.token().await, Ok(token(1)));
        for _ in 0..30 {
            sleep(2 * SECOND).await;
            assert_eq!(cache.token().await, Err("down".to_owned()));
            assert_eq!(cache.is_denied(), is_rejection);
        }
        // One success, eight attempts until the backoff reaches 10 s, and five or six more.
        assert!((14..=15).contains(&script.lock().unwrap().requests));
        script.lock().unwrap().failure = None;
        sleep(11 * SECOND).await;
        assert!(cache.token().await.is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn denied_credentials_are_retried_at_the_maximum_backoff() {
    let (script, cache) = setup();
    script.lock().unwrap().failure = Some(FetchError::Denied("401".to_owned()));
    assert!(cache.token().await.is_err() && cache.is_denied());
    script.lock().unwrap().failure = None;
    sleep(7 * SECOND).await;
    assert!(cache.token().await.is_err());
    sleep(4 * SECOND).await;
    assert_eq!(cache.token().await, Ok(token(2)));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_token_is_replaced_unless_it_is_new() {
    let (_, cache) = setup();
    cache.token().await.unwrap();
    for expected in [1, 2, 2] {
        cache.rejected(&token(1));
        assert_eq!(cache.token().await, Ok(token(expected)));
        sleep(REPLACEABLE_AFTER).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_hanging_provider_times_out() {
    let (script, cache) = setup();
    script.lock().unwrap().delay = 3600 * SECOND;
    assert!(cache.token().await.unwrap_err().contains("timed out"));
}

#[tokio::test(start_paused = true)]
async fn an_expired_token_is_an_error_and_an_endless_one_is_accepted() {
    let (script, cache) = setup();
    script.lock().unwrap().lifetime = Duration::ZERO;
    assert!(cache.token().await.unwrap_err().contains("expired") && cache.is_denied());
    script.lock().unwrap().lifetime = Duration::MAX;
    sleep(SECOND).await;
    assert_eq!(cache.token().await, Ok(token(2)));
}

#[tokio::test(start_paused = true)]
async fn extensions_are_validated_and_attached() {
    assert!(setup().1.with_extension("auth", "x").is_none());
    let cache = setup().1.with_extension("pool", "p-1").unwrap();
    assert_eq!(
        cache.token().await.ok(),
        token(1).with_extension("pool", "p-1")
    );
}
