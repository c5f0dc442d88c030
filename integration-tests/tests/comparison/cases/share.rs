//! Share groups (KIP-932).

pub(super) mod acknowledgements;
pub(super) mod acls;
pub(super) mod acquisition;
pub(super) mod assignment;
mod group;
pub(super) mod leaders;
pub(super) mod locks;
pub(super) mod members;
pub(super) mod sessions;
