//! Shows the manual of `consumer-app` in rustdoc. No other build expands this macro.
//!
//! `include_str!` would keep the links to `.md` files, which rustdoc cannot follow. A build script
//! could convert them, but then each edit of a page would rebuild the library and its tests.
//!
//! The symbolic link `consumer-app/docs` puts the pages into the package.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use proc_macro::TokenStream;

/// The page that documents the module `guide` itself.
const INDEX: &str = "docs/README.md";
/// The pages in `docs` that rustdoc shows, besides all those in `docs/guide`.
const REFERENCE: [&str; 7] = [
    "command-line",
    "commit-metadata",
    "compatibility",
    "configuration",
    "equivalent-calls",
    "limits",
    "metrics",
];

/// Expands to the module `guide`, which has an empty module for each page.
#[doc(hidden)]
#[proc_macro]
pub fn guide(_: TokenStream) -> TokenStream {
    let mut root = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    // The crate's `docs` is a symbolic link, which Git on Windows may check out as a plain file.
    if !root.join("docs").is_dir() {
        root.pop();
    }
    let code = modules(&root).unwrap_or_else(|error| {
        let message = format!("cannot read the manual in {}/docs: {error}", root.display());
        format!("compile_error!({message:?});")
    });
    code.parse().expect("all text is in escaped literals")
}

fn modules(root: &Path) -> io::Result<String> {
    let read = |page: &str| fs::read_to_string(root.join(page)).map(|text| convert(page, &text));
    let index = format!(
        "The manual: guides and reference pages.\n\n{}",
        read(INDEX)?
    );
    let mut code = format!("#[doc = {index:?}] pub mod guide {{");
    for folder in ["docs", "docs/guide"] {
        for entry in fs::read_dir(root.join(folder))? {
            let page = format!("{folder}/{}", entry?.file_name().display());
            if let Some(name) = module_of(&page) {
                code += &format!("#[doc = {:?}] pub mod {name} {{}}", read(&page)?);
            }
        }
    }
    Ok(code + "}")
}

/// The name of a page's module, if rustdoc shows that page.
fn module_of(page: &str) -> Option<String> {
    let (folder, name) = page.strip_suffix(".md")?.rsplit_once('/')?;
    let is_shown = folder == "docs/guide" || (folder == "docs" && REFERENCE.contains(&name));
    is_shown.then(|| name.replace('-', "_"))
}

/// Converts the links outside code fences.
fn convert(page: &str, text: &str) -> String {
    const FENCE: &str = "\n```";
    let mut parts: Vec<String> = text.split(FENCE).map(str::to_owned).collect();
    for prose in parts.iter_mut().step_by(2) {
        *prose = convert_links(page, prose);
    }
    parts.join(FENCE)
}

fn convert_links(page: &str, mut prose: &str) -> String {
    let mut converted = String::new();
    while let Some((head, tail)) = prose.split_once("](")
        && let Some((before, label)) = head.rsplit_once('[')
        && let Some((target, rest)) = tail.split_once(')')
    {
        // rustdoc does not copy images, so an image is named like any other file.
        converted += before.strip_suffix('!').unwrap_or(before);
        converted += &link(page, label, target);
        prose = rest;
    }
    converted + prose
}

/// Links to the target's module, or names its file if rustdoc does not show it.
fn link(page: &str, label: &str, target: &str) -> String {
    if target.starts_with('#') || target.contains("://") {
        return format!("[{label}]({target})");
    }
    let (relative, fragment) = target.split_at(target.find('#').unwrap_or(target.len()));
    let path = resolve(page, relative);
    match module_of(&path) {
        Some(name) => format!("[{label}](crate::guide::{name}{fragment})"),
        None if path == INDEX => format!("[{label}](crate::guide{fragment})"),
        None => format!("{label} (`{path}` in the repository)"),
    }
}

/// The path of a link's target from the repository's root.
fn resolve(page: &str, relative: &str) -> String {
    let mut path: Vec<&str> = page.split('/').collect();
    path.pop();
    for part in relative.split('/') {
        match part {
            ".." => _ = path.pop(),
            _ => path.push(part),
        }
    }
    path.join("/")
}

#[cfg(test)]
mod tests {
    use super::convert;

    const PAGE: &str = "docs/guide/sinks.md";

    #[test]
    fn a_relative_link_leads_to_a_module_or_names_its_file() {
        for (text, expected) in [
            (
                "[a\nb](flow-control.md).",
                "[a\nb](crate::guide::flow_control).",
            ),
            ("[a](../limits.md#b-c)", "[a](crate::guide::limits#b-c)"),
            ("[a](../README.md#b)", "[a](crate::guide#b)"),
            (
                "[a](../../README.md#b)",
                "a (`README.md` in the repository)",
            ),
            ("![a](b.png)", "a (`docs/guide/b.png` in the repository)"),
        ] {
            assert_eq!(convert(PAGE, text), expected);
        }
    }

    #[test]
    fn code_anchors_and_urls_are_unchanged() {
        let text = "[a](#b) [c](https://example.com/d.md)\n```rust\nhandlers[0](record)\n```\n";
        assert_eq!(convert(PAGE, text), text);
    }
}
