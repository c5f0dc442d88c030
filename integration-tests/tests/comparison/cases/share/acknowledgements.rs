//! Valid and invalid acknowledgements.

use anyhow::Result;

use super::group::Group;
use crate::engine::Pair;
use crate::requests::share::{
    ACCEPT, GAP, REJECT, RELEASE, RENEW, ack, acknowledge, fetch, idle, open,
};

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    for (name, version, carrier) in [
        ("alone-1", 1, acknowledge as fn() -> _),
        ("alone-2", 2, acknowledge),
        ("in-fetch", 2, idle),
    ] {
        let mut group = Group::with_batches(pair, name, &[], 2).await?;
        group.version = version;
        let accept = |offsets| carrier().ack(offsets, ACCEPT);
        group
            .run([
                ("open", open().records(10)),
                ("another member", open().by("b")),
                ("descending", accept(5..=6).ack(1..=2, ACCEPT)),
                ("one offset overlaps", accept(1..=2).ack(2..=3, ACCEPT)),
                ("reversed", carrier().batch(0, (2, 1), &[ACCEPT])),
                ("no types", carrier().batch(0, (1, 2), &[])),
                ("too few types", carrier().batch(0, (1, 3), &[ACCEPT; 2])),
                ("unknown type", carrier().ack(1..=1, 5)),
                ("undeclared renewal", carrier().ack(1..=1, RENEW)),
                ("never acquired", accept(20..=20)),
                ("partly acquired", accept(10..=20).by("b")),
                ("held by another", accept(10..=19)),
                ("one good range", accept(1..=1).ack(10..=10, ACCEPT)),
                ("it was not applied", accept(1..=1)),
                ("twice", accept(1..=1)),
                ("first", accept(0..=0)),
                ("below the start offset", accept(0..=1)),
                ("across the start offset", accept(0..=2)),
                (
                    "each type",
                    acknowledge().batch(0, (3, 6), &[RELEASE, GAP, REJECT, ACCEPT]),
                ),
                ("released", ack(3..=3, ACCEPT)),
                ("redelivery", fetch()),
                ("release and fetch", fetch().ack(7..=7, RELEASE).late()),
                ("the rest", accept(3..=3).ack(7..=9, REJECT)),
                ("the other's", accept(10..=19).by("b")),
                ("all finished", accept(0..=19)),
                ("nothing in flight", accept(20..=20)),
            ])
            .await?;
    }
    Ok(())
}
