//! Finds the paths within `consumer-app` that its source files name.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use regex::Regex;

/// Comments and literals are single tokens, so that no path or brace is found within one.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r##"(?s)//[^\n]*|/\*.*?\*/|b?r#".*?"#|b?r"[^"]*"|"(\\.|[^"\\])*"|'(\\.|[^'\\])'|\w+|::|\S"##).unwrap()
});

/// A path that a module names, in a `use` declaration or elsewhere.
pub(super) struct Import {
    /// The module of the file. Both paths start below the crate root.
    pub(super) from: Vec<String>,
    pub(super) to: Vec<String>,
}

/// The library's top-level modules, and what its root re-exports.
pub(super) struct Root {
    pub(super) modules: Vec<String>,
    exports: Vec<Leaf>,
}

/// One path of a tree such as `a::{b, c as d}`, and the name that it binds.
struct Leaf {
    path: Vec<String>,
    name: String,
}

impl Root {
    pub(super) fn read() -> Self {
        Self::parse(&source_of("lib"))
    }

    fn parse(source: &str) -> Self {
        let tokens = tokens(source);
        let uses = (0..tokens.len()).filter(|&at| tokens[at] == "use");
        Self {
            modules: submodules(&tokens),
            exports: uses
                .flat_map(|at| leaves(&mut &tokens[at + 1..], Vec::new()))
                .collect(),
        }
    }

    /// The imports of all modules. Unit tests are left out, because they may use any layer.
    pub(super) fn imports(&self) -> Vec<Import> {
        let (mut unread, mut imports) = (self.modules.clone(), Vec::new());
        while let Some(file) = unread.pop() {
            let source = source_of(&file);
            let tokens = tokens(&source);
            imports.extend(self.imports_of(&file, &tokens));
            unread.extend(
                submodules(&tokens)
                    .iter()
                    .map(|name| format!("{file}/{name}")),
            );
        }
        imports
    }

    fn imports_of(&self, file: &str, mut rest: &[&str]) -> Vec<Import> {
        let from: Vec<_> = file.split('/').map(str::to_owned).collect();
        let mut imports = Vec::new();
        loop {
            match rest {
                [] => return imports,
                ["mod", name, "{", ..] => {
                    let (module, after) = split_item(&rest[2..]);
                    imports.extend(self.imports_of(&format!("{file}/{name}"), module));
                    rest = after;
                }
                ["crate" | "super" | "self", "::", ..] | ["crate" | "super", "as", ..] => {
                    for leaf in leaves(&mut rest, Vec::new()) {
                        let to = self.resolve(absolute(&from, &leaf.path), file);
                        imports.extend(to.map(|to| Import {
                            from: from.clone(),
                            to,
                        }));
                    }
                }
                [_, after @ ..] => rest = after,
            }
        }
    }

    /// Follows a re-export of the root. Returns `None` for an item of another crate.
    fn resolve(&self, path: Vec<String>, file: &str) -> Option<Vec<String>> {
        let is_local = |path: &Vec<String>| {
            path.first()
                .is_some_and(|first| self.modules.contains(first))
        };
        if is_local(&path) {
            return Some(path);
        }
        let export = self
            .exports
            .iter()
            .find(|export| path.first() == Some(&export.name));
        let export = export.unwrap_or_else(|| {
            panic!("{file} must name a module or a re-export of the root: {path:?}")
        });
        Some(absolute(&[], &export.path)).filter(is_local)
    }
}

fn source_of(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/{file}.rs"));
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The tokens of a file, without its comments and its test modules.
fn tokens(source: &str) -> Vec<&str> {
    let all = TOKEN.find_iter(source).map(|token| token.as_str());
    let all: Vec<_> = all.filter(|token| !token.starts_with('/')).collect();
    let (mut rest, mut kept) = (all.as_slice(), Vec::new());
    while let [first, after @ ..] = rest {
        if rest.starts_with(&["#", "[", "cfg", "(", "test", ")", "]", "mod"]) {
            rest = split_item(rest).1;
        } else {
            kept.push(*first);
            rest = after;
        }
    }
    kept
}

/// Splits after the semicolon or the brace that ends the first item.
fn split_item<'a, 'b>(tokens: &'a [&'b str]) -> (&'a [&'b str], &'a [&'b str]) {
    let mut depth = 0;
    let last = tokens.iter().position(|&token| {
        depth += i32::from(token == "{") - i32::from(token == "}");
        depth == 0 && matches!(token, ";" | "}")
    });
    tokens.split_at(last.unwrap() + 1)
}

fn submodules(tokens: &[&str]) -> Vec<String> {
    let declarations = tokens
        .windows(3)
        .filter(|three| matches!(three, ["mod", _, ";"]));
    declarations.map(|three| three[1].to_owned()).collect()
}

/// Consumes a path or a tree of paths, which continues `path`.
fn leaves(rest: &mut &[&str], mut path: Vec<String>) -> Vec<Leaf> {
    if skip(rest, "{") {
        let mut all = Vec::new();
        while !skip(rest, "}") {
            all.extend(leaves(rest, path.clone()));
            skip(rest, ",");
        }
        return all;
    }
    let mut name = next(rest);
    path.push(name.clone());
    if skip(rest, "::") {
        return leaves(rest, path);
    }
    if skip(rest, "as") {
        name = next(rest);
    }
    vec![Leaf { path, name }]
}

fn next(rest: &mut &[&str]) -> String {
    (*rest.split_off_first().unwrap()).to_owned()
}

fn skip(rest: &mut &[&str], token: &str) -> bool {
    rest.first() == Some(&token) && rest.split_off_first().is_some()
}

fn absolute(module: &[String], path: &[String]) -> Vec<String> {
    let mut absolute = module.to_vec();
    for segment in path {
        match segment.as_str() {
            "crate" => absolute.clear(),
            "super" => drop(absolute.pop()),
            "self" => {}
            _ => absolute.push(segment.clone()),
        }
    }
    absolute
}

fn found_in(file: &str, source: &str) -> String {
    let root =
        Root::parse("mod low; pub mod high; pub use high::{A, inner::B as C}; pub use other::D;");
    let imports = root.imports_of(file, &tokens(source));
    Vec::from_iter(imports.iter().map(|import| import.to.join("::"))).join(" ")
}

#[test]
fn an_import_is_found_in_each_spelling() {
    for (file, source, expected) in [
        ("low", "use crate::{A, C, D};", "high::A high::inner::B"),
        (
            "low",
            "use crate::{high::{self, A as E},\n};",
            "high high::A",
        ),
        ("low", "use super::high::*;", "high::*"),
        ("low", "use super::A;", "high::A"),
        ("low/part", "use super::A;", "low::A"),
        ("low/part", "use super::super::A;", "high::A"),
        (
            "low",
            "mod m { use super::A; } use super::A;",
            "low::A high::A",
        ),
        ("low", "f('\"', \"http://\", crate::A::new());", "high::A"),
        ("low", "#[cfg(test)] mod t {} use crate::A;", "high::A"),
    ] {
        assert_eq!(found_in(file, source), expected, "{source}");
    }
}

#[test]
fn comments_strings_and_unit_tests_import_nothing() {
    let source = "/// [`crate::A`]\npub(crate) const S: &str = \"crate::A\"; #[cfg(test)] mod tests { use crate::A; }";
    assert_eq!(found_in("low", source), "");
}

#[test]
#[should_panic(expected = "must name a module")]
fn a_glob_import_of_the_root_is_rejected() {
    found_in("low", "use super::*;");
}
