//! Kafka confirms a membership while it holds the member's JoinGroup request.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::kafka::{Partitioning, ProduceSpec};
use integration_tests::{Client, Member};

use super::service::Service;
use super::shared::{COOPERATIVE, KAFKA, classic};

const SESSION: Duration = Duration::from_secs(6);

#[test]
fn a_processor_keeps_working_while_a_cooperative_rebalance_outlasts_its_session() -> Result<()> {
    let name = "long-rebalance";
    let with_session =
        |millis| [classic(COOPERATIVE), vec![("session.timeout.ms", millis)]].concat();
    let mut service = Service::new(&KAFKA, name, 6, Client::Ours, with_session("6000"))?;
    service.start("earliest", Duration::ZERO)?;
    let processor = KAFKA.describe_group(name)?.members.remove(0).id;

    let folder = tempfile::tempdir()?;
    let patient = with_session("300000");
    let join =
        |member: &str| Member::start(&KAFKA, name, Client::Ours, &patient, folder.path(), member);
    let is_stable = |members: usize| {
        let group = KAFKA.describe_group(name)?;
        let shares = Vec::from_iter(group.members.iter().map(|member| member.partitions));
        Ok(group.state == "Stable" && shares == vec![6 / members; members])
    };
    let produce = |service: &Service, label| {
        let mut spec = ProduceSpec::new(name, 6);
        spec.partitioning = Partitioning::RoundRobin;
        service.produce_as(label, spec)
    };
    let mut slow = join("slow")?;
    service.wait_for("two members", |_| is_stable(2))?;
    produce(&service, "before")?;
    service.wait_for("records", |service| Ok(service.handled("before") == 3))?;

    slow.freeze(Instant::now())?;
    let _third = join("third")?;
    let is_waiting = || Ok(KAFKA.describe_group(name)?.state == "PreparingRebalance");
    service.wait_for("a rebalance", |_| is_waiting())?;
    thread::sleep(2 * SESSION);
    produce(&service, "during")?;
    service.wait_for("the retained partitions", |service| {
        Ok(service.handled("during") == 3)
    })?;
    ensure!(is_waiting()?, "the rebalance ended early");

    slow.thaw(Instant::now())?;
    service.wait_for("three members", |_| is_stable(3))?;
    let members = KAFKA.describe_group(name)?.members;
    ensure!(
        members.iter().any(|member| member.id == processor),
        "the processor was removed"
    );
    service.stop()
}
