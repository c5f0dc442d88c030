//! `--inspect`: serves the inspector while a command runs.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use consumer_app::ConsumerHandle;
use consumer_app::inspector::{Inspector, InspectorServer};

use super::log;

#[derive(Debug, clap::Args)]
pub(super) struct Inspect {
    /// Serve a live status page, health routes and Prometheus metrics. ADDR is a port on 127.0.0.1
    /// (9480 by default), or IP:PORT.
    #[arg(long, value_name = "ADDR", value_parser = address)]
    inspect: Option<Option<SocketAddr>>,
}

impl Inspect {
    pub(super) const fn is_requested(&self) -> bool {
        self.inspect.is_some()
    }

    pub(super) fn start(&self, consumer: &ConsumerHandle) -> io::Result<Option<InspectorServer>> {
        self.serve(Inspector::new(consumer.clone()))
    }

    pub(super) fn serve(&self, inspector: Inspector) -> io::Result<Option<InspectorServer>> {
        let Some(address) = self.inspect else {
            return Ok(None);
        };
        let server = inspector.start_on(address.unwrap_or(Inspector::DEFAULT_ADDRESS))?;
        let address = server.local_addr();
        let exposure = if address.ip().is_loopback() {
            ""
        } else {
            " (open to the network, without authentication)"
        };
        log::note(format!("inspector at http://{address}/{exposure}"));
        Ok(Some(server))
    }
}

fn address(text: &str) -> Result<SocketAddr, &'static str> {
    let port = text
        .strip_prefix("localhost:")
        .or_else(|| text.strip_prefix(':'))
        .unwrap_or(text);
    match port.parse::<u16>() {
        Ok(port) => Ok((Ipv4Addr::LOCALHOST, port).into()),
        Err(_) => text
            .parse()
            .map_err(|_| "expected a port or IP:PORT, such as 9480 or 0.0.0.0:9480"),
    }
}

#[cfg(test)]
mod tests {
    use super::address;

    #[test]
    fn an_address_is_loopback_unless_it_names_an_ip() {
        for text in ["80", ":80", "localhost:80"] {
            assert_eq!(address(text).unwrap().to_string(), "127.0.0.1:80");
        }
        for text in ["0.0.0.0:80", "[::1]:80"] {
            assert_eq!(address(text).unwrap().to_string(), text);
        }
        for text in ["", "65536", "127.0.0.1", "http://localhost:80"] {
            assert!(address(text).is_err(), "{text}");
        }
    }
}
