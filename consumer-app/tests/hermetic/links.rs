//! Every relative link, anchor and source path in the repository's Markdown resolves.

use std::fs;
use std::path::Path;

use crate::coverage::{files, workspace};

/// The lines outside code fences.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.split("\n```").step_by(2).flat_map(str::lines)
}

/// The anchor that GitHub gives to a line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim();
    let mut anchor = title.to_lowercase().replace(' ', "-");
    anchor.retain(|c| c.is_alphanumeric() || "-_".contains(c));
    Some(anchor)
}

fn resolves(page: &Path, link: &str) -> bool {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = match path {
        "" => page.to_owned(),
        path => page.with_file_name(path),
    };
    if fragment.is_empty() {
        return target.exists();
    }
    let text = fs::read_to_string(target).unwrap_or_default();
    prose(&text).filter_map(anchor).any(|name| name == fragment)
}

/// Whether inline code names a Rust file in a directory, or anything under a top-level directory.
fn is_source_path(code: &str) -> bool {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    match code.split_once('/') {
        None | Some(("" | ".." | "target", _)) => false,
        Some((top, _)) => {
            code.chars().all(is_plain) && (code.ends_with(".rs") || workspace().join(top).is_dir())
        }
    }
}

#[test]
fn links_anchors_and_source_paths_resolve() {
    let mut pages = Vec::new();
    files(&workspace(), ".md", &mut pages);
    assert!(pages.iter().any(|(name, _)| name == "README.md"));
    let mut broken = Vec::new();
    for (name, text) in &pages {
        let page = fs::canonicalize(workspace().join(name)).expect("the page");
        for line in prose(text) {
            let links = line.split("](").skip(1);
            let links = links
                .filter_map(|rest| rest.split(')').next())
                .filter(|link| !link.contains("://") && !resolves(&page, link));
            let code = line.split('`').skip(1).step_by(2);
            let paths =
                code.filter(|code| is_source_path(code) && !workspace().join(code).exists());
            broken.extend(links.chain(paths).map(|target| format!("{name}: {target}")));
        }
    }
    assert!(broken.is_empty(), "not found: {broken:#?}");
}
