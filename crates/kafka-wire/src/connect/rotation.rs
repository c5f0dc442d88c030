//! The order in which the addresses of a name are tried.
//!
//! Accepting TCP proves little: a load balancer without a backend does so too. An address is
//! therefore on [`Probation`] until the first response after the connection setup arrives from it.
//!
//! Rotating after every disconnect would abandon a working address. The connector learns of the
//! response through a task-local variable, so an application's connector that wraps it has nothing
//! to forward.

use std::cell::Cell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bounds the list of failed addresses, since broker addresses may keep changing.
const MAX_FAILED: usize = 1024;

tokio::task_local! {
    /// Carries a probation from the TCP connector to the connection. The connectors between them
    /// may be the application's, and return only an opaque stream.
    static DIALED: Cell<Option<Probation>>;
}

/// The addresses whose last connection failed, oldest failure first.
#[derive(Debug, Clone, Default)]
pub(super) struct FailedAddresses(Arc<Mutex<VecDeque<SocketAddr>>>);

impl FailedAddresses {
    /// Moves failed addresses to the end. The others keep the resolver's order.
    pub(super) fn sort(&self, addresses: &mut [SocketAddr]) {
        let failed = self.failed();
        addresses.sort_by_key(|address| failed.iter().position(|other| other == address));
    }

    pub(super) fn begin(&self, address: SocketAddr) -> Probation {
        Probation {
            failed_addresses: self.clone(),
            address,
            passed: false,
        }
    }

    fn failed(&self) -> MutexGuard<'_, VecDeque<SocketAddr>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Marks its address as failed when it is dropped before [`pass`](Self::pass). This covers errors,
/// timeouts and cancellation.
#[derive(Debug)]
pub(crate) struct Probation {
    failed_addresses: FailedAddresses,
    address: SocketAddr,
    passed: bool,
}

impl Probation {
    /// Runs a connector, and also returns the probation of the address that it dialed, if any.
    pub(crate) async fn capture<F: Future>(connecting: F) -> (F::Output, Option<Self>) {
        let capturing = async { (connecting.await, DIALED.with(Cell::take)) };
        DIALED.scope(Cell::new(None), capturing).await
    }

    /// Lets the enclosing [`capture`](Self::capture) decide whether the address works. Without one,
    /// an established TCP connection counts as success.
    pub(super) fn hand_over(self) {
        match DIALED.try_with(|_| ()) {
            Ok(()) => DIALED.with(|dialed| dialed.set(Some(self))),
            Err(_) => self.pass(),
        }
    }

    pub(crate) fn pass(mut self) {
        self.passed = true;
    }
}

impl Drop for Probation {
    fn drop(&mut self) {
        let mut failed = self.failed_addresses.failed();
        failed.retain(|address| *address != self.address);
        if !self.passed {
            if failed.len() == MAX_FAILED {
                failed.pop_front();
            }
            failed.push_back(self.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_working_address_stays_first_and_failed_ones_take_turns() {
        let failed_addresses = FailedAddresses::default();
        let tried = [false, true, true, false, false, false, true, true].map(|works| {
            let mut addresses = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
            failed_addresses.sort(&mut addresses);
            let probation = failed_addresses.begin(addresses[0]);
            if works {
                probation.pass();
            }
            addresses[0].port()
        });
        assert_eq!(tried, [1, 2, 2, 2, 3, 1, 2, 2]);
    }
}
