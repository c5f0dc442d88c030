//! One pass over the addresses that can serve a Metadata request.
//!
//! As for a consumer, a silent address delays the next only briefly, and an error is final only
//! when every address has failed. A call has a deadline, however, so a slow request continues
//! beside the next one instead of being repeated later.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use kafka_types::{ErrorCode, Peer};
use tokio::time::timeout;
use tracing::warn;

use super::RequestError;
use crate::refresh::FIRST_LIMIT;

/// Returns the first successful response. The second list is tried only after all of the first have
/// failed.
pub(super) async fn first_response<T, F: Future<Output = Result<T, RequestError>>>(
    lists: [Vec<Peer>; 2],
    request: impl Fn(Peer) -> F,
) -> Result<T, RequestError> {
    let mut failure: Option<RequestError> = None;
    for peers in lists {
        let mut untried = peers.into_iter();
        let mut pending = Vec::new();
        loop {
            if let Some(peer) = untried.next() {
                pending.push(Box::pin(request(peer)));
            }
            if pending.is_empty() {
                break;
            }
            let error = match timeout(FIRST_LIMIT, next_result(&mut pending)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) if concerns_every_address(&error) => return Err(error),
                Ok(Err(error)) => error,
                Err(_) => continue,
            };
            if !error.is_retriable() {
                // The call may succeed, or return the error of another address.
                warn!(%error, "address unusable");
            }
            // The call is retried if any address may recover.
            if !failure.as_ref().is_some_and(RequestError::is_retriable) {
                failure = Some(error);
            }
        }
    }
    Err(failure.unwrap_or(RequestError::NO_BROKER))
}

/// Sends all requests at once, and returns the first successful response. `None` if none arrives
/// within `limit`.
pub(super) async fn any_response<T, F: Future<Output = Result<T, RequestError>>>(
    peers: Vec<Peer>,
    limit: Duration,
    request: impl Fn(Peer) -> F,
) -> Result<Option<T>, RequestError> {
    let mut pending = Vec::from_iter(peers.into_iter().map(|peer| Box::pin(request(peer))));
    let first = async {
        while !pending.is_empty() {
            match next_result(&mut pending).await {
                Ok(response) => return Ok(Some(response)),
                Err(error) if concerns_every_address(&error) => return Err(error),
                Err(_) => {}
            }
        }
        Ok(None)
    };
    timeout(limit, first).await.unwrap_or(Ok(None))
}

fn concerns_every_address(error: &RequestError) -> bool {
    match error {
        RequestError::Connection(source) if source.is_final_rejection() => true,
        _ => error.code() == Some(ErrorCode::REBOOTSTRAP_REQUIRED),
    }
}

/// Waits for any of the futures, and removes it.
async fn next_result<F: Future>(pending: &mut Vec<Pin<Box<F>>>) -> F::Output {
    let (index, result) = poll_fn(|context| {
        for (index, future) in pending.iter_mut().enumerate() {
            if let Poll::Ready(result) = future.as_mut().poll(context) {
                return Poll::Ready((index, result));
            }
        }
        Poll::Pending
    })
    .await;
    drop(pending.remove(index));
    result
}
