use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;

/// A member of a classic group.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    /// `group.instance.id` of a static member (KIP-345).
    pub(crate) instance: Option<Arc<str>>,
    pub(crate) client_id: String,
    pub(super) rebalance_timeout: Duration,
    pub(super) session_timeout: Duration,
    /// The supported protocols and their metadata, in order of preference.
    pub(crate) protocols: Vec<(StrBytes, Bytes)>,
    pub(crate) assignment: Bytes,
    /// Whether this is the member's first join, during which a pending request does not keep its
    /// session alive.
    pub(super) is_new: bool,
    pub(super) joining: Option<oneshot::Sender<JoinGroupResponse>>,
    pub(super) syncing: Option<oneshot::Sender<SyncGroupResponse>>,
}

impl Member {
    /// A copy of the member as persisted in `__consumer_offsets`, without pending requests.
    pub(super) fn persisted(&self) -> Self {
        Self {
            id: Arc::clone(&self.id),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            rebalance_timeout: self.rebalance_timeout,
            session_timeout: self.session_timeout,
            protocols: self.protocols.clone(),
            assignment: self.assignment.clone(),
            is_new: false,
            joining: None,
            syncing: None,
        }
    }

    /// Whether a pending JoinGroup or SyncGroup keeps the session alive without heartbeats.
    pub(super) fn waits(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }

    pub(super) fn supports(&self, protocol: &str) -> bool {
        self.protocols
            .iter()
            .any(|(own, _)| own.as_str() == protocol)
    }

    /// The metadata that the member sent for a protocol.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let mut protocols = self.protocols.iter();
        let found = protocols.find(|(own, _)| own.as_str() == protocol);
        found
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }

    /// Completes the pending JoinGroup, if there is one.
    pub(super) fn respond_to_join(&mut self, response: JoinGroupResponse) {
        if let Some(waiting) = self.joining.take() {
            let _ = waiting.send(response);
        }
    }

    /// Completes the pending SyncGroup. Returns whether there was one.
    pub(super) fn respond_to_sync(&mut self, response: SyncGroupResponse) -> bool {
        let waiting = self.syncing.take();
        let did = waiting.is_some();
        if let Some(waiting) = waiting {
            let _ = waiting.send(response);
        }
        did
    }

    /// Fails the member's pending JoinGroup and SyncGroup.
    pub(super) fn fail_pending(&mut self, member_id: &str, error: ResponseError) {
        self.respond_to_join(super::join_error(member_id, error));
        self.respond_to_sync(super::sync_error(error));
    }
}
