//! Writes results, and only results, to stdout. A closed pipe, as after `| head -1`, is not a
//! failure.

use std::fmt;
use std::io::{self, Write};
#[cfg(unix)]
use std::os::fd::AsFd;

use super::output::Reader;

/// Prints a line.
pub(super) fn print(line: impl fmt::Display) -> io::Result<Reader> {
    let mut stdout = io::stdout().lock();
    match writeln!(stdout, "{line}").and_then(|()| stdout.flush()) {
        Ok(()) => Ok(Reader::Listening),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(Reader::Gone),
        Err(error) => Err(error),
    }
}

/// Prints each row as a line of JSON.
pub(super) fn print_json_lines(
    rows: impl IntoIterator<Item: serde::Serialize>,
) -> io::Result<Reader> {
    for row in rows {
        if print(serde_json::to_string(&row)?)? == Reader::Gone {
            return Ok(Reader::Gone);
        }
    }
    Ok(Reader::Listening)
}

/// Completes when the reader closes stdout's pipe, and never if stdout is not a pipe. A write would
/// detect that too, but there may be nothing to write for hours.
#[cfg(unix)]
pub(super) async fn closed() {
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

    let (closed, is_closed) = tokio::sync::oneshot::channel();
    let watching = std::thread::Builder::new()
        .name("stdout".to_owned())
        .spawn(move || {
            let stdout = io::stdout();
            // With no events requested, poll(2) reports only errors and hang-ups.
            let mut watched = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
            while let Err(nix::errno::Errno::EINTR) = poll(&mut watched, PollTimeout::NONE) {}
            let is_gone = watched.iter().any(|stdout| stdout.any() == Some(true));
            if is_gone {
                let _ = closed.send(());
            }
        });
    if watching.is_err() || is_closed.await.is_err() {
        std::future::pending().await
    }
}

/// Never completes: on this platform, only a write detects a closed pipe.
#[cfg(not(unix))]
pub(super) async fn closed() {
    std::future::pending().await
}
