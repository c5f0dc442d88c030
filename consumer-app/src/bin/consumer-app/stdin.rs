//! Detects input that a command would ignore.

use std::io;

/// Whether stdin is a pipe or a file. A terminal and `/dev/null` are neither.
#[cfg(unix)]
pub(super) fn is_piped() -> bool {
    use std::os::fd::AsFd;
    use std::os::unix::fs::FileTypeExt;

    let Ok(stdin) = io::stdin().as_fd().try_clone_to_owned() else {
        return false;
    };
    let metadata = std::fs::File::from(stdin).metadata();
    metadata.is_ok_and(|metadata| metadata.is_file() || metadata.file_type().is_fifo())
}

/// Whether stdin is anything but a terminal.
#[cfg(not(unix))]
pub(super) fn is_piped() -> bool {
    !io::IsTerminal::is_terminal(&io::stdin())
}
