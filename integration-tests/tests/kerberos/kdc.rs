//! An MIT KDC on a loopback port. Its files are in the working directory.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

pub(crate) struct Kdc {
    pub(crate) address: SocketAddr,
    process: Option<Child>,
}

impl Kdc {
    /// Creates the realm `TEST`.
    pub(crate) fn create() -> Result<Self> {
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let directory = std::env::current_dir()?;
        let directory = directory.display();
        let profile = format!(
            "[libdefaults]
default_realm = TEST
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
rdns = false
udp_preference_limit = 1
[realms]
TEST = {{
kdc = {address}
kdc_listen = {address}
kdc_tcp_listen = {address}
database_name = {directory}/principals
key_stash_file = {directory}/stash
}}
[logging]
kdc = FILE:{directory}/kdc.log
"
        );
        fs::write("krb5.conf", profile)?;
        tool("kdb5_util create -s -P test")?;
        Ok(Self {
            address,
            process: None,
        })
    }

    pub(crate) async fn start(&mut self) -> Result<()> {
        let process = Command::new("krb5kdc")
            .arg("-n")
            .stderr(Stdio::null())
            .spawn()?;
        let process = self.process.insert(process);
        while TcpStream::connect(self.address).is_err() {
            if let Some(status) = process.try_wait()? {
                bail!("krb5kdc: {status}: {}", fs::read_to_string("kdc.log")?);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    pub(crate) fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

impl Drop for Kdc {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Creates a principal and a keytab named after its first component.
pub(crate) fn add(principal: &str, ticket_lifetime: &str) -> Result<()> {
    let name = principal.split('/').next().unwrap_or(principal);
    tool(&format!(
        "kadmin.local addprinc -randkey -maxlife {ticket_lifetime} {principal}"
    ))?;
    tool(&format!("kadmin.local ktadd -k {name}.keytab {principal}"))
}

/// The number of ticket-granting tickets issued to a principal.
pub(crate) fn logins(principal: &str) -> Result<usize> {
    let entry = format!(" {principal}@TEST for krbtgt/");
    let log = fs::read_to_string("kdc.log")?;
    Ok(log
        .lines()
        .filter(|line| line.contains("ISSUE") && line.contains(&entry))
        .count())
}

pub(crate) fn tool(line: &str) -> Result<()> {
    let words: Vec<_> = line.split(' ').collect();
    let output = Command::new(words[0]).args(&words[1..]).output();
    let output =
        output.with_context(|| format!("cannot run {line}; `.ci/full kerberos` installs it"))?;
    ensure!(output.status.success(), "{line}: {output:?}");
    Ok(())
}
