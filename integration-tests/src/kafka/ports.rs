//! Reserves ports for the lifetime of a cluster.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

use super::cache;
use super::error::{Error, Result};

/// The range lies below the ephemeral ports (from 32768 on Linux, 49152 elsewhere), so no outgoing
/// connection takes a broker's port during a restart.
const RANGE: Range<u16> = 20_000..32_000;

/// A port of this machine, locked against other test processes until dropped.
#[derive(Debug)]
pub(crate) struct Port {
    number: u16,
    _lock: File,
}

impl Port {
    /// Reserves a free port.
    pub(crate) fn take() -> Result<Self> {
        let folder = cache::folder()?.join("ports");
        cache::create(&folder)?;
        let width = RANGE.end - RANGE.start;
        let first = (RandomState::new().hash_one(0) % u64::from(width)) as u16;
        for step in 0..width {
            let number = RANGE.start + (first + step) % width;
            let Some(lock) = cache::try_lock(&folder.join(number.to_string()))? else {
                continue;
            };
            if TcpListener::bind((Ipv4Addr::LOCALHOST, number)).is_ok() {
                return Ok(Self {
                    number,
                    _lock: lock,
                });
            }
        }
        Err(Error::Io {
            what: format!("find a free port in {RANGE:?}"),
            source: std::io::ErrorKind::AddrInUse.into(),
        })
    }

    pub(crate) fn number(&self) -> u16 {
        self.number
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn reserved_ports_are_distinct() {
        let ports: Vec<Port> = (0..50).map(|_| Port::take().unwrap()).collect();
        let numbers: HashSet<u16> = ports.iter().map(Port::number).collect();
        assert_eq!(numbers.len(), 50);
        assert!(numbers.iter().all(|number| RANGE.contains(number)));
    }
}
