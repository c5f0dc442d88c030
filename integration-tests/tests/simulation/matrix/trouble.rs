//! The troubles of topics, brokers and members, and what an operator does meanwhile. Those of
//! handlers are in [`handler`](super::handler).
//!
//! Each function makes its trouble begin, notes when the product has met it, and returns when it
//! has ended.

pub(super) mod broker;
mod damage;
pub(super) mod member;
pub(super) mod operator;
pub(super) mod topic;
