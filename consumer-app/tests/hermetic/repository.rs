//! Finds the repository's files, for the tests of their links.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Collects the workspace-relative path and the text of each file whose name ends in `suffix`.
/// Skips `target`, `node_modules` and hidden directories.
pub(crate) fn files(folder: &Path, suffix: &str, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if path.is_dir() {
            if name != "target" && name != "node_modules" && !name.starts_with('.') {
                files(&path, suffix, found);
            }
        } else if name.ends_with(suffix) {
            let short = path
                .strip_prefix(workspace())
                .expect("within the workspace");
            let text = fs::read_to_string(&path).expect("a source");
            found.push((short.to_string_lossy().into_owned(), text));
        }
    }
}
