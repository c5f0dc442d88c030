//! Checks when one processor starts calls: its pauses, holds, concurrency and rate limits.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::checker::journal::{Journal, now};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rate {
    pub(crate) calls: u32,
    pub(crate) period: Duration,
}

/// A change through the processor's handle.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Control {
    Pause,
    Resume,
    Concurrency(usize),
    Rate(Option<Rate>),
}

/// The starts that count against a rate limit.
#[derive(Default)]
struct Window {
    rate: Option<Rate>,
    is_changed: bool,
    starts: VecDeque<Duration>,
}

impl Window {
    fn new(rate: Option<Rate>) -> Self {
        Self {
            rate,
            ..Self::default()
        }
    }

    fn expire(&mut self) {
        let (rate, now) = (self.rate, now());
        self.starts
            .retain(|start| rate.is_some_and(|rate| now <= *start + rate.period));
    }

    /// The calls that still count against the previous limit count against the new one.
    fn change(&mut self, rate: Option<Rate>) {
        self.expire();
        (self.rate, self.is_changed) = (rate, true);
        self.expire();
    }

    /// Returns whether the call has used up the limit.
    fn start(&mut self, journal: &mut Journal) -> Result<bool> {
        let Some(rate) = self.rate else {
            return Ok(false);
        };
        self.expire();
        self.starts.push_back(now());
        let (calls, limit) = (self.starts.len(), rate.calls as usize);
        ensure!(calls <= limit, "it is call {calls} under {rate:?}");
        journal.reach_if(calls == limit && self.is_changed, "a changed rate limit");
        Ok(calls == limit)
    }
}

struct Route {
    initial_concurrency: usize,
    concurrency: usize,
    running: usize,
    is_paused: bool,
    held_until: Duration,
    window: Window,
}

pub(crate) struct Flow {
    routes: Vec<Route>,
    window: Window,
}

impl Flow {
    /// Takes the processor's rate limit, and each route's concurrency and rate limit.
    pub(crate) fn new(rate: Option<Rate>, routes: &[(usize, Option<Rate>)]) -> Self {
        let routes = routes.iter().map(|&(concurrency, rate)| Route {
            initial_concurrency: concurrency,
            concurrency,
            running: 0,
            is_paused: false,
            held_until: Duration::ZERO,
            window: Window::new(rate),
        });
        Self {
            routes: routes.collect(),
            window: Window::new(rate),
        }
    }

    pub(super) fn control(&mut self, scope: Option<usize>, control: Control) {
        if let (None, Control::Rate(rate)) = (scope, control) {
            return self.window.change(rate);
        }
        for (index, route) in self.routes.iter_mut().enumerate() {
            match control {
                _ if scope.is_some_and(|scope| scope != index) => {}
                Control::Pause => route.is_paused = true,
                Control::Resume => (route.is_paused, route.held_until) = (false, Duration::ZERO),
                Control::Concurrency(calls) => route.concurrency = calls,
                Control::Rate(rate) => route.window.change(rate),
            }
        }
    }

    /// A call has returned `Outage::retry_after`.
    pub(super) fn hold(&mut self, route: usize, delay: Duration) {
        let until = &mut self.routes[route].held_until;
        *until = (now() + delay).max(*until);
    }

    pub(super) fn start(&mut self, route: usize, journal: &mut Journal) -> Result<()> {
        let route = &mut self.routes[route];
        route.running += 1;
        let (running, concurrency) = (route.running, route.concurrency);
        ensure!(!route.is_paused, "the route is paused");
        ensure!(
            route.held_until <= now(),
            "the route is held until {:?}",
            route.held_until
        );
        ensure!(
            running <= concurrency,
            "{running} calls run in {concurrency} slots"
        );
        let initial = route.initial_concurrency;
        journal.reach_if(running > initial, "a raised concurrency");
        journal.reach_if(
            running == concurrency && concurrency < initial,
            "a lowered concurrency",
        );
        journal.reach_if(route.held_until == now(), "the end of a hold");
        let is_route_full = route.window.start(journal)?;
        journal.reach_if(is_route_full, "a route's rate limit");
        let is_full = self.window.start(journal)?;
        journal.reach_if(is_full, "the processor's rate limit");
        Ok(())
    }

    pub(super) fn end(&mut self, route: usize) {
        self.routes[route].running -= 1;
    }
}
