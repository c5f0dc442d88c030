//! Combines repeated runs of a setting.

use integration_tests::lab::{median, median_by};

use super::broker::Logged;
use super::lane::Measured;

/// Returns each mode's medians, computed separately for each field.
pub(crate) fn medians(runs: &[Vec<Measured>]) -> Vec<Measured> {
    let modes = runs.first().map_or(0, Vec::len);
    (0..modes)
        .map(|mode| {
            let of_mode: Vec<Measured> = runs.iter().map(|run| run[mode]).collect();
            medians_of(&of_mode)
        })
        .collect()
}

fn medians_of(all: &[Measured]) -> Measured {
    let real = |of: fn(&Measured) -> f64| median(all.iter().map(of));
    let whole = |of: fn(&Measured) -> u64| median_by(all.iter().map(of), Ord::cmp);
    let known = |of: fn(&Measured) -> Option<u64>| median_by(all.iter().map(of), Ord::cmp);
    Measured {
        mode: all[0].mode,
        seconds: real(|one| one.seconds),
        evictions: real(|one| one.evictions),
        id_not_found: real(|one| one.id_not_found),
        requests: real(|one| one.requests),
        request_bytes: real(|one| one.request_bytes),
        response_bytes: real(|one| one.response_bytes),
        logged: Logged {
            created: whole(|one| one.logged.created),
            rejected: whole(|one| one.logged.rejected),
            evicted_by_age: whole(|one| one.logged.evicted_by_age),
            evicted_by_size: whole(|one| one.logged.evicted_by_size),
            forgotten: whole(|one| one.logged.forgotten),
        },
        sessions: real(|one| one.sessions),
        size: real(|one| one.size),
        lowest_size: real(|one| one.lowest_size),
        records: whole(|one| one.records),
        touches: known(|one| one.touches),
        released: known(|one| one.released),
    }
}
