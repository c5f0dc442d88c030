//! Limits the Metadata requests that only check whether a broker responds.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use kafka_types::Address;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::RequestError;

/// For how long a response makes a probe unnecessary.
const RECENT: Duration = Duration::from_secs(1);

type ProbeResult = Result<(), RequestError>;

#[derive(Debug, Default)]
pub(super) struct LivenessProbe {
    last_response: RefCell<Option<(Address, Instant)>>,
    next: RefCell<Rc<OnceCell<ProbeResult>>>,
}

impl LivenessProbe {
    pub(super) fn record_response(&self, address: Address) {
        self.last_response.replace(Some((address, Instant::now())));
    }

    /// Any response of the probed broker shows that it still works.
    pub(super) fn renew(&self, address: &Address) {
        if let Some((from, at)) = &mut *self.last_response.borrow_mut()
            && from == address
        {
            *at = Instant::now();
        }
    }

    pub(super) fn forget_response(&self) {
        self.last_response.take();
    }

    pub(super) fn is_needed(&self, address: &Address) -> bool {
        let last = self.last_response.borrow();
        last.as_ref()
            .is_none_or(|(from, at)| from != address || at.elapsed() >= RECENT)
    }

    /// Runs one request for all concurrent callers. If its caller is cancelled, another takes over.
    pub(super) async fn share(&self, request: impl Future<Output = ProbeResult>) -> ProbeResult {
        let shared = Rc::clone(&self.next.borrow());
        let run = || async {
            let outcome = request.await;
            self.next.take();
            outcome
        };
        shared.get_or_init(run).await.clone()
    }
}
