//! OIDC identity providers on loopback: Keycloak and mock-oauth2-server.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::cache::RunFolder;
use super::cluster::Builder;
use super::error::{Context, Result, tail};
use super::jars::{LIGHT, dependencies};
use super::ports::Port;
use super::process::Process;

const START_TIMEOUT: Duration = Duration::from_secs(600);

/// Arguments: the download directory, the run directory, the realm, the port and the JVM options.
const START_KEYCLOAK: &str = r#"
cd "$2"
tar -xzf "$1"/*.tar.gz --strip-components=1
mkdir -p data/import
printf %s "$3" >data/import/kafka-realm.json
JAVA_OPTS=$5 exec bin/kc.sh start-dev --http-host=127.0.0.1 --http-port="$4" --cache=local --import-realm
"#;

/// A running identity provider. Dropping it kills the process and removes its data.
#[derive(Debug)]
pub struct IdentityProvider {
    process: Process,
    paths: Paths,
    port: Port,
    run: RunFolder,
}

#[derive(Debug)]
struct Paths {
    issuer: &'static str,
    token: &'static str,
    keys: &'static str,
}

impl IdentityProvider {
    /// Starts Keycloak with service accounts for `clients`, given in its JSON representation.
    /// Tokens last 60 s and have the audience `kafka`.
    pub fn keycloak(mut clients: Vec<Value>) -> Result<Self> {
        for client in &mut clients {
            client["serviceAccountsEnabled"] = true.into();
            client["protocolMappers"] = json!([{
                "name": "audience",
                "protocol": "openid-connect",
                "protocolMapper": "oidc-audience-mapper",
                "config": {"included.custom.audience": "kafka", "access.token.claim": "true"},
            }]);
        }
        let realm = json!({"realm": "kafka", "enabled": true, "accessTokenLifespan": 60, "clients": clients});
        let (run, port) = (RunFolder::create()?, Port::take()?);
        let mut command = Command::new("sh");
        command
            .args(["-ec", START_KEYCLOAK, "sh"])
            .arg(dependencies("keycloak/pom.xml", &[])?)
            .arg(run.path())
            .args([
                realm.to_string(),
                port.number().to_string(),
                LIGHT.join(" "),
            ]);
        let paths = Paths {
            issuer: "/realms/kafka",
            token: "/protocol/openid-connect/token",
            keys: "/protocol/openid-connect/certs",
        };
        Self::start(&command, paths, port, run)
    }

    /// Starts mock-oauth2-server. It accepts any credentials and uses the requested scope as the
    /// audience.
    pub fn mock() -> Result<Self> {
        let port = Port::take()?;
        let mut command = Command::new("env");
        command
            .args([
                "SERVER_HOSTNAME=127.0.0.1",
                &format!("SERVER_PORT={}", port.number()),
                "java",
            ])
            .args(LIGHT)
            .arg("-cp")
            .arg(dependencies("mock-oauth2/pom.xml", &[])?.join("*"))
            .arg("no.nav.security.mock.oauth2.StandaloneMockOAuth2ServerKt");
        let paths = Paths {
            issuer: "/default",
            token: "/token",
            keys: "/jwks",
        };
        Self::start(&command, paths, port, RunFolder::create()?)
    }

    fn start(command: &Command, paths: Paths, port: Port, run: RunFolder) -> Result<Self> {
        const LOG: &str = "provider.log";
        let log = run.path().join(LOG);
        let mut provider = Self {
            process: Process::spawn(command, &log, &log)?,
            paths,
            port,
            run,
        };
        provider.await_ready().context(|| {
            format!(
                "start the identity provider, whose log ends with:\n{}",
                tail(&provider.run.path().join(LOG))
            )
        })?;
        Ok(provider)
    }

    fn await_ready(&mut self) -> io::Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        while !self.serves_keys().unwrap_or(false) {
            if let Some(status) = self.process.wait(Duration::from_millis(500))? {
                return Err(io::Error::other(status.to_string()));
            }
            if Instant::now() >= deadline {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        Ok(())
    }

    fn serves_keys(&self) -> io::Result<bool> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port.number()))?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        let Paths { issuer, keys, .. } = self.paths;
        write!(
            stream,
            "GET {issuer}{keys} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
        )?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        Ok(&status == b"HTTP/1.1 200")
    }

    /// The `iss` claim of its tokens.
    pub fn issuer(&self) -> String {
        format!(
            "http://127.0.0.1:{}{}",
            self.port.number(),
            self.paths.issuer
        )
    }

    /// The URL of its token endpoint.
    pub fn token_endpoint(&self) -> String {
        self.issuer() + self.paths.token
    }

    /// Suspends or resumes the process. While it is frozen, requests get no response.
    pub fn set_frozen(&mut self, frozen: bool) -> Result<()> {
        let signal = if frozen { "STOP" } else { "CONT" };
        self.process
            .signal(signal)
            .context(|| format!("send {signal} to the identity provider"))?;
        Ok(())
    }
}

impl Builder {
    /// Adds the listener `OIDC`, which validates the provider's tokens and ends each session when
    /// its token expires.
    pub fn oidc_listener(self, protocol: &str, provider: &IdentityProvider) -> Self {
        const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
        let keys = provider.issuer() + provider.paths.keys;
        let key = |name| format!("listener.name.oidc.oauthbearer.{name}");
        self.listener("OIDC", protocol)
            .jvm_option(&format!(
                "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={keys}"
            ))
            .property("listener.name.oidc.sasl.enabled.mechanisms", "OAUTHBEARER")
            .property(&key("connections.max.reauth.ms"), "3600000")
            .property(
                &key("sasl.jaas.config"),
                &format!("{PACKAGE}.OAuthBearerLoginModule required;"),
            )
            .property(
                &key("sasl.server.callback.handler.class"),
                &format!("{PACKAGE}.OAuthBearerValidatorCallbackHandler"),
            )
            .property("sasl.oauthbearer.jwks.endpoint.url", &keys)
            .property("sasl.oauthbearer.expected.issuer", &provider.issuer())
            .property("sasl.oauthbearer.expected.audience", "kafka")
            .property("sasl.oauthbearer.clock.skew.seconds", "0")
    }
}
