//! Every relative link, anchor and source path in the repository's Markdown resolves, and the
//! README's figures are those of the benchmarks.

use std::fs;
use std::path::Path;

use crate::repository::{files, workspace};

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
            let images = line.split("src=\"").skip(1);
            let links = links
                .filter_map(|rest| rest.split(')').next())
                .chain(images.filter_map(|rest| rest.split('"').next()))
                .filter(|link| !link.contains("://") && !resolves(&page, link));
            let code = line.split('`').skip(1).step_by(2);
            let paths =
                code.filter(|code| is_source_path(code) && !workspace().join(code).exists());
            broken.extend(links.chain(paths).map(|target| format!("{name}: {target}")));
        }
    }
    assert!(broken.is_empty(), "not found: {broken:#?}");
}

/// Each row of the README's table of headlines links to the section of the benchmarks that must
/// contain its figures.
#[test]
fn headline_figures_appear_in_the_linked_benchmark_sections() {
    let (page, heading) = ("README.md", "Performance");
    let read = |page: &str| fs::read_to_string(workspace().join(page)).expect("the page");
    let (text, benchmarks) = (read(page), read("docs/benchmarks.md"));
    let headlines = text.split("\n## ").find(|text| text.starts_with(heading));
    let table = headlines
        .expect("the section")
        .lines()
        .filter(|line| line.starts_with('|'));
    let rows: Vec<_> = table.skip(2).collect();
    assert!(!rows.is_empty(), "{page} has no table under {heading}");
    for row in rows {
        let (_, link) = row.split_once('#').expect("a link in each row");
        let (fragment, cells) = link
            .split_once(") | ")
            .expect("the link ends the first cell");
        let is_linked = |text: &&str| {
            let title = text.lines().next().unwrap_or_default();
            anchor(&format!("# {title}")).is_some_and(|name| name == fragment)
        };
        let section = benchmarks
            .split("\n## ")
            .find(is_linked)
            .expect("the linked section");
        let section = section.replace(',', "");
        // An entry is `FIGURE UNIT` or `CLIENT: FIGURE UNIT`.
        for entry in cells.split(['|', ';']).filter(|entry| !entry.is_empty()) {
            let value = entry.rsplit(':').next().unwrap_or_default();
            let figure = value
                .split_whitespace()
                .next()
                .unwrap_or_default()
                .replace(',', "");
            assert!(
                section.contains(&format!("| {figure} ")),
                "{page}: `{entry}` is not in a table under #{fragment}"
            );
        }
    }
}
