//! Consumer groups: commits, assignment, rebalance listeners and coordinator faults.

mod churn;
mod commit_isolation;
mod commits;
mod coordinator;
mod failures;
mod full_buffer;
mod handover;
mod large;
mod librdkafka_mock;
mod listener;
mod membership;
mod metrics;
mod own_offsets;
mod pace;
mod partition_streams;
mod reassigned_topics;
mod recreated_topics;
mod renewal;
mod sessions;
mod slow_assignor;
pub(crate) mod slow_close;
mod static_restarts;
mod store;
mod subscription;
pub(crate) mod support;
mod unawaited_commits;
mod unchanged;
