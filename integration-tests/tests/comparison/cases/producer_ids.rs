//! InitProducerId without a transaction (KIP-98, KIP-360).

use anyhow::Result;
use kafka_protocol::messages::{InitProducerIdRequest, ProducerId, TransactionalId};

use super::versions;
use crate::engine::Pair;
use crate::requests::text;

/// The first version in which a request carries the producer's current id and epoch.
const EPOCH_BUMP: i16 = 3;

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    pair.wait_for_producer_ids(1).await?;
    let new = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(1_000);
    let existing = |id, epoch| {
        let request = new.clone().with_producer_id(ProducerId(id));
        request.with_producer_epoch(epoch)
    };
    let rows = [
        ("new", new.clone(), 0),
        (
            "new, timeout 0",
            new.clone().with_transaction_timeout_ms(0),
            0,
        ),
        (
            "new, timeout -1",
            new.clone().with_transaction_timeout_ms(-1),
            0,
        ),
        (
            "no transactional id",
            new.clone()
                .with_transactional_id(Some(TransactionalId(text("")))),
            0,
        ),
        ("existing producer", existing(1_000, 0), EPOCH_BUMP),
        (
            "existing producer, largest epoch",
            existing(1_000, i16::MAX),
            EPOCH_BUMP,
        ),
        ("id without an epoch", existing(1_000, -1), EPOCH_BUMP),
        ("epoch without an id", existing(-1, 0), EPOCH_BUMP),
        ("negative id", existing(-2, -2), EPOCH_BUMP),
    ];
    for version in versions::<InitProducerIdRequest>() {
        for (case, request, since) in &rows {
            if version >= *since {
                pair.compare(case, version, |_| request.clone()).await?;
            }
        }
    }
    Ok(())
}
