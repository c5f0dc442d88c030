//! An operator who pauses one processor, changes its limits and gives up its records, through its handle.

use std::convert::Infallible;

use consumer_app::processor::{ControlError, ProcessorHandle};
use tokio::time::sleep;

use super::controls::{Entry, ROUTES, random_rate};
use super::member::Member;
use super::{Trouble, millis};
use crate::checker::journal::now;
use crate::checker::processor::flow::Control;
use crate::checker::processor::marks::Request;
use crate::groups::lock;

/// Acts while the run has trouble or slow calls. Its limits remain while the group settles, but its pauses do not.
pub(super) async fn operate(member: &Member, handle: &ProcessorHandle) -> Infallible {
    let controls = member.plan.controls;
    if !controls.uses_handle {
        return std::future::pending().await;
    }
    loop {
        let route = fastrand::usize(..=ROUTES.len());
        let route = (controls.entry == Entry::Routes && route < ROUTES.len()).then_some(route);
        let is_paused = handle.metrics().is_paused;
        match fastrand::u8(..8) {
            _ if member.is_fast() && is_paused => apply(member, handle, None, Control::Resume),
            _ if member.is_fast() => {}
            0..4 if is_paused => apply(member, handle, route, Control::Resume),
            0 => apply(member, handle, route, Control::Pause),
            1 => {
                let calls = 1 << fastrand::u8(..6);
                apply(member, handle, route, Control::Concurrency(calls));
            }
            2 => {
                let rate = (fastrand::u8(..3) > 0).then(random_rate);
                apply(member, handle, route, Control::Rate(rate));
            }
            3 => apply(member, handle, route, Control::Resume),
            // After a topic is recreated, a partition and an offset do not say which record is meant.
            _ if member.plan.deletes_topics => {}
            _ => dismiss(member, handle).await,
        }
        sleep(millis(20..700)).await;
    }
}

fn apply(member: &Member, handle: &ProcessorHandle, route: Option<usize>, control: Control) {
    let metrics = handle.metrics();
    let handle = route.map_or_else(|| handle.clone(), |route| handle.route(ROUTES[route]));
    let result = match control {
        Control::Pause => handle.pause(),
        Control::Resume => handle.resume(),
        Control::Concurrency(calls) => handle.set_concurrency(calls),
        Control::Rate(Some(rate)) => handle.set_rate_limit(rate.calls, rate.period),
        Control::Rate(None) => handle.clear_rate_limit(),
    };
    let mut checker = lock(&member.checker);
    checker.journal.reach_if(
        metrics.is_paused && metrics.waiting > 0 && metrics.in_flight == 0,
        "a pause with waiting records",
    );
    match result {
        Ok(()) => checker.controlled(&member.name, route, control),
        Err(ControlError::Stopped) => {}
        Err(error) => checker.journal.violation(error),
    }
}

/// Gives up a partition's oldest record or a later one, in whatever state that is.
async fn dismiss(member: &Member, handle: &ProcessorHandle) {
    let (metrics, name) = (handle.metrics(), &member.name);
    let Some(oldest) = fastrand::choice(&metrics.oldest_unfinished) else {
        return;
    };
    let partition = &oldest.partition;
    let Some((log, _)) = lock(&member.checker).log(partition) else {
        return;
    };
    let request = Request {
        log,
        offset: oldest.offset + fastrand::i64(-10..10).max(0),
        wants_letter: fastrand::bool(),
    };
    let (was_running, began) = (lock(&member.checker).requested(name, request), now());
    let result = match request.wants_letter {
        true => handle.dead_letter(partition, request.offset).await,
        false => handle.skip(partition, request.offset).await,
    };
    let mut checker = lock(&member.checker);
    let line = format_args!("{name}: {request:?} has returned {result:?}");
    match &result {
        Ok(()) => {
            checker.request_granted(name, request, was_running);
            (checker.journal).reach_if(metrics.is_paused, "a record dismissed during a pause");
        }
        Err(ControlError::NotUnfinished { .. } | ControlError::Stopped) if began == now() => {
            checker.request_rejected(request);
        }
        // A drain may end during the request, and a record that must be fetched again depends on the network.
        Err(ControlError::NotUnfinished { .. } | ControlError::NotWritten) => {
            checker.journal.note(line);
        }
        Err(ControlError::StillRunning { .. }) if member.plan.trouble == Trouble::Faults => {
            checker.journal.note(line);
        }
        Err(_) => checker.journal.violation(line),
    }
}
