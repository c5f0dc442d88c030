//! The standalone HTTP server.
//!
//! It also checks the `Host` header of each request.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::mpsc;
use std::{io, thread};

use axum::Router;
use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::map_request;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

/// A running inspector. Dropping it closes the listener and all connections in the background.
#[derive(Debug)]
#[must_use = "the inspector stops when this value is dropped"]
pub struct InspectorServer {
    address: SocketAddr,
    _stop: oneshot::Sender<Infallible>,
}

impl InspectorServer {
    pub(super) fn start(mut router: Router, address: SocketAddr) -> io::Result<Self> {
        if address.ip().to_canonical().is_loopback() {
            router = router.layer(map_request(reject_foreign_host));
        }
        let (stop, stopped) = oneshot::channel();
        let (report, bound) = mpsc::channel();
        thread::Builder::new()
            .name("kafka-inspector".to_owned())
            .spawn(move || {
                let serve = async {
                    let listener = TcpListener::bind(address).await?;
                    let _ = report.send(listener.local_addr());
                    tokio::select! {
                        result = axum::serve(listener, router) => result,
                        _ = stopped => Ok(()),
                    }
                };
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build();
                if let Err(error) = runtime.and_then(|runtime| runtime.block_on(serve)) {
                    let _ = report.send(Err(error));
                }
            })?;
        Ok(Self {
            address: bound.recv().map_err(io::Error::other)??,
            _stop: stop,
        })
    }

    /// The bound address, with the actual port if port 0 was requested.
    pub const fn local_addr(&self) -> SocketAddr {
        self.address
    }
}

/// Any web site can resolve its own name to 127.0.0.1, and would then be allowed to read the
/// responses.
async fn reject_foreign_host(request: Request) -> Result<Request, (StatusCode, &'static str)> {
    if request.headers().get(header::HOST).is_none_or(is_local) {
        Ok(request)
    } else {
        Err((
            StatusCode::FORBIDDEN,
            "the Host header must be localhost or an IP address\n",
        ))
    }
}

fn is_local(host: &HeaderValue) -> bool {
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
    })
}
