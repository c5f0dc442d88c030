//! Tests our consumer and producer against broker failures and wrong settings.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, in threads of its own"
)]

mod failures {
    pub(crate) mod broker_outage;
    pub(crate) mod elections;
    pub(crate) mod leaders;
    pub(crate) mod min_in_sync;
    pub(crate) mod misconfiguration;
    pub(crate) mod reader_process;
    pub(crate) mod recreated;
    pub(crate) mod retries;
    pub(crate) mod reused_address;
}

#[tokio::test]
async fn clients_stay_in_their_cluster_when_another_takes_a_brokers_address() -> anyhow::Result<()>
{
    failures::reused_address::check(integration_tests::kafka::Cluster::builder()).await
}
