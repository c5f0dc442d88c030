//! What an exactly-once processor needs, without starting a transaction.
//!
//! A broker receives EndTxn for a producer id that cannot exist. It checks the WRITE ACL first, and
//! then rejects the id or responds with NOT_COORDINATOR. InitProducerId would fence a running
//! static member.

use kafka_protocol::messages::{
    EndTxnRequest, InitProducerIdRequest, TransactionalId, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use kafka_wire::ErrorCode;
use kafka_wire::control::ControlClient;

use super::probe::Prober;
use super::{Finding, Step, Subject};
use crate::producer_keys::{self, Writes};

/// The versions of Kafka 2.5, which added epoch bumps (KIP-360) and member fencing (KIP-447).
const FENCING_SINCE: i16 = 3;

pub(super) async fn check(prober: &Prober, client: &ControlClient) -> Vec<Finding> {
    let config = &prober.config;
    let subject = Subject::Transactions;
    let missing_group = config
        .group_id()
        .is_none()
        .then_some("exactly-once needs group.id");
    if let Some(rule) =
        missing_group.or_else(|| producer_keys::violation(config, Writes::Transactions))
    {
        return vec![subject.failed(Step::Config, rule)];
    }
    let versions = [
        client.version::<InitProducerIdRequest>(),
        client.version::<TxnOffsetCommitRequest>(),
    ];
    if !versions
        .iter()
        .all(|version| matches!(version, Ok(FENCING_SINCE..)))
    {
        return vec![subject.failed(
            Step::Versions,
            "transactions need Kafka 2.5 or later; upgrade the brokers",
        )];
    }
    let id = producer_keys::transactional_id(config);
    let request = EndTxnRequest::default()
        .with_transactional_id(TransactionalId(StrBytes::from(id.clone())))
        .with_producer_id((-1).into())
        .with_producer_epoch(-1);
    let access = match prober
        .call(client, &request)
        .await
        .map(|response| ErrorCode(response.error_code))
    {
        Err(detail) => subject.failed(Step::Access, detail),
        Ok(code @ ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED) => {
            let remedy = "grant this principal the WRITE and DESCRIBE ACLs on transactional ids with its prefix";
            subject.failed(Step::Access, format!("{code} for {id}; {remedy}"))
        }
        Ok(_) => subject.passed(Step::Access, format!("WRITE allowed on {id}")),
    };
    vec![subject.passed(Step::Versions, "Kafka 2.5 or later"), access]
}
