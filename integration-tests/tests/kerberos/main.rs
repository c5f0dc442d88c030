//! GSSAPI against an MIT KDC and Apache Kafka. The scenarios share the KDC and stop it, so they run
//! in sequence.

mod kdc;

use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use consumer_app::check::{Check, Step};
use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig, OffsetReset};
use integration_tests::kafka::{Cluster, ProduceSpec};
use tokio::time::{sleep, timeout};

use self::kdc::{Kdc, tool};

const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";
const LIMIT: Duration = Duration::from_secs(90);
const RECORDS: u64 = 100;

/// The Kerberos library is configured through the environment, so the program runs itself again in
/// a temporary directory.
fn main() -> Result<()> {
    if env::args().any(|argument| argument == "--in-realm") {
        return scenarios();
    }
    let directory = tempfile::tempdir()?;
    let files = [
        ("KRB5_CONFIG", "krb5.conf"),
        ("KRB5_KDC_PROFILE", "unused.conf"),
        ("KRB5CCNAME", "default.cache"),
        ("KRB5_CLIENT_KTNAME", "default.keytab"),
    ];
    let status = Command::new(env::current_exe()?)
        .arg("--in-realm")
        .current_dir(&directory)
        .envs(files.map(|(name, file)| (name, directory.path().join(file))))
        .status()?;
    ensure!(status.success(), "{status}");
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn scenarios() -> Result<()> {
    let mut realm = Realm::start().await?;
    let mut failed = 0;
    macro_rules! run {
        ($($scenario:ident),+) => {$(
            let result = $scenario(&mut realm).await;
            println!("{}: {result:?}", stringify!($scenario));
            failed += usize::from(result.is_err());
        )+};
    }
    run!(
        mistakes_are_reported_with_a_remedy,
        keytabs_of_both_dialects_log_in_once,
        ticket_caches_are_used_and_a_keytab_is_the_fallback,
        tickets_are_replaced_for_reauthentication,
        an_unresponsive_kdc_does_not_block_the_io_thread,
        a_consumer_recovers_from_a_kdc_outage
    );
    ensure!(failed == 0, "{failed} scenarios failed");
    Ok(())
}

struct Realm {
    kafka: Cluster,
    kdc: Kdc,
}

impl Realm {
    async fn start() -> Result<Self> {
        let mut kdc = Kdc::create()?;
        kdc::add("kafka/127.0.0.1", "1h")?;
        kdc.start().await?;
        let keytab = fs::canonicalize("kafka.keytab")?;
        let login = format!(
            "{MODULE} useKeyTab=true storeKey=true keyTab={keytab:?} principal=\"kafka/127.0.0.1@TEST\";"
        );
        let kafka = Cluster::builder()
            .listener("KERBEROS", "SASL_PLAINTEXT")
            .jvm_option(&format!(
                "-Djava.security.krb5.conf={}",
                env::var("KRB5_CONFIG")?
            ))
            .property("sasl.kerberos.service.name", "kafka")
            .property("listener.name.kerberos.gssapi.sasl.jaas.config", &login)
            .property(
                "listener.name.kerberos.gssapi.connections.max.reauth.ms",
                "3000",
            )
            .start()?;
        kafka.create_topic("t", 1, 1, &[])?;
        kafka.produce(ProduceSpec::new("t", RECORDS))?;
        Ok(Self { kafka, kdc })
    }

    fn builder(&self, properties: &str) -> Result<ConsumerBuilder> {
        let address = self
            .kafka
            .listener_address(1, "KERBEROS")?
            .context("no listener")?;
        Ok(Consumer::builder()
            .bootstrap_servers(&address.to_string())
            .auto_offset_reset(OffsetReset::Earliest)
            .set("security.protocol", "SASL_PLAINTEXT")
            .config(&ConsumerConfig::from_properties(properties)?))
    }

    /// The only member of a new group.
    async fn member(&self, properties: &str) -> Result<Consumer> {
        let group = fastrand::u64(..).to_string();
        let consumer = self.builder(properties)?.group_id(&group).build().await?;
        consumer.subscribe(["t"]).await?;
        Ok(consumer)
    }

    async fn fails(&self, properties: &str, step: Step, part: &str) -> Result<()> {
        let report = Check::new(self.builder(properties)?)
            .timeout(LIMIT)
            .run()
            .await?;
        let failure = report
            .first_failure()
            .with_context(|| format!("{properties} passed"))?;
        println!("  {failure}");
        ensure!(
            failure.step == step && failure.detail.contains(part),
            "expected {part}"
        );
        Ok(())
    }
}

fn jaas(options: &str) -> String {
    format!("sasl.jaas.config={MODULE} {options};\n")
}

fn keytab(name: &str) -> String {
    format!("sasl.kerberos.keytab={name}.keytab\nsasl.kerberos.principal={name}\n")
}

async fn consume(mut consumer: Consumer) -> Result<()> {
    let mut offsets = Vec::new();
    while offsets.len() < RECORDS as usize {
        let records = consumer.poll(LIMIT).await?;
        ensure!(!records.is_empty(), "received only {offsets:?}");
        offsets.extend(records.iter().map(|record| record.offset()));
    }
    ensure!(offsets.into_iter().eq(0..RECORDS as i64));
    consumer.commit().await?;
    Ok(consumer.close(LIMIT).await?)
}

async fn mistakes_are_reported_with_a_remedy(realm: &mut Realm) -> Result<()> {
    kdc::add("valid", "1h")?;
    kdc::add("stale", "1h")?;
    tool("kadmin.local cpw -randkey stale")?;
    fs::write("garbage.keytab", "not a keytab")?;
    let other_service = "sasl.kerberos.service.name=other";
    for (properties, step, part) in [
        (keytab("missing"), Step::Config, "cannot read the keytab"),
        (
            jaas("keyTab=\"valid.keytab\""),
            Step::Config,
            "useKeyTab=true",
        ),
        (
            jaas("useTicketCache=true serviceName=kafka") + other_service,
            Step::Config,
            "differs",
        ),
        (
            "sasl.jaas.config=ScramLoginModule required;".into(),
            Step::Config,
            "sasl.mechanism",
        ),
        (
            "sasl.kerberos.kinit.cmd=kinit alice".into(),
            Step::Config,
            "not run",
        ),
        (String::new(), Step::Sasl, "run kinit"),
        (keytab("stale"), Step::Sasl, "current key"),
        (keytab("garbage"), Step::Sasl, "klist -k"),
        (
            jaas("useKeyTab=true keyTab=\"valid.keytab\" principal=absent"),
            Step::Sasl,
            "as absent",
        ),
        (
            keytab("valid") + other_service,
            Step::Sasl,
            "sasl.kerberos.service.name",
        ),
    ] {
        realm.fails(&properties, step, part).await?;
    }
    Ok(())
}

async fn keytabs_of_both_dialects_log_in_once(realm: &mut Realm) -> Result<()> {
    let kinit = "sasl.kerberos.kinit.cmd=kinit -t \"%{sasl.kerberos.keytab}\" -k %{sasl.kerberos.principal}";
    for (name, properties) in [
        (
            "java",
            jaas("useKeyTab=true storeKey=true keyTab=\"java.keytab\" principal=\"java@TEST\"")
                + "sasl.kerberos.service.name=kafka",
        ),
        ("librdkafka", keytab("librdkafka") + kinit),
        ("unnamed", "sasl.kerberos.keytab=FILE:unnamed.keytab".into()),
    ] {
        kdc::add(name, "1h")?;
        consume(realm.member(&properties).await?)
            .await
            .context(name)?;
        ensure!(kdc::logins(name)? == 1, "{name}");
    }
    ensure!(!fs::exists("default.cache")?);
    Ok(())
}

async fn ticket_caches_are_used_and_a_keytab_is_the_fallback(realm: &mut Realm) -> Result<()> {
    kdc::add("user", "1h")?;
    let cache = "useTicketCache=true ticketCache=\"user.cache\"";
    let both = jaas(&format!(
        "{cache} useKeyTab=true keyTab=\"user.keytab\" principal=user"
    ));
    tool("kinit -k -t user.keytab -c user.cache user")?;
    consume(realm.member(&jaas(cache)).await?).await?;
    consume(realm.member(&both).await?).await?;
    ensure!(kdc::logins("user")? == 1);

    tool("kinit -k -t user.keytab -c user.cache -l 1s user")?;
    sleep(Duration::from_secs(2)).await;
    consume(realm.member(&both).await?).await?;
    // The cache is still expired, so that consumer used the keytab.
    realm
        .fails(&jaas(cache), Step::Sasl, "expired; run kinit")
        .await?;

    tool("kinit -k -t user.keytab user")?;
    consume(realm.member("").await?).await?;
    realm
        .fails("sasl.kerberos.principal=other", Step::Sasl, "as other")
        .await
}

async fn tickets_are_replaced_for_reauthentication(realm: &mut Realm) -> Result<()> {
    let name = "kafka.server:type=socket-server-metrics,listener=KERBEROS,*";
    let reauthentications = || {
        realm
            .kafka
            .metric_sum(1, name, "successful-reauthentication-total")
    };
    kdc::add("brief", "8s")?;
    let consumer = realm.member(&keytab("brief")).await?;
    consumer.all_committed().await?;
    sleep(Duration::from_secs(9)).await;
    // The first ticket has expired.
    let before = (kdc::logins("brief")?, reauthentications()?);
    let renewing = async {
        while kdc::logins("brief")? == before.0 || reauthentications()? == before.1 {
            consumer.all_committed().await?;
            sleep(Duration::from_millis(250)).await;
        }
        anyhow::Ok(())
    };
    timeout(LIMIT, renewing).await??;
    consume(consumer).await
}

/// The timeout can only fire if the thread is free while the library waits for the KDC.
async fn an_unresponsive_kdc_does_not_block_the_io_thread(realm: &mut Realm) -> Result<()> {
    kdc::add("patient", "1h")?;
    realm.kdc.stop();
    let _silent = TcpListener::bind(realm.kdc.address)?;
    let report = Check::new(realm.builder(&keytab("patient"))?)
        .run_local()
        .await;
    let failure = report.first_failure().context("passed")?;
    ensure!(
        failure.step == Step::Sasl && failure.detail.contains("no response within"),
        "{failure}"
    );
    Ok(())
}

async fn a_consumer_recovers_from_a_kdc_outage(realm: &mut Realm) -> Result<()> {
    kdc::add("early", "8s")?;
    realm.kdc.stop();
    realm
        .fails(&keytab("early"), Step::Sasl, "KDC is reachable")
        .await?;
    let mut consumer = realm.member(&keytab("early")).await?;
    ensure!(consumer.poll(Duration::from_secs(2)).await?.is_empty());
    realm.kdc.start().await?;
    consume(consumer).await?;

    // A second outage outlasts the ticket.
    realm.kdc.stop();
    sleep(Duration::from_secs(9)).await;
    let mut consumer = realm.member(&keytab("early")).await?;
    ensure!(consumer.poll(Duration::from_secs(2)).await?.is_empty());
    realm.kdc.start().await?;
    consume(consumer).await
}
