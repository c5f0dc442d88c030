//! The members' SCRAM passwords, and the rotation of one of them.
//!
//! A rotation changes the members' file and the brokers some seconds apart. The brokers make each
//! connection authenticate again after a short time, so the lasting members meet the mismatch, and
//! would stop if they kept the old password.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use integration_tests::kafka::Cluster;
use integration_tests::lab::Target;
use serde::{Deserialize, Serialize};

use super::clock::Clock;

pub(crate) const MECHANISM: &str = "SCRAM-SHA-256";
/// `connections.max.reauth.ms`.
pub(crate) const SESSION: Duration = Duration::from_secs(30);
/// The time between the two changes of a rotation.
const GAP: Duration = Duration::from_secs(10);

/// A user of the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum User {
    /// The lasting members, whose password rotates.
    Lasting,
    /// The guests keep their password, because a client that has never authenticated takes a
    /// rejection as final.
    Guest,
}

impl User {
    /// The user's name, which is also that of the password's file in the run's directory.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Lasting => "lasting",
            Self::Guest => "guest",
        }
    }
}

/// Creates both users.
pub(crate) fn create(kafka: &Cluster, folder: &Path) -> Result<()> {
    for user in [User::Lasting, User::Guest] {
        change_at_brokers(kafka, user, "first")?;
        change_in_file(folder, user, "first")?;
    }
    Ok(())
}

/// Rotates the lasting members' password after each `interval`, until the run is over.
pub(crate) fn rotate(
    kafka: &Cluster,
    folder: &Path,
    interval: Duration,
    clock: Clock,
) -> Result<Target> {
    let mut rotations = 0;
    while clock.wait(interval) {
        let password = format!("password-{rotations}");
        // A rotation is completed even if the run ends meanwhile, so that the groups can catch up.
        if rotations % 2 == 0 {
            change_in_file(folder, User::Lasting, &password)?;
            thread::sleep(GAP);
            change_at_brokers(kafka, User::Lasting, &password)?;
        } else {
            change_at_brokers(kafka, User::Lasting, &password)?;
            thread::sleep(GAP);
            change_in_file(folder, User::Lasting, &password)?;
        }
        clock.log("the password has rotated");
        rotations += 1;
    }
    Ok(Target {
        is_met: rotations >= 2,
        description: format!("{rotations} rotations; one in each order is required"),
    })
}

/// Replaces the file in one step, as Kubernetes does with a secret.
fn change_in_file(folder: &Path, user: User, password: &str) -> Result<()> {
    let staged = folder.join("staged");
    fs::write(&staged, password)?;
    Ok(fs::rename(staged, folder.join(user.name()))?)
}

fn change_at_brokers(kafka: &Cluster, user: User, password: &str) -> Result<()> {
    let entity = format!("--user={}", user.name());
    let setting = format!("{MECHANISM}=[password={password}]");
    let mut arguments = vec!["--bootstrap-server", kafka.bootstrap_servers()];
    arguments.extend(["--alter", &entity, "--add-config", &setting]);
    kafka.tool("org.apache.kafka.tools.ConfigCommand", &arguments)?;
    Ok(())
}
