//! Runs our consumers against three Apache Kafka brokers that are killed, frozen and cut off while
//! leaders move and producers keep writing. No record may be lost, and a pipeline may write no
//! output twice.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, by the wall clock"
)]

mod chaos {
    pub(crate) mod at_least_once;
    pub(crate) mod clients;
    pub(crate) mod contract;
    pub(crate) mod exactly_once;
    pub(crate) mod faults;
    pub(crate) mod markers;
    pub(crate) mod member;
    pub(crate) mod outputs;
    pub(crate) mod partial_commit;
    pub(crate) mod pausing_follower;
    pub(crate) mod pipeline;
    pub(crate) mod pipeline_faults;
    pub(crate) mod producer;
    pub(crate) mod reader;
    pub(crate) mod retry;
    pub(crate) mod run;
    pub(crate) mod setup;
    pub(crate) mod share;
    #[cfg(target_os = "linux")]
    pub(crate) mod silent_join;
    pub(crate) mod takeover;
    pub(crate) mod wait;
}
