//! The task that commits an application's transaction. It runs on the producer's thread, and can
//! outlast its caller.

use std::pin::pin;
use std::time::Duration;

use producer_actor::intake::OpenTransaction;
use producer_actor::{AbortCause, TransactionError, Verdict};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tracing::{error, warn};

use crate::producer::inputs::Inputs;

/// Commits, and leaves the consumer at the first uncommitted input. The next transaction opens only
/// after that.
pub(super) async fn run(
    mut open: OpenTransaction,
    mut inputs: Inputs,
    verdict: oneshot::Receiver<Verdict>,
    max_block: Duration,
    reply: oneshot::Sender<Result<(), TransactionError>>,
) {
    let deadline = Instant::now() + max_block;
    let mut result = request(&mut open, &mut inputs).await;
    match result {
        Ok(()) => inputs.acknowledge(),
        Err(_) if open.is_in_doubt() => {
            let mut resolving = pin!(inputs.resolve(async { verdict.await.unwrap_or_default() }));
            match timeout_at(deadline, &mut resolving).await {
                Ok(Some(partial)) => {
                    report(&open, partial.clone());
                    result = Err(partial);
                }
                Ok(None) => {}
                Err(_) => {
                    respond(reply, result);
                    open.end_turn();
                    if let Some(partial) = resolving.await {
                        report(&open, partial);
                    }
                    return;
                }
            }
        }
        Err(_) => inputs.rewind().await,
    }
    respond(reply, result);
}

async fn request(open: &mut OpenTransaction, inputs: &mut Inputs) -> Result<(), TransactionError> {
    inputs.look_up_earlier_offsets().await;
    match inputs.to_commit().await {
        Ok(offsets) => {
            open.commit(offsets);
            open.result().await
        }
        Err(error) => {
            open.abort(AbortCause::Requested);
            drop(open.result().await);
            Err(error)
        }
    }
}

fn respond(
    reply: oneshot::Sender<Result<(), TransactionError>>,
    result: Result<(), TransactionError>,
) {
    if let Err(Err(error)) = reply.send(result) {
        warn!(%error, "a commit failed after its future was dropped");
    }
}

/// Reports a partial commit. The caller of `commit` can stop waiting at any time, even after the
/// result has been sent.
fn report(open: &OpenTransaction, error: TransactionError) {
    error!(%error, "a commit with an unknown result has failed");
    open.fail_next_begin(error);
}
