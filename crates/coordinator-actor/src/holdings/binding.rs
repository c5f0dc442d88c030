//! Decides whether the group's commits carry topic ids. A member takes the others to commit in the
//! same way as itself.

use buffer_actor::CommitBinding;
use kafka_wire::control::ControlClient;

use super::Holdings;

/// The commits in which the coordinator accepts topic ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum IdSupport {
    #[default]
    None,
    /// OffsetCommit v10.
    Plain,
    /// Also TxnOffsetCommit v6, which needs `transaction.version` 2 (KIP-1319).
    Transactional,
}

impl IdSupport {
    pub(crate) fn of(client: &ControlClient) -> Self {
        let level = client.versions().finalized_feature("transaction.version");
        let is_transactional = client.can_txn_commit_by_topic_id() && level >= Some(2);
        match (client.can_commit_by_topic_id(), is_transactional) {
            (false, _) => Self::None,
            (true, false) => Self::Plain,
            (true, true) => Self::Transactional,
        }
    }
}

/// What commits the member's offsets. Each value overrides those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Committer {
    #[default]
    Unknown,
    Consumer,
    /// The application has read the member's identity, and its own producer may commit by name.
    Application,
    /// An exactly-once processor, which reads the identity too.
    Processor,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Binding {
    support: IdSupport,
    committer: Committer,
}

impl Binding {
    const fn get(self) -> CommitBinding {
        match (self.committer, self.support) {
            (Committer::Consumer, IdSupport::Plain | IdSupport::Transactional)
            | (Committer::Processor, IdSupport::Transactional) => CommitBinding::ById,
            _ => CommitBinding::ByName,
        }
    }
}

impl Holdings {
    pub(crate) fn note_support(&mut self, support: IdSupport) {
        self.rebind(Binding {
            support,
            ..self.binding
        });
    }

    pub(crate) fn note_committer(&mut self, committer: Committer) {
        self.rebind(Binding {
            committer: committer.max(self.binding.committer),
            ..self.binding
        });
    }

    fn rebind(&mut self, binding: Binding) {
        if self.binding != binding {
            self.binding = binding;
            self.shared.set_commit_binding(binding.get());
        }
    }
}
