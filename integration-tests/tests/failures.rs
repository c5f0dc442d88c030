//! Tests our consumer against broker failures and wrong settings.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, in threads of its own"
)]

mod failures {
    pub(crate) mod away;
    pub(crate) mod elections;
    pub(crate) mod follower;
    pub(crate) mod leaders;
    pub(crate) mod recreated;
    pub(crate) mod retries;
    pub(crate) mod wrong;
}
