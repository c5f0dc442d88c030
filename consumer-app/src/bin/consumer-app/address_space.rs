//! Keeps glibc's allocator from using up a limited address space (`ulimit -v`).
//!
//! Glibc reserves 64 MiB for each thread that allocates. Under a limit of 256 MiB, the threads for
//! signals, stdout and the consumer would leave almost nothing for the records, although the
//! reserved pages are never touched.

use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};

const ARENAS: &str = "MALLOC_ARENA_MAX";

/// Under a limit, restarts the program in the same process with one arena, unless the user has
/// chosen their number. Glibc reads the variable only at the start, and its `mallopt` would need
/// unsafe code.
pub(super) fn use_one_arena_if_limited() {
    let is_limited = getrlimit(Resource::RLIMIT_AS).is_ok_and(|(soft, _)| soft != RLIM_INFINITY);
    let mut words = std::env::args_os();
    if is_limited
        && std::env::var_os(ARENAS).is_none()
        && let (Ok(program), Some(name)) = (std::env::current_exe(), words.next())
    {
        // The call returns only if it fails, and the program then runs with glibc's default.
        let _ = Command::new(program)
            .arg0(name)
            .args(words)
            .env(ARENAS, "1")
            .exec();
    }
}
